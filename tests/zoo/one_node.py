"""One real node for the zoo: a private libvirt, kvmha's commands and its agent. Only Pacemaker is played."""

from __future__ import annotations

import contextlib
import io
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from unittest import mock

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.guest_config import old_configurations
from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, render, stored_description
from kvmha.host import Completed, Host
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.store import blocks
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import editor, own_properties
from tests.conftest import CHECKOUT
from tests.private_libvirt import PrivateLibvirt
from tests.zoo.animals import FOLDER

ADDRESS = "10.77.0.1"

# What kvmha and its tools write on a node stays in the test's folder.
PREPARE = f"""\
mount -t sysfs sysfs /sys
for path in etc var/lib var/cache var/log srv usr/sbin; do
    mkdir -p "upper/$path" "work/$path"
    mount -t overlay overlay -o "lowerdir=/$path,upperdir=$PWD/upper/$path,workdir=$PWD/work/$path" "/$path"
done
mkdir -p zoo {FOLDER}
mount --bind zoo {FOLDER}
ip link set lo up
ip link add br0 type bridge
ip address add {ADDRESS}/24 dev br0
ip link set br0 up
"""

PROGRAMS = {
    "cibadmin": '[ "$1" != --query ] || cat cib.xml',
    "crm_mon": "cat crm_mon.xml",
    "attrd_updater": '[ "$2" != --all ] || exit 102',
    "crm_attribute": 'for word; do case $last in --name) name=$word ;; --update) echo "$word" > "$name"; exit ;; esac\n'
    'last=$word; done; cat "$name" 2>/dev/null || true',
}
"""What the agent asks of Pacemaker."""

DESCRIPTION = f"""\
cluster: demo
nodes:
  - {{name: n1, addresses: [10.77.0.11], fencing: {{agent: fence_ipmilan}}}}
  - {{name: n2, addresses: [10.77.0.12], fencing: {{agent: fence_ipmilan}}}}
backup: {{repository: {FOLDER}/repository, password_file: {FOLDER}/password}}
"""

STATUS = """<pacemaker-result><summary><current_dc with_quorum="true"/></summary><nodes>\
<node name="n1" online="true" unclean="false" type="member"/><node name="n2" online="false" unclean="false" \
type="member"/></nodes><resources>{resources}</resources></pacemaker-result>"""

PROBED = """<cib><node_state uname="{node}"><lrm><lrm_resources>\
<lrm_resource id="{name}" class="ocf" provider="kvmha" type="VirtualDomain">\
<lrm_rsc_op id="{name}_last_0" operation="monitor" rc-code="0"/></lrm_resource></lrm_resources></lrm></node_state>\
<configuration/></cib>"""


