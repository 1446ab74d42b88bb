"""What nodes say that they have, and what guests need of it by name: from a snapshot to a verdict."""

from __future__ import annotations

import pytest

from kvmha.policy import placement, protection
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.policy.guests.guest_needs import GuestNeeds
from kvmha.policy.placement import node_attributes

NEEDS = {
    "networks": ("br1",), "devices": ("0000:03:00.0",), "storage": ("/srv/guests/web1.qcow2",),
    "features": ("Skylake-Server",), "huge_pages": {"2048": 1024},
}  # fmt: skip
HAS = {
    "has-networks": "br0, br1", "has-devices": "0000:03:00.0", "has-storage": "/srv/guests",
    "has-cpu": "Skylake-Server", "huge-pages": "2048:4096",
}  # fmt: skip
CODES = dict(zip(("networks", "devices", "storage", "features", "huge_pages"), node_attributes.ATTRIBUTES))


def cluster(first: dict[str, str], second: dict[str, str], **needs) -> ClusterSnapshot:
    """Return two nodes that say so much of themselves, and a guest on the first one that needs something."""
    nodes = (
        Node(name="n1", memory_mib=8192, attributes=first), Node(name="n2", memory_mib=8192, attributes=second)
    )  # fmt: skip
    guest = Resource(
        name="web1", agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=("n1",), memory_mib=1024,
        needs=GuestNeeds(**needs),
    )  # fmt: skip
    return ClusterSnapshot(nodes=nodes, resources=(guest,))


@pytest.mark.parametrize("need", NEEDS)
def test_a_node_that_says_it_has_it_takes_the_guest(need):
    there = cluster(HAS, HAS, **{need: NEEDS[need]})
    assert placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2") == ()
    assert placement.n_plus_one(there).plan("n1").holds
    assert placement.describe_unchecked(there) == ""


@pytest.mark.parametrize(
    ("need", "lacking", "said"),
    [
        ("networks", "br0", "n2: it has no network br1"),
        ("devices", "", "n2: it has no device 0000:03:00.0"),
        ("storage", "/srv/guest,/srv/guests2", "n2: it has no storage /srv/guests/web1.qcow2"),
        ("features", "Haswell", "n2: its processors lack Skylake-Server"),
        ("huge_pages", "2048:512,1048576:1024", "n2: short of 512 MiB in huge pages of 2048 KiB for web1"),
    ],
)
def test_a_node_that_says_it_has_none_is_no_place_for_it(need, lacking, said):
    there = cluster(HAS, {**HAS, node_attributes.ATTRIBUTES[CODES[need]]: lacking}, **{need: NEEDS[need]})
    (reason,) = placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2")
    assert (reason.code, reason.said) == (CODES[need], said)
    found = placement.n_plus_one(there)
    assert (found.holds, found.plan("n1").stranded[0].guest) == (False, "web1")
    assert "web1" in next(point.said for point in protection.judge_protection(there).points if point.name == "room")


@pytest.mark.parametrize("need", ["networks", "devices", "storage", "features"])
def test_a_node_that_says_nothing_of_what_another_one_says_is_no_place_either(need):
    there = cluster(HAS, {}, **{need: NEEDS[need]})
    (reason,) = placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2")
    assert "not known whether it has the" in reason.said


@pytest.mark.parametrize("need", NEEDS)
def test_what_no_node_says_is_told_and_supposed_neither_way(need):
    there = cluster({}, {}, **{need: NEEDS[need]})
    assert placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2") == ()
    said = placement.describe_unchecked(there)
    assert said.startswith("not checked whether each node has the guests' ")
    assert "(web1 needs " in said
    assert said.endswith(f"; set {node_attributes.SETTINGS[CODES[need]]} in cluster.yaml)")
    (room,) = (point for point in protection.judge_protection(there).points if point.name == "room")
    # The nodes report all else by themselves.
    assert ("cluster.yaml" in room.said) == (need == "huge_pages")


def test_a_guest_that_needs_nothing_by_name_leaves_nothing_out():
    assert placement.describe_unchecked(cluster({}, {})) == ""


def test_guests_whose_definitions_nobody_read_are_told_where_nodes_say_what_they_have():
    there = cluster(HAS, HAS)
    unread = there.replace(resources=tuple(each.replace(needs=None) for each in there.resources))
    assert placement.describe_unchecked(unread) == (
        "no definition was read of web1, so the devices and networks that it needs are not checked"
    )
    assert placement.describe_unchecked(unread.replace(nodes=(Node(name="n1"),))) == ""


def test_memory_in_huge_pages_is_no_ordinary_memory():
    """The pool is part of what guests may use; a guest beside it has the rest."""
    pool = {"huge-pages": "2048:6144"}
    there = cluster(pool, pool, huge_pages={"2048": 1024})
    room = placement.cluster_from_snapshot(there)
    assert placement.reasons_against(room, "web1", "n2") == ()
    (web1,) = there.resources
    large = web1.replace(name="web2", memory_mib=3072, needs=GuestNeeds())
    found = placement.reasons_against(
        placement.cluster_from_snapshot(there.replace(resources=(web1, large))), "web2", "n2"
    )
    assert [reason.said for reason in found] == ["n2: short of 1.2 GiB for web2"]


@pytest.mark.parametrize("text", ["", "many", "2048", "2048:", ":5", "2048:x", "\u00b2:1", f"2048:{'9' * 400}"])
def test_a_pool_that_cannot_be_read_is_none(text):
    assert node_attributes.huge_page_pools(Node(name="n1", attributes={"huge-pages": text})) == {}


@pytest.mark.parametrize(
    ("need", "kind", "has"),
    [
        ({"devices": ("0000:03:00.0",)}, node_attributes.DEVICE, "03:00.0"),
        ({"devices": ("1d6b:0104",)}, node_attributes.DEVICE, "none, 0x1D6B:0x0104"),
        ({"storage": ("/srv/guests",)}, node_attributes.STORAGE, "/srv/guests/"),
    ],
)
def test_what_a_node_has_is_compared_in_one_spelling(need, kind, has):
    there = cluster({}, {node_attributes.ATTRIBUTES[kind]: has}, **need)
    assert placement.reasons_against(placement.cluster_from_snapshot(there), "web1", "n2") == ()
