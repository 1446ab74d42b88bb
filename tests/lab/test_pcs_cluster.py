"""A cluster that its administrator has built with pcs alone tries kvmha, and leaves it again.

Two guests are in groups with their file systems, and one is on a cloned mount. Bind mounts of equal folders stand for
the shared storage. Each node also runs a guest that the cluster does not know.
"""

from __future__ import annotations

import json
import os
import re
import shutil

import pytest

from kvmha.host import Host
from kvmha.lab import bmc, kvmha_package, root_ssh
from kvmha.lab.plan import HACLUSTER_PASSWORD, make_plan
from kvmha.tools.pacemaker import cib
from tests.lab import invariants, new_hosts, node_views, small_guests
from tests.lab.conftest import Cluster
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab

pytestmark = [
    pytest.mark.slow(rare="a lab of its own, built with pcs"),
    pytest.mark.timeout(1200),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/adopt/"),
]

HOMES = {"vma": "n1", "vmb": "n2", "vm1": "n1"}
"""Each guest has its definition and its disk in /mnt/NAME, which is mounted from /srv/lun/NAME."""

FORM = """\
set -e
pcs host auth n1 n2 -u hacluster -p {password}
pcs cluster setup old n1 n2 totem token={token_ms} --enable --start --wait=240
pcs cluster cib /root/cib.xml
"""

CONFIGURE = """\
set -e
add() {{ pcs -f /root/cib.xml "$@"; }}
mount='ocf:heartbeat:Filesystem fstype=none options=bind force_unmount=false'
guest='ocf:heartbeat:VirtualDomain hypervisor=qemu:///system force_stop=1'
monitor='op monitor interval=30s timeout=90s'
add stonith create fence-n1 fence_ipmilan ip={bmcs[0]} {fencing} pcmk_host_list=n1 pcmk_delay_base=5 $monitor
add stonith create fence-n2 fence_ipmilan ip={bmcs[1]} {fencing} pcmk_host_list=n2 $monitor
for each in a b 1; do
    add resource create fs$each $mount device=/srv/lun/vm$each directory=/mnt/vm$each force_clones=true $monitor
    add resource create vm$each $guest config=/mnt/vm$each/guest.xml $monitor
done
add resource update vm1 migration_transport=ssh
add resource create vip ocf:heartbeat:IPaddr2 ip={address} cidr_netmask=24 $monitor
add resource group add ga fsa vma vip
add resource group add gb fsb vmb
add resource clone fs1 meta interleave=true
add constraint order fs1-clone then vm1 id=mount-first
add constraint colocation add vm1 with fs1-clone
add constraint location ga prefers n1=50
add constraint location gb prefers n2=50
add constraint location vm1 prefers n1=50
add resource defaults update resource-stickiness=100
add resource op defaults update timeout=90s
# The containers see the load of the whole machine.
add property set load-threshold=10000%
pcs cluster cib-push /root/cib.xml --config
"""

COUNT_STOPS = "journalctl --quiet --unit=pacemaker | grep --count 'Result of stop operation' || true"

TRACES = "/var/lib/heartbeat/trace_ra"

LAYOUT_RULES = {"definition", "start-files", "local-disk", "storage-untied", "tie-missing"}

FORGETFUL_TPM = "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"


def render_guest(name, devices=""):
    """Return a definition with an element in each line, as the shell agent needs it."""
    emulator = "<emulator>/usr/bin/qemu-system-x86_64</emulator>"
    return small_guests.definition(name, f"/mnt/{name}/disk.img", emulator + devices).replace("><", ">\n<")


class PcsCluster(Cluster):
    """The two nodes, as their administrator sees them."""

    def type(self, node, line, rc=0):
        done = self.run(node, "sh", "-c", line, timeout=300, ok=None)
        print(f"{node}# {line}\n{done.out}{done.err}")
        assert rc is None or done.rc == rc
        return done.out + done.err

    def wait_for(self, node, line):
        self.wait(line, lambda: self.run(node, "sh", "-c", line, ok=None).rc == 0)

    def read_cib(self):
        return cib.parse(self.run("n2", *cib.query_argv()).out)

    def list_providers(self):
        live = self.read_cib()
        return {live.resource(name).agent.split(":")[1] for name in (*HOMES, "vip")}

    def find_layout_faults(self):
        done = self.run("n1", "kvmha", "cluster", "check", "--live", "--json", ok=(0, 1), timeout=200)
        return [finding for finding in json.loads(done.out)["findings"] if finding["rule"] in LAYOUT_RULES]

    def read_runs(self):
        """Return what changes if any resource is restarted."""
        processes = {node: view.processes for node, view in node_views.gather_views(self.lab).items()}
        return processes, node_views.ask_all(self.lab, COUNT_STOPS)

    def assert_running(self, places):
        """Wait until each guest has one process and may run on both nodes; assert where they are."""
        invariants.check_recovery(self.lab)
        settled = self.settled()
        assert {name: settled[name] for name in places} == {name: (node,) for name, node in places.items()}
        assert settled["vip"] == settled["vma"]
        assert self.status().not_installed == ()
        assert self.list_failed() == []


