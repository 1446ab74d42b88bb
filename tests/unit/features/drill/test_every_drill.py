"""Every drill on scripted answers: its verdict, what it asks of which node, and how a node reverts it.

tests/sim/test_drills.py has those whose faults the simulation plays.
"""

from __future__ import annotations

import argparse
from datetime import datetime, timezone

import pytest

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import AT_NODE, BROKEN, ENDURED, FENCED, KEPT, LATE, LEFT, PASSED
from kvmha.errors import UserError
from kvmha.features.drill import catalogue, drill_spec, orphaned, revert
from kvmha.features.drill.faults import node_fault, storage
from kvmha.features.drill.faults.plan import NFT_TABLE, WORK_UNIT
from kvmha.nodes.access import NodeAccess
from kvmha.store.files import DRILL_TABLE, RUN
from tests import replies
from tests.fakes import FakeHost
from tests.places import FAULT_STATES
from tests.unit.features.drill.faults.test_node_fault import Node, changes, struck
from tests.unit.features.drill.scenes import EXPECTED, Scene, ScriptedHost, make_runner, make_spec, scripted_nodes  # noqa: F401

DRILLS = {drill.name: drill for drill in catalogue.DRILLS}


def expecting(name):
    return ScriptedHost(EXPECTED.get(DRILLS[name].leads_to, {}))


@pytest.mark.parametrize("name", DRILLS)
def test_it_passes_on_what_it_should_lead_to(name):
    host = expecting(name)
    drill = DRILLS[name]
    targets = list(make_spec(name).targets)
    outcome = make_runner(host, name).run()
    assert (outcome.result, outcome.breaches) == (PASSED, ()), (outcome.message, outcome.log)
    assert host.states == [drill_store.STRIKING, drill_store.STRUCK, drill_store.UNDONE]
    if drill.made_by == AT_NODE:
        assert host.list_asked("drill-inject") == targets
        # A node that boots has forgotten its fault.
        is_gone = drill.leads_to in (FENCED, LEFT)
        assert sorted(host.list_asked("drill-revert")) == sorted(
            node for node in targets if node != "n2" or not is_gone
        )
    assert host.list_asked("on") == ["n2"] * (drill.leads_to == LEFT and name != catalogue.ROLLING_REBOOT)


@pytest.mark.parametrize("name", [name for name, drill in DRILLS.items() if drill.leads_to in EXPECTED])
def test_it_does_not_pass_if_nothing_happens(name):
    assert make_runner(ScriptedHost(), name, limit_s=10.0).run().result == LATE


@pytest.mark.parametrize("leads_to", [ENDURED, KEPT])
def test_where_a_node_may_be_fenced_that_passes_too(leads_to):
    name = next(name for name, drill in DRILLS.items() if drill.leads_to == leads_to)
    assert make_runner(ScriptedHost(EXPECTED[FENCED]), name).run().result == PASSED


@pytest.mark.parametrize(
    ("fenced", "result"),
    [
        pytest.param([("n2", 30)], PASSED, id="the-last-to-reconnect"),
        pytest.param([("n2", 8)], BROKEN, id="without-quorum"),
        pytest.param([("n2", 8), ("n2", 30)], BROKEN, id="both"),
        pytest.param([("n2", 30), ("n3", 30)], BROKEN, id="a-majority"),
    ],
)
def test_only_after_a_partition_may_the_nodes_with_quorum_fence_the_rest(monkeypatch, fenced, result):
    host = ScriptedHost({5: Scene(has_quorum=False), 30: Scene(was_fenced=True)})
    event = '<fence_event target="{}" action="reboot" status="success" completed="{:%Y-%m-%d %H:%M:%SZ}"/>'
    events = (event.format(node, datetime.fromtimestamp(host.clock + at, timezone.utc)) for node, at in fenced)
    monkeypatch.setattr("tests.unit.features.drill.scenes.FENCING", "".join(events))
    outcome = make_runner(host, catalogue.PARTITION).run()
    assert outcome.result == result
    assert "n2 was fenced" in (outcome.log[-1] if result == PASSED else outcome.message)


@pytest.mark.parametrize("name", [name for name, drill in DRILLS.items() if drill.made_by == AT_NODE])
def test_from_its_first_request_to_its_last_its_record_has_the_next_command_revert_it(name):
    host = expecting(name)
    records = []
    host.on_request = lambda _verb, _node: records.append(dict(host.files))
    make_runner(host, name).run()
    assert records
    for files in records:
        later = ScriptedHost()
        later.files = files
        assert len(orphaned.revert_orphaned(NodeAccess(later, "n1"))) == 1
        assert sorted(later.list_asked("drill-revert")) == sorted(make_spec(name).targets)
        assert not drill_store.find_unfinished(later)