class Pacemaker:
    """It has the real agent start and stop the guests on n1 whenever somebody waits for it. n2 is off.

    It also stops them when somebody asks for its status. It decides nothing: tests/sim has the real scheduler.
    """

    def __init__(self):
        self.root = cib.parse_tree(render.render_cib(cluster_yaml.parse(DESCRIPTION, "cluster.yaml")))
        stored_description.write(self.root, DESCRIPTION)
        own_properties.write(self.root, blocks.Block(place="by-corosync", content=""), {"cluster-name": "demo"})
        self.running = {}
        """The parameters with which each guest was started."""
        self.on_patch = lambda: None
        self._draft = ""

    @property
    def configuration(self):
        return cib.parse(cib.format_tree(self.root))

    def run(self, *argv, **_how):
        return Completed(argv=argv, rc=int(argv[0] == "crm_diff"), out=self._answer(argv) or "", err="")

    def _answer(self, argv):
        if argv == ("cibadmin", "--query") or argv[:3] == ("cibadmin", "--query", "--xpath"):
            return cib.format_tree(self.root)
        if argv == crm_mon.ARGV:
            self._stop_unwanted()
            return self._crm_mon()
        if argv[0] == "crm_simulate":
            return "<pacemaker-result><actions/><transition/></pacemaker-result>"
        if argv[0] == "crm_diff":
            self._draft = Path(argv[4]).read_text()
            return "a patch"
        if argv[0] == "cibadmin":
            self.root = cib.parse_tree(self._draft)
            self.on_patch()
        elif argv[:2] == ("crm_resource", "--wait"):
            self.settle()
        elif argv[:2] == ("crm_resource", "--refresh"):
            self._probe(argv[3])
        else:
            assert argv[:2] == ("crm_resource", "--validate"), f"nobody scripted {argv}"
        return None

    def _probe(self, name):
        self.root.find("status")[:] = [cib.parse_tree(PROBED.format(node=node, name=name))[0] for node in ("n1", "n2")]

    def _crm_mon(self):
        resources = ""
        for each in self.configuration.primitives():
            if each.meta.get("target-role") == "Stopped" or each.id in self._banned():
                resources += f'<resource id="{each.id}" active="false" role="Stopped"></resource>'
            else:
                resources += f'<resource id="{each.id}" active="true" role="Started"><node name="n1"/></resource>'
        return STATUS.format(resources=resources)

    def _banned(self):
        """Return the guests that a restart keeps from all nodes."""
        rules = self.root.iterfind("configuration/constraints/rsc_location/rule[@score='-INFINITY']")
        own = (rule for rule in rules if rule.get("id").endswith("-restarts"))
        return {editor.find_parent(rule).get("rsc") for rule in own}

    def _wanted(self):
        return {
            each.id: each.params
            for each in self.configuration.primitives()
            if each.params.get("definition") and each.meta.get("target-role") != "Stopped"
            and each.id not in self._banned()
        }  # fmt: skip

    def _stop_unwanted(self):
        for name in self.running.keys() - self._wanted().keys():
            Host().write(f"{FOLDER}/cib.xml", cib.format_tree(self.root))
            self.call_agent(name, "stop")
            del self.running[name]

    def settle(self):
        # For the agent, and among the old configurations.
        self.root.set("epoch", str(int(self.root.get("epoch", "0")) + 1))
        for path in (f"{FOLDER}/cib.xml", f"{old_configurations.FOLDER}/cib-{int(self.root.get('epoch')) % 10}.raw"):
            Host().write(path, cib.format_tree(self.root))
        Host().write(f"{FOLDER}/crm_mon.xml", self._crm_mon())
        self._stop_unwanted()
        wanted = self._wanted()
        for name in wanted.keys() - self.running.keys():
            self.running[name] = wanted[name]
            self.call_agent(name, "start")

    def call_agent(self, name, action, *, code=0, node="n1"):
        params = {**self.running[name], "peer_check": "false", "CRM_meta_on_node": node, "CRM_meta_timeout": "120000"}
        params["CRM_meta_interval"] = "10000" if action == "monitor" else "0"
        for text in self.root.xpath("//primitive[@id=$n]//op[@name=$op]/@description", n=name, op=action):
            params["CRM_meta_description"] = text
        env = {f"OCF_RESKEY_{key}": value for key, value in params.items()}
        env |= {"OCF_RESOURCE_INSTANCE": name, "PATH": "/usr/sbin:/usr/bin"}
        # A wait and an interrupted move need lxml, which a node has, and this machine's own Python may lack.
        argv = [sys.executable, CHECKOUT / "agents/VirtualDomain", action]
        done = subprocess.run(argv, env=env, capture_output=True, check=False)
        assert done.returncode == code, done.stderr.decode()
        return done.stderr.decode()

    def snapshot(self, host):
        self._stop_unwanted()
        guests = (
            Resource(
                name=each.id, kind=GUEST, agent=each.agent, nodes=("n1",) * (each.id in self.running),
                target_role=each.meta.get("target-role", "Started"),
            )
            for each in self.configuration.primitives()
            if each.params.get("definition")
        )  # fmt: skip
        nodes = (Node(name="n1"), Node(name="n2", is_online=False))
        return ClusterSnapshot(
            is_quorate=True, nodes=nodes, resources=tuple(guests), backups=cluster_records.read(host)
        )