def build_with_pcs(cluster):
    lab = cluster.lab
    # On Debian 13 sshd cannot be enabled while it runs.
    node_views.ask_all(lab, "systemctl stop ssh")
    root_ssh.allow_root_ssh(lab, lambda _phase, text: pytest.fail(text))
    for node in cluster.nodes:
        for name in HOMES:
            cluster.run(node, "mkdir", "-p", f"/mnt/{name}")
            lab.write_file(node, f"/srv/lun/{name}/guest.xml", render_guest(name))
            small_guests.make_image(cluster, node, f"/srv/lun/{name}/disk.img")
        cluster.run(node, "virsh", "create", "/dev/stdin", given=small_guests.diskless_definition(f"scratch-{node}"))
    cluster.type("n1", FORM.format(password=HACLUSTER_PASSWORD, token_ms=LONG_TOKEN_MS))
    fencing = " ".join(f"{name}={value}" for name, value in bmc.FENCING_OPTIONS.items())
    bmcs = [node.bmc for node in lab.plan.nodes]
    cluster.type("n1", CONFIGURE.format(bmcs=bmcs, fencing=fencing, address=lab.plan.floating_ip))
    cluster.assert_running(HOMES)
    # The shell agent writes it at its first monitor.
    cluster.wait(
        "utilization", lambda: all("hv_memory" in cluster.read_cib().resource(name).utilization for name in HOMES)
    )


def install(cluster):
    runs = cluster.read_runs()
    epoch = cluster.read_epoch()
    for node in cluster.nodes:
        for path in kvmha_package.with_agents(kvmha_package.find_package(None)):
            shutil.copy(path, f"/proc/{cluster.lab.leader(node)}/root/root/")
        cluster.type(node, "dpkg --force-unsafe-io --install /root/kvmha*.deb")
        for unit in ("watch", "start-files", "fence-prove", "after-fencing"):
            cluster.type(node, f"systemctl start kvmha-{unit}.service")
    assert "kvmha-" not in cluster.run("n1", *cib.query_argv()).out
    assert cluster.read_epoch() == epoch
    assert cluster.read_runs() == runs


def check_layout(cluster):
    assert cluster.find_layout_faults() == []
    status = json.loads(cluster.run("n1", "kvmha", "status", "--json", ok=None).out)
    assert not LAYOUT_RULES.intersection(status["failed_rules"]), status


def refuse_what_would_not_start(cluster):
    """One cause is in a file that only n2 has mounted, and one in the libvirt of a node without the file."""
    epoch = cluster.read_epoch()
    cluster.lab.write_file("n2", "/mnt/vmb/guest.xml", render_guest("vmb", FORGETFUL_TPM))
    cluster.type("n2", "virsh define /srv/lun/vma/guest.xml && virsh autostart vma")
    told = cluster.type("n1", "kvmha adopt --all", rc=2)
    cluster.lab.write_file("n2", "/mnt/vmb/guest.xml", render_guest("vmb"))
    cluster.type("n2", "virsh undefine vma")
    assert "vma: would not start on n2: autostart is on" in told
    assert "vmb: would not start on n1, n2: its TPM would lose its content" in told
    assert cluster.read_epoch() == epoch


def adopt(cluster):
    runs = cluster.read_runs()
    told = cluster.type("n1", "kvmha adopt vma")
    cluster.type("n1", "systemctl start kvmha-start-files.service")
    assert "vmb" not in cluster.type("n1", "attrd_updater --query --all --name kvmha-start-files", rc=None)
    told += cluster.type("n1", "kvmha adopt --all")
    assert "not checked" not in told
    assert cluster.list_providers() == {"kvmha"}
    cluster.assert_running(HOMES)
    assert cluster.read_runs() == runs


def mend_missing_order(cluster):
    runs = cluster.read_runs()
    cluster.type("n1", "pcs constraint delete mount-first")
    (finding,) = cluster.find_layout_faults()
    assert finding["commands"] == ["pcs constraint order start fs1-clone then start vm1"]
    cluster.type("n1", finding["commands"][0])
    check_layout(cluster)
    assert cluster.read_runs() == runs


def stop_and_start(cluster):
    cluster.type("n1", "pcs cluster stop --all")
    assert cluster.read_runs()[0] == {"n1": {}, "n2": {}}
    cluster.type("n1", "pcs cluster start --all --wait=240")
    cluster.assert_running(HOMES)


