"""kvmha cluster apply refuses what would take a guest's place away, and writes the decision down."""

from __future__ import annotations

import pytest

from kvmha.actions.admission import room_check
from kvmha.errors import UserError
from kvmha.policy.cluster.cluster_snapshot import FENCING, GUEST, ClusterSnapshot, Node, ReplicaScore, Resource
from kvmha.policy.journal import decisions
from kvmha.policy.placement import cluster_from_snapshot
from kvmha.store import decision_reader
from tests.fakes import FakeHost

FENCE = Resource(name="fence", agent="stonith:fence_ipmilan", kind=FENCING)
MIB_PER_GIB = 1024


def guest(name: str, node: str = "", memory: int | None = 2 * MIB_PER_GIB) -> Resource:
    nodes = (node,) if node else ()
    return Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=nodes, memory_mib=memory)


def snapshot(*guests: Resource, memory: int | None = 8 * MIB_PER_GIB) -> ClusterSnapshot:
    nodes = tuple(Node(name=name, memory_mib=memory) for name in ("n1", "n2"))
    return ClusterSnapshot(nodes=nodes, resources=(*guests, FENCE), is_quorate=True)


@pytest.fixture
def judged(mocker):
    """Return what speaks against the way from one snapshot to another; Pacemaker starts new guests on n1."""

    def idle(after):
        resources = (each.replace(nodes=each.nodes or ("n1",)) for each in after.resources)
        return after.replace(resources=tuple(resources))

    def against(before, after, *, is_overridden=False, is_dry_run=False):
        host = FakeHost()
        snapshots = [before, after] if after is not None else [before]
        mocker.patch("kvmha.cluster.state.cluster.gather_snapshot", side_effect=snapshots)
        mocker.patch(
            "kvmha.actions.admission.room_check.simulate_until_idle", side_effect=lambda *_a, **_k: idle(after)
        )
        mocker.patch("kvmha.cluster.state.cluster.gather_definitions", return_value=())
        change = room_check.ConfigurationChange(
            before="<b/>", after="<r/>", subject="cluster apply lab", is_overridden=is_overridden, is_dry_run=is_dry_run
        )
        objections = room_check.find_objections(host, change)
        return objections, list(decision_reader.read_entries(host))

    return against


HALF_FULL = (guest("web1", "n1"), guest("web2", "n2"))


def test_a_new_guest_that_fits_beside_the_reserve_is_admitted(judged):
    objections, (entry,) = judged(snapshot(*HALF_FULL), snapshot(*HALF_FULL, guest("web3")))
    assert objections == ()
    assert (entry.subject, entry.said, entry.overridden) == ("cluster apply lab", "admitted", False)
    assert decisions.repeat_decision(entry).is_same


def test_a_new_guest_does_not_lack_the_files_of_an_earlier_one_of_its_name(judged):
    new = guest("web3").replace(missing={"n1": (), "n2": ("/srv/old.qcow2",)})
    assert judged(snapshot(*HALF_FULL), snapshot(*HALF_FULL, new))[0] == ()


@pytest.mark.parametrize("is_new_disk", [True, False])
def test_replicas_without_a_score_refuse_a_new_guest_unless_they_come_with_it(judged, mocker, is_new_disk):
    replicas = tuple(ReplicaScore(disk="r3", resource="drbd-r3", node=node, score=None) for node in ("n1", "n2"))
    before = snapshot(*HALF_FULL).replace(replicas=() if is_new_disk else replicas)
    after = snapshot(*HALF_FULL, guest("web3").replace(disks=("r3",))).replace(replicas=replicas)
    # Without a score, Pacemaker's scheduler starts the guest nowhere.
    mocker.patch.object(room_check, "with_new_guests_placed", lambda _host, _cib, seen: cluster_from_snapshot(seen))
    objections = "".join(judged(before, after)[0])
    assert (objections == "") if is_new_disk else ("without a promotion score" in objections)


def test_a_new_guest_that_takes_the_reserve_is_refused(judged):
    objections, (entry,) = judged(
        snapshot(*HALF_FULL), snapshot(*HALF_FULL, guest("web3", memory=4 * MIB_PER_GIB)), is_overridden=True
    )
    assert "fit after a loss of" in objections[0]
    assert entry.overridden


def test_a_new_guest_that_fits_nowhere_is_refused(judged):
    objections, _ = judged(snapshot(*HALF_FULL), snapshot(*HALF_FULL, guest("web3", memory=9 * MIB_PER_GIB)))
    assert any("n1: short of" in each and "for web3" in each for each in objections)


def test_where_nothing_is_known_of_sizes_nothing_is_refused(judged):
    before = snapshot(*HALF_FULL, memory=None)
    after = snapshot(*HALF_FULL, guest("web3"), memory=None)
    assert judged(before, after)[0] == ()


def test_a_cluster_whose_nodes_are_still_joining_is_not_judged(judged):
    """A run that was interrupted after it had started the nodes goes on, and refuses nothing for their sake."""
    joining = tuple(Node(name=name, is_online=False, is_unclean=True) for name in ("n1", "n2"))
    before, after = (each.replace(nodes=joining) for each in (snapshot(), snapshot(guest("web1"))))
    assert judged(before, after)[0] == ()


def test_a_dry_run_is_judged_and_not_written_down(judged):
    objections, entries = judged(
        snapshot(*HALF_FULL), snapshot(*HALF_FULL, guest("web3", memory=9 * MIB_PER_GIB)), is_dry_run=True
    )
    assert (bool(objections), entries) == (True, [])


def test_a_change_is_not_admitted_because_the_scheduler_has_failed(judged):
    objections, _ = judged(UserError("it refuses this CIB"), None)
    assert objections == ("cannot tell whether the cluster still has capacity for every guest: it refuses this CIB",)