class OneNode(Host):
    """The place of a keeper, and the host of its commands."""

    nodes = ("n1",)

    program = (
        f"""env PYTHONPATH={CHECKOUT} unshare --uts sh -c 'hostname n1; exec "$0" -m kvmha "$@"' {sys.executable}"""
    )
    """kvmha in a process of its own, which can only read the played cluster."""

    python = f"env PYTHONPATH={CHECKOUT} {sys.executable}"

    def __init__(self, libvirt):
        self.folder = Path(FOLDER)
        self.pacemaker = Pacemaker()
        self._network = os.readlink(f"/proc/{libvirt.daemon.pid}/ns/net")
        for name, script in PROGRAMS.items():
            self.write(f"/usr/sbin/{name}", f"#!/bin/sh\ncd {FOLDER}\n{script}\n", 0o755)

    def name(self):
        return "n1"

    def read(self, path):
        """Its file systems stand for storage that the second node has too, so none has the type of a local one."""
        text = super().read(path)
        return re.sub(f" - ({'|'.join(mountinfo.LOCAL)}) ", " - played ", text) if path == mountinfo.PATH else text

    def pids(self):
        """Yield the processes without the guests of others, which a lab may have on this machine."""
        for pid in super().pids():
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/net") == self._network:
                    yield pid

    def which(self, program):
        """Have no crmadmin: there is no controller to ask."""
        return None if program == "crmadmin" else super().which(program)

    def lower_priority(self, niceness):
        """Leave the tests that follow as fast as they were."""

    def run(self, *argv, **how):
        is_pacemakers = argv[0].startswith(("crm_", "cibadmin")) and argv[0] != "crm_attribute"
        return self.pacemaker.run(*argv, **how) if is_pacemakers else super().run(*argv, **how)

    def fields(self, _animal):
        return ()

    def sh(self, script, _node=None):
        return super().run("sh", "-ec", f"cd {FOLDER}\n{script}", timeout=240).out

    def kvmha(self, argv, _node=None, env=()):
        out = io.StringIO()
        err = io.StringIO()
        with mock.patch.dict(os.environ, env), contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = main(list(argv), self)
        return Completed(argv=argv, rc=code, out=out.getvalue(), err=err.getvalue())

    def where(self, guest):
        return "n1" if guest in self.pacemaker.running else ""

    def stop(self, guest):
        self._set_role(guest, "Stopped")

    def monitor(self, guest):
        self.pacemaker.call_agent(guest, "monitor")

    def start(self, *words, **how):
        """Start a guest for a keeper; with ``log`` a program, as any host does."""
        return super().start(*words, **how) if "log" in how else self._set_role(*words, None)

    def _set_role(self, guest, role):
        root = self.pacemaker.root
        editor.set_value(root, editor.find_element(root, guest), "meta_attributes", "target-role", role)
        self.pacemaker.settle()


@contextlib.contextmanager
def one_node(folder):
    """Give the node; this process is in its name spaces meanwhile."""
    libvirt = PrivateLibvirt(folder, PREPARE)
    try:
        with libvirt, libvirt.in_network():
            node = OneNode(libvirt)
            with mock.patch("kvmha.cluster.state.cluster_source.gather_live_snapshot", node.pacemaker.snapshot):
                yield node
    finally:
        for path in (folder / "run").glob("openvswitch/*.pid"):
            os.kill(int(path.read_text()), signal.SIGKILL)
        libvirt.end()


@contextlib.contextmanager
def loop_device(folder):
    """Give a block device of 8 MiB, to which the link lun in the folder leads."""
    (folder / "lun.img").write_bytes(bytes(8 << 20))
    device = Host().run("losetup", "--find", "--show", str(folder / "lun.img"), timeout=30).out.strip()
    try:
        (folder / "lun").symlink_to(device)
        yield device
    finally:
        (folder / "lun").unlink(missing_ok=True)
        Host().run("losetup", "--detach", device, timeout=30)
