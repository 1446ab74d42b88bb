"""From a snapshot to hosts and guests."""

from __future__ import annotations

import pytest

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import (
    GUEST,
    INFINITY,
    ClusterSnapshot,
    ColocationScore,
    LocationScore,
    Node,
    ReplicaScore,
    Resource,
)


def guest(name: str, node: str = "n1", **more) -> Resource:
    values = {"name": name, "agent": "ocf:kvmha:VirtualDomain", "kind": GUEST, "nodes": (node,) if node else (), **more}
    return Resource(**values)


def snapshot(*guests: Resource, **more) -> ClusterSnapshot:
    nodes = (Node(name="n1", memory_mib=8192), Node(name="n2", memory_mib=8192))
    return ClusterSnapshot(**{"nodes": nodes, "resources": guests, **more})


def test_a_snapshot_gives_hosts_and_guests():
    there = snapshot(
        guest("web1", memory_mib=1024, cpus=2, disks=("r1",), priority=5, utilization={"hv_memory": 1024}),
        guest("web2", "", memory_mib=512),
        guest("old", "", target_role="Stopped"),
        preferences=(
            LocationScore(id="a", resource="web1", node="n1", score=100),
            LocationScore(id="b", resource="web1", node="n2", score=-INFINITY),
        ),
        pairings=(
            ColocationScore(id="c", resource="web1", with_resource="web2", score=-INFINITY),
            ColocationScore(id="d", resource="web2", with_resource="web1", score=-100),
        ),
        replicas=(ReplicaScore(disk="r1", resource="drbd-r1", node="n1", score=10000),),
        properties={"placement-strategy": "balanced"},
    )
    cluster = placement.cluster_from_snapshot(there)
    web1, web2 = cluster.guests
    assert (web1.node, web1.priority, web1.cpus, web1.apart) == ("n1", 5, 2, ("web2",))
    assert web1.scores == {"n1": 100, "n2": -INFINITY}
    assert web1.replicas == {"n1": "UpToDate"}
    assert (web2.node, web2.apart) == ("", ())
    assert cluster.utilization == ("hv_memory",)


def test_what_pacemaker_does_not_count_is_not_counted():
    assert placement.cluster_from_snapshot(snapshot(guest("web1", utilization={"cpu": 1}))).utilization == ()


def test_a_node_in_standby_takes_nobody_and_says_why():
    there = snapshot(guest("web1", memory_mib=64), nodes=(Node(name="n1"), Node(name="n2", is_standby=True)))
    reasons = placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2")
    assert reasons[0].said == "n2: is in standby"


@pytest.mark.parametrize(("score", "holds"), [(10000, True), (1000, True), (10, False), (None, False)])
def test_a_side_that_lives_on_its_peers_disk_is_no_place_after_the_peers_loss(score, holds):
    """A replica without a disk of its own, or one that is still synchronised, has a small score."""
    there = snapshot(
        guest("web1", memory_mib=1024, disks=("r1",)),
        replicas=(
            ReplicaScore(disk="r1", resource="drbd-r1", node="n1", score=10000),
            ReplicaScore(disk="r1", resource="drbd-r1", node="n2", score=score),
        ),
    )
    found = placement.n_plus_one(there)
    assert found.holds is holds
    said = [reason.said for stranded in found.plans[0].stranded for reason in stranded.reasons]
    assert holds or "n2: its replica of web1's disk is " in said[0]


@pytest.mark.parametrize(
    ("missing", "banned", "said"),
    [
        ({}, (), []),
        ({"n2": ()}, (), []),
        ({"n2": ("/iso/seed.iso",)}, (), ["n2: web1 does not start there: missing /iso/seed.iso"]),
        ({"n1": ("/iso/seed.iso",)}, (), [
            "n2: not known whether it has /iso/seed.iso, which web1 needs and n1 lacks"
        ]),
        ({"n1": ("/iso/seed.iso",), "n2": ()}, (), []),
        ({"n3": ("/iso/seed.iso",)}, ("n3",), []),
    ],
    ids=["nobody-looked", "all-there", "missing", "missing-elsewhere", "missing-only-elsewhere", "never-runs-there"],
)  # fmt: skip
def test_no_place_is_promised_where_a_file_of_the_guest_is_missing(missing, banned, said):
    preferences = tuple(LocationScore(id=node, resource="web1", node=node, score=-INFINITY) for node in banned)
    there = placement.cluster_from_snapshot(
        snapshot(guest("web1", memory_mib=64, missing=missing), preferences=preferences)
    )
    assert [reason.said for reason in placement.reasons_against(there, "web1", "n2")] == said
    assert placement.plan_losses(there).plan("n1").holds is (not said)


def test_more_than_a_node_has_is_a_shortage():
    there = snapshot(guest("web1", memory_mib=4096), guest("web2", memory_mib=4096))
    shortage = placement.find_shortages(there)[0]
    assert (shortage.node, shortage.have_mib, shortage.guests) == ("n1", 8192, ("web1", "web2"))
    # Each guest's QEMU takes 160 MiB and a part in 128 of the guest's memory beside it.
    assert shortage.need_mib == 2 * (4096 + 160 + 32)
    assert shortage.said == "n1: short of 384 MiB of memory for web1, web2"


def test_room_is_counted_to_the_last_mib():
    """Four QEMU of 3678 MiB take 160 MiB and 28.7 each beside it: 15,467 MiB in whole ones, and not 15,464."""
    guests = [guest(f"web{number}", memory_mib=3678) for number in range(4)]
    enough = snapshot(*guests, nodes=(Node(name="n1", memory_mib=15468),))
    assert placement.find_shortages(enough) == ()
    (shortage,) = placement.find_shortages(snapshot(*guests, nodes=(Node(name="n1", memory_mib=15467),)))
    assert (shortage.need_mib, shortage.have_mib) == (15468, 15467)


def test_nothing_known_of_a_node_is_no_shortage_and_no_protection():
    there = snapshot(guest("web1", memory_mib=4096), nodes=(Node(name="n1"), Node(name="n2")))
    assert placement.find_shortages(there) == ()
    assert placement.n_plus_one(there).holds is None