REVERTED_BY = {
    "nft -f -": [f"nft delete table inet {NFT_TABLE}"],
    "tc qdisc add dev eth1": ["tc qdisc del dev eth1"],
    "STOP": ["--signal=SIGCONT"],
    f"--unit={WORK_UNIT}": [f"systemctl stop {WORK_UNIT}.service"],
    f"--unit={node_fault.LATE_UNIT}": [f"systemctl stop {node_fault.LATE_UNIT}.timer {node_fault.LATE_UNIT}.service"],
    storage.SPLIT: [storage.GIVE_WAY],
    storage.BLOCK_ROUTES: [f"rule flush protocol {storage.DRILL_PROTOCOL}"],
    "dmsetup wipe_table": [f"dmsetup load vg-r0 {DRILL_TABLE.path}", "dmsetup resume"],
}
"""By the words of a command whose effect lasts, those of the commands that end it."""


@pytest.mark.parametrize("name", node_fault.PLANS)
def test_whenever_a_node_s_own_half_dies_its_timer_has_the_commands_that_revert_it(name):
    host = Node()
    struck(host, name)
    acts = changes(host)
    wanted = [words for argv in acts for key, undo in REVERTED_BY.items() if key in " ".join(argv) for words in undo]
    # What is killed stays so, and a hang ends by its own script.
    assert bool(wanted) != (name.endswith("-killed") or name == catalogue.HANG)
    for argv in acts if wanted else ():
        assert host.state_at[argv]
        assert any(f"--unit={node_fault.UNIT}" in earlier for earlier in host.ran[: host.ran.index(argv)])
    host.ran.clear()
    node_fault.revert_fault(host)
    assert [words for words in wanted if not any(words in " ".join(argv) for argv in host.ran)] == []
    assert not FAULT_STATES & host.files.keys()
    if name == "disk-error":
        assert host.files[DRILL_TABLE.path] == b"0 2048 linear 8:1 0\n"


def test_a_node_s_fence_devices_are_reached_again_before_it_may_have_to_be_switched_on():
    host = ScriptedHost({0: Scene(is_online=False, power="off")})
    revert.revert_fault(NodeAccess(host, "n1"), make_spec(catalogue.SELF_FENCING))
    assert host.requests == [("drill-revert", "n3"), ("drill-revert", "n1"), ("on", "n2")]


def test_a_node_that_fails_to_revert_keeps_nobody_else_from_it():
    host = ScriptedHost()
    host.refusals["drill-revert", "n3"] = replies.refusal("nft: Device or resource busy")
    with pytest.raises(UserError, match="n3: cannot request the revert of partition"):
        revert.revert_fault(NodeAccess(host, "n1"), make_spec(catalogue.PARTITION))
    assert list(dict.fromkeys(host.list_asked("drill-revert"))) == ["n3", "n1", "n2"]


@pytest.mark.parametrize(
    ("members", "message"),
    [
        pytest.param(("n1", "n2"), "partition: needs three nodes or more .links-cut separates two", id="two"),
        pytest.param(("n1",), "partition: needs three nodes or more", id="one"),
    ],
)
def test_a_cluster_that_is_too_small_to_be_parted_is_told_so(members, message):
    snapshot = argparse.Namespace(
        members=[argparse.Namespace(name=name) for name in members], cluster="demo", guests=()
    )
    args = argparse.Namespace(node=None, guest=None, hold=None, path="", size="")
    with pytest.raises(UserError, match=message):
        drill_spec.make_spec(args, DRILLS["partition"], snapshot, FakeHost(), "n1")


def test_what_a_reboot_does_not_revert_is_reverted_after_it_and_whoever_gave_the_node_up_takes_it_back():
    node = Node()
    struck(node, catalogue.SPLIT_BRAIN)
    node.files = {path: text for path, text in node.files.items() if not path.startswith(RUN)}
    assert node_fault.revert_fault(node) == (catalogue.SPLIT_BRAIN,)
    host = ScriptedHost({0: Scene(is_online=False), 50: Scene()})
    revert.revert_fault(NodeAccess(host, "n1"), make_spec(catalogue.SPLIT_BRAIN))
    assert host.requests[2:] == [("drill-revert", "n2"), ("sh", "n3"), ("sh", "n2"), ("sh", "n1")]
    assert host.ran[-1] == ("sh", "-c", storage.ADJUST)