def trace(cluster):
    runs = cluster.read_runs()
    assert "debug: " not in cluster.type("n1", "pcs resource debug-monitor vma")
    assert "debug: " in cluster.type("n1", "pcs resource debug-monitor vma --full")
    cluster.type("n1", "pcs resource update vma trace_ra=1")
    cluster.wait_for("n1", f"grep 'VirtualDomain(vma) monitor -> exit 0' {TRACES}/VirtualDomain/vma.monitor.*")
    cluster.type("n1", "pcs resource update vma trace_ra= && crm resource trace vip monitor")
    cluster.wait_for("n1", f"ls {TRACES}/FloatingIP/vip.monitor.*")
    cluster.type("n1", "crm resource untrace vip monitor")
    done = cluster.run("n1", "kvmha", "--debug", "cluster", "check", "--live", "--json", ok=None, timeout=200)
    assert json.loads(done.out)
    assert re.search(r"debug: \S+ n2 \S+ cibadmin", done.err)
    cluster.settled()
    assert cluster.read_runs() == runs


def read_report(cluster):
    cluster.type("n1", """crm_report -S -M -D 3 -f "$(date '+%F %T')" /root/report""")
    done = cluster.run("n1", "sh", "-c", "kvmha status --json --cib /root/report.tar*", ok=None)
    assert '"vma"' in done.out, done.err


def lose_stored_definition(cluster):
    """The role ha_cluster deletes the properties that it does not know."""
    cluster.type("n1", "kvmha guest add vm1")
    for node in cluster.nodes:
        cluster.wait_for(node, "grep vm1 /var/lib/kvmha/definitions/copy.json")
    cluster.type("n1", """cibadmin --force --delete-all --xpath "//crm_config//nvpair[starts-with(@name,'kvmha-')]" """)
    assert "kvmha guest undo --all" in cluster.type("n1", "kvmha status", rc=None)


def cut_power(cluster):
    """The fencing switches n1 on again."""
    cluster.lab.power("n1", "off")
    cluster.wait("n2 runs all", lambda: all(cluster.guest_nodes("n2").get(name) == ("n2",) for name in HOMES))
    cluster.bring_nodes_back()
    cluster.assert_running(dict.fromkeys(HOMES, "n2"))


def put_definition_back(cluster):
    runs = cluster.read_runs()
    cluster.type("n2", "kvmha guest undo --all")
    assert 'name="kvmha-guests"' in cluster.run("n2", *cib.query_argv()).out
    cluster.type("n2", "kvmha guest add vm1 --config /mnt/vm1/new.xml")
    assert cluster.read_runs() == runs


def stay_idle(cluster):
    """That is also the half minute which the manual demands between a probe and a change with pcs."""
    invariants.check_silence(cluster.lab, invariants.IDLE_S)


def change_and_move(cluster):
    runs = cluster.read_runs()
    cluster.type("n1", "pcs resource update vm1 migration_downtime=400 memory_check=false")
    cluster.settled()
    assert cluster.read_runs() == runs
    cluster.lab.story.touch("vma")
    cluster.type("n1", "pcs resource move-with-constraint ga n1 --wait=240 && pcs resource clear ga")
    cluster.assert_running({**HOMES, "vm1": "n2"})


def go_back(cluster):
    """Each node has one group now."""
    runs = cluster.read_runs()
    assert "memory_check=false is dropped" in cluster.type("n1", "kvmha adopt --all --back")
    assert cluster.list_providers() == {"heartbeat"}
    assert cluster.read_cib().resource("vm1").params == {
        "config": "/mnt/vm1/new.xml",
        "force_stop": "1",
        "hypervisor": "qemu:///system",
        "migration_downtime": "400",
        "migration_transport": "ssh",
    }
    assert cluster.read_runs() == runs


def purge(cluster):
    runs = cluster.read_runs()
    for node in cluster.nodes:
        cluster.type(node, "dpkg --purge kvmha kvmha-agents && test ! -e /usr/lib/ocf/resource.d/kvmha")
    assert cluster.read_runs() == runs
    cluster.type("n1", "pcs resource disable vma vmb vm1 --wait=240 && pcs resource enable vma vmb vm1")
    cluster.assert_running(HOMES)


STEPS = (
    build_with_pcs,
    install,
    check_layout,
    refuse_what_would_not_start,
    adopt,
    mend_missing_order,
    stop_and_start,
    trace,
    read_report,
    lose_stored_definition,
    cut_power,
    put_definition_back,
    stay_idle,
    change_and_move,
    go_back,
    purge,
)


@pytest.fixture(params=["bookworm", "trixie"])
def old_cluster(request):
    lab = StoryLab(Host(), make_plan(f"pcs-{os.getpid()}", nodes=2, suite=request.param))
    with new_hosts.brought_up(request, lab):
        yield PcsCluster(lab, lab.host)


def test_each_guest_comes_back_each_time_and_neither_direction_restarts_one(old_cluster):
    for step in STEPS:
        step(old_cluster)
        invariants.check_bystanders(old_cluster.lab)
