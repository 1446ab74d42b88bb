"""A change of the configuration while nodes join the cluster, whose copies of it can differ then."""

from __future__ import annotations

import os

import pytest

from kvmha.host import HOSTNAME, CommandError
from kvmha.store.files import CIB_DRAFTS
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost

DRAFTS = [f"{CIB_DRAFTS.path}/cib-{os.getpid()}-{label}.xml" for label in ("before", "after")]

MEMBER = "in_ccm='true' crmd='online' join='member' expected='member'"
AWAY = "in_ccm='false' crmd='offline' join='down' expected='down'"
# As Pacemaker 2.1.5 had them: a node that comes back, and one that the others had lost for a moment.
JOINING = "in_ccm='true' crmd='online' join='down' expected='down'"
LOST_FOR_A_MOMENT = "in_ccm='true' crmd='online' join='down' expected='member'"


def make_cib(*states, coordinator="dc-uuid='1'"):
    nodes = "".join(f"<node_state id='{n}' uname='n{n}' {state}/>" for n, state in enumerate(states, 1))
    version = "<cluster_property_set id='c'><nvpair id='v' name='dc-version' value='2.1.5'/></cluster_property_set>"
    return f"""<cib admin_epoch='0' epoch='7' num_updates='3' {coordinator}><configuration>
        <crm_config>{version}</crm_config></configuration><status>{nodes}</status></cib>"""


@pytest.fixture
def host():
    host = FakeHost()
    host.files[HOSTNAME] = b"n1\n"
    host.commands["crm_diff", "--original", DRAFTS[0], "--new", DRAFTS[1]] = (1, "a patch", "")
    host.commands["cibadmin", "--patch", "--xml-pipe"] = ""
    return host


def apply(host, before, joined_after=5.0, timeout=60.0):
    """Change the configuration, and return after how many seconds that was done."""
    changed = []
    began_at = host.clock
    after = make_cib(MEMBER, MEMBER)
    host.commands["cibadmin", "--query"] = lambda: before if host.clock < began_at + joined_after else after

    def edit(root):
        changed.append(root.get("dc-uuid"))
        root.find("configuration").set("changed", "yes")

    cib.apply_edit(host, edit, timeout=timeout)
    assert len(changed) == 1
    return host.clock - began_at


@pytest.mark.parametrize(
    "before",
    [
        make_cib(MEMBER, coordinator=""),
        make_cib(coordinator=""),
        make_cib(JOINING, MEMBER),
        make_cib(MEMBER, LOST_FOR_A_MOMENT),
        make_cib(MEMBER, LOST_FOR_A_MOMENT.replace("online", "1797894188")),
    ],
    ids=["no coordinator yet", "nothing known yet", "this node", "another member", "another one, Pacemaker 3"],
)
def test_nothing_is_written_before_this_node_has_what_the_members_have(host, before):
    assert apply(host, before) == 5.0


@pytest.mark.parametrize("other", [MEMBER, AWAY, JOINING, AWAY.replace("offline", "0"), "remote_node='true'"])
def test_there_is_no_wait_for_other_nodes(host, other):
    assert apply(host, make_cib(MEMBER, other)) == 0.0


def test_a_new_cluster_has_no_coordinator(host):
    assert apply(host, "<cib epoch='1' num_updates='0' admin_epoch='0'><configuration/></cib>") == 0.0


def test_a_node_that_does_not_join_is_named_and_nothing_is_written(host):
    with pytest.raises(
        CommandError, match=r"^cibadmin changed nothing: n2 has not joined the cluster \(see crm_mon\)$"
    ):
        apply(host, make_cib(MEMBER, LOST_FOR_A_MOMENT), joined_after=100.0, timeout=20.0)
    assert 20.0 <= host.clock - 1000.0 < 22.0
    assert set(host.ran) == {("cibadmin", "--query")}
