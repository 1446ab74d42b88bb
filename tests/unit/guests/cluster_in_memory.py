"""A cluster of two nodes whose configuration is in memory: what is added starts on n1, unless it is to fail."""

from __future__ import annotations

import kvmha.changes.change  # noqa: F401 (its clients of libvirt derive from a class that fixtures replace)
from kvmha.cli.main import main
from kvmha.host import CommandFailed, Completed
from kvmha.operations import tasks
from kvmha.policy.guest import GuestIdentity
from kvmha.tools.libvirt.definitions import KeptDomain
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.fakes import FakeHost

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
XML = f"""<domain type='kvm'>
  <name>web1</name>
  <uuid>{UUID}</uuid>
  <memory unit='MiB'>1024</memory>
  <vcpu>2</vcpu>
  <os><type machine='pc-q35-7.2'>hvm</type></os>
  <devices>
    <disk type='file' device='disk'><source file='/srv/web1.qcow2'/><target dev='vda'/></disk>
    <graphics type='vnc' passwd='secret1'/>
  </devices>
</domain>
"""

QUIET = "<pacemaker-result><actions/><transition/></pacemaker-result>"

CLUSTER = """\
<cib epoch="1" num_updates="0" admin_epoch="0" crm_feature_set="3.16.2" validate-with="pacemaker-3.9" dc-uuid="1">
<configuration><crm_config><cluster_property_set id="cib-bootstrap-options">
  <nvpair id="cbo-name" name="cluster-name" value="demo"/>
  <nvpair id="cbo-version" name="dc-version" value="2.1.5-a3f44794f94"/>
</cluster_property_set></crm_config>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>
  <primitive id="db1" class="ocf" provider="kvmha" type="VirtualDomain">
    <instance_attributes id="db1-ia"><nvpair id="db1-config" name="config" value="/etc/db1.xml"/>
      <nvpair id="db1-transport" name="migration_transport" value="tcp"/></instance_attributes>
    <utilization id="db1-u"><nvpair id="db1-memory" name="hv_memory" value="512"/></utilization></primitive>
  <primitive id="vip" class="ocf" provider="kvmha" type="FloatingIP"/>
</resources><constraints/></configuration><status/></cib>"""


class ClusterInMemory(FakeHost):
    """What Pacemaker's programs answer on n1."""

    def __init__(self, text: str = CLUSTER) -> None:
        super().__init__()
        self.root = cib.parse_tree(text)
        self.draft = ""
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.is_quorate = True
        self.states = {"n1": (True, False), "n2": (True, False)}
        """Whether a node is online, and whether it is unclean."""
        self.runs_on = "n1"
        self.failing: dict[str, str] = {}
        """Guests that do not start, with the reason."""
        self.on_patch = lambda: None
        self.refusal = ""
        """What the agent says against any parameters."""

    def run(self, *argv, timeout, ok=(0,), given="", env=None, on_output=None):
        self.ran.append(argv)
        rc, out = self._answer(argv)
        done = Completed(argv=argv, rc=rc, out=out, err="")
        if ok is not None and rc not in ok:
            raise CommandFailed(done)
        return done

    def _answer(self, argv):
        if argv == ("cibadmin", "--query"):
            return 0, cib.format_tree(self.root)
        if argv[0] == "crm_diff":
            self.draft = self.read(argv[4])
            return 1, "a patch"
        if argv[0] == "cibadmin":
            self.root = cib.parse_tree(self.draft)
            self.on_patch()
        elif argv == crm_mon.ARGV:
            return 0, self._crm_mon()
        elif argv[0] == "crm_simulate":
            return 0, QUIET
        elif argv[:2] == ("crm_resource", "--refresh"):
            self._probe(argv[3])
        elif argv[:2] == ("crm_resource", "--validate"):
            return (6, f"ocf-exit-reason:{self.refusal}\n") if self.refusal else (0, "")
        elif argv[:2] != ("crm_resource", "--wait"):
            raise AssertionError(f"nobody scripted {argv}")
        return 0, ""

    def _probe(self, name):
        """Have the agent of a resource answer anew on every node."""
        status = self.root.find("status")
        for state in list(status):
            status.remove(state)
        for node in self.states:
            inner = status
            for tag, words in (
                ("node_state", {"uname": node}), ("lrm", {}), ("lrm_resources", {}),
                ("lrm_resource", {"id": name, "class": "ocf", "provider": "kvmha", "type": "VirtualDomain"}),
                ("lrm_rsc_op", {"id": f"{name}_last_0", "operation": "monitor", "rc-code": "0"}),
            ):  # fmt: skip
                element = self.root.makeelement(tag, words)
                inner.append(element)
                inner = element

    @property
    def configuration(self) -> cib.Cib:
        return cib.parse(cib.format_tree(self.root))

    def _crm_mon(self):
        resources = ""
        for resource in self.configuration.primitives():
            runs = resource.meta.get("target-role") != "Stopped" and resource.id not in self.failing
            role = "Started" if runs else "Stopped"
            node = f'<node name="{self.runs_on}"/>' if runs else ""
            resources += f'<resource id="{resource.id}" active="{str(runs).lower()}" role="{role}">{node}</resource>'
        nodes = "".join(
            f'<node name="{name}" online="{str(online).lower()}" unclean="{str(unclean).lower()}" type="member"/>'
            for name, (online, unclean) in self.states.items()
        )
        return (
            f'<pacemaker-result><summary><current_dc with_quorum="{str(self.is_quorate).lower()}"/></summary>'
            f"<nodes>{nodes}</nodes><resources>{resources}</resources></pacemaker-result>"
        )


def run(cluster, *argv):
    return main(["guest", *argv], cluster)


def stored(cluster):
    return guest_definitions.read(cluster.root)


def kept_domain(xml=XML, name="web1", **more):
    values = {"live_xml": xml, "is_persistent": True, "is_saved": False, **more}
    return KeptDomain(identity=GuestIdentity(name=name, uuid=UUID), xml=xml, **values)


def files_of(cluster):
    """Return the files but for the tasks, which also a refused command writes."""
    return {path: content for path, content in cluster.files.items() if not path.startswith(tasks.FOLDER)}


def state_of(cluster):
    """Return all that a dry run has to leave as it is; the journal of decisions is among the files."""
    commands = [argv for argv in cluster.ran if "--patch" in argv or "--refresh" in argv]
    return cib.format_tree(cluster.root), files_of(cluster), commands
