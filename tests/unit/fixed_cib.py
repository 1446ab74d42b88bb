"""Scripted hosts with a CIB. Nothing in them starts, stops or places a resource: tests/sim has the cluster."""

from __future__ import annotations

from kvmha.tools.pacemaker import cib, crm_mon
from tests.fakes import FakeHost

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

ONLINE = 'online="true"'
OFFLINE = 'online="false"'
UNCLEAN = 'online="false" unclean="true"'


def format_status(places, nodes=None, *, is_quorate=True, role="Started"):
    """Return what crm_mon prints; ``places`` has the node of each resource, or nothing for a stopped one."""
    members = "".join(
        f'<node name="{name}" {state} type="member"/>'
        for name, state in {"n1": ONLINE, "n2": ONLINE, **(nodes or {})}.items()
    )
    resources = "".join(
        f'<resource id="{name}" active="true" role="{role}"><node name="{node}"/></resource>'
        if node
        else f'<resource id="{name}" active="false" role="Stopped"/>'
        for name, node in places.items()
    )
    return (
        f'<pacemaker-result><summary><current_dc with_quorum="{str(is_quorate).lower()}"/></summary>'
        f"<nodes>{members}</nodes><resources>{resources}</resources></pacemaker-result>"
    )


def format_transition(actions=""):
    return f"<pacemaker-result><actions>{actions}</actions><transition/></pacemaker-result>"


class FixedCib(FakeHost):
    """n1, whose CIB and status are what the test says. A command that tries to change either fails the test."""

    def __init__(self, text=CLUSTER):
        super().__init__()
        self.root = cib.parse_tree(text)
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.commands[cib.query_argv()] = lambda: cib.format_tree(self.root)
        self.answers = {"crm_simulate": lambda _argv: format_transition()}
        """By program, a function that is given the arguments of any call, and answers as one of ``commands``."""
        self.set_status({"db1": "n1", "vip": "n1"})

    def set_status(self, *words, **more):
        self.commands[crm_mon.ARGV] = format_status(*words, **more)

    @property
    def configuration(self):
        return cib.parse(cib.format_tree(self.root))

    def run(self, *argv, **how):
        if argv[0] in self.answers:
            self.commands[argv] = lambda: self.answers[argv[0]](argv)
        return super().run(*argv, **how)


class WritableCib(FixedCib):
    """The same, for what only keeps records in the CIB: it reads back what was written, and nothing follows from it."""

    def __init__(self, text=CLUSTER):
        super().__init__(text)
        self.answers["crm_diff"] = lambda argv: (1, self.read(argv[4]), "")
        self.commands["cibadmin", "--patch", "--xml-pipe"] = ""

    def run(self, *argv, given="", **how):
        if "--patch" in argv:
            self.root = cib.parse_tree(given)
        return super().run(*argv, **how)
