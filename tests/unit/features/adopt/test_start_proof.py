"""Which nodes an adoption asks, and what it tells them of the cluster's mounts."""

from __future__ import annotations

import pytest

from kvmha.features.adopt.start_places import StartPlaces
from kvmha.features.adopt.start_proof import StartProof
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.adoption import TO_KVMHA, TO_SHELL
from kvmha.tools.pacemaker import crm_mon
from tests.fakes import FakeHost
from tests.unit.features.adopt.adopt_cluster import make

CLUSTER = """\
<cib epoch="1"><configuration><crm_config/><nodes/><resources><group id="ga">
  <primitive id="fsa" class="ocf" provider="heartbeat" type="Filesystem">
    <instance_attributes id="fsa-i"><nvpair id="fsa-d" name="directory" value="/vma"/></instance_attributes></primitive>
  <primitive id="vma" class="ocf" provider="heartbeat" type="VirtualDomain">
    <instance_attributes id="i"><nvpair id="c" name="config" value="/vma/vma.xml"/></instance_attributes></primitive>
</group></resources><constraints/></configuration><status/></cib>"""

ADOPTED = CLUSTER.replace('"heartbeat" type="Virtual', '"kvmha" type="Virtual')

STATUS = """\
<pacemaker-result><summary><current_dc with_quorum="true"/></summary>
<nodes><node name="n1" online="true"/><node name="n2" online="true"/><node name="n3" online="false"/></nodes><resources>
<resource id="fsa" active="true" role="Started"><node name="n2"/></resource>
<resource id="vma" active="true" role="Started"><node name="n2"/></resource></resources></pacemaker-result>"""


class Nodes(FakeHost):
    """n1, from which ssh leads to n2. Each has one answer to all commands."""

    def __init__(self, **answers):
        super().__init__()
        self._by_node = answers

    def run(self, *argv, **options):
        self.commands[argv] = self._by_node.get("n2" if argv[0] == "ssh" else "n1", "")
        return super().run(*argv, **options)


def read_places(text):
    return StartPlaces(text, crm_mon.parse(STATUS))


def check(host, text=CLUSTER, direction=TO_KVMHA):
    (swap,) = make(text, ("vma",), direction).swaps
    return StartProof(NodeAccess(host, "n1"), read_places(text)).check(swap.replace(notes=()))


@pytest.mark.parametrize("name", ["vma", "ga", "fsa"])
def test_a_node_is_left_out_if_the_guest_or_what_it_runs_with_is_banned_there(name):
    ban = f'<constraints><rsc_location id="ban" rsc="{name}" node="n1" score="-INFINITY"/></constraints>'
    assert read_places(CLUSTER.replace("<constraints/>", ban)).list_nodes("vma") == ["n2", "n3"]


@pytest.mark.parametrize(("agent", "folder"), [("Filesystem", "/vma"), ("LVM-activate", "/dev"), ("ZFS", "/")])
def test_what_another_resource_brings_is_awaited_only_where_that_does_not_run(agent, folder):
    text = CLUSTER.replace("Filesystem", agent)
    assert [read_places(text).list_awaited("vma", node) for node in ("n1", "n2")] == [[folder], []]
    on_both = STATUS.replace('<node name="n2"/>', '<node name="n1"/><node name="n2"/>', 1)
    assert StartPlaces(text, crm_mon.parse(on_both)).list_awaited("vma", "n1") == []


def test_refusals_and_warnings_have_their_node():
    swap = check(Nodes(n1=(0, "", "little memory\n"), n2=(127, "", "")))
    assert swap.refusals == ("would not start on n2: agent not installed: ocf:kvmha:VirtualDomain",)
    assert swap.notes == ("n3: start not checked: offline", "n1: little memory")


def test_the_shell_agent_is_asked_where_the_group_runs():
    invalid = (5, "", "ocf-exit-reason:environment is invalid\n")
    assert check(Nodes(n1=invalid), ADOPTED, TO_SHELL).refusals == ()
    (refusal,) = check(Nodes(n2=invalid), ADOPTED, TO_SHELL).refusals
    assert refusal.startswith("would not start on n2")


def test_the_way_back_needs_no_login():
    swap = check(Nodes(n1=(5, "", ""), n2=(255, "", "Permission denied\n")), ADOPTED, TO_SHELL)
    assert swap.refusals == ()
    assert swap.notes[-1].startswith("n2: start not checked")
