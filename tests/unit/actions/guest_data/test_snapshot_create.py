"""A snapshot is complete only on nodes whose replica had every write while it was made."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.guest_data import snapshot_volumes
from kvmha.actions.guest_data.snapshot_create import SnapshotMaker
from kvmha.actions.guest_data.thin_replicas import ReplicatedDisk
from kvmha.host import CommandError
from kvmha.tools.block import lvm
from tests.fakes import FakeHost
from tests.unit.resources.drbd.conftest import FakeDrbd

DISK = ReplicatedDisk(target="vda", resource="r0", volume=0, minor=0, size=1 << 20)
STAT = "/sys/block/drbd0/stat"


class ThinNode(FakeDrbd):
    """A node with DRBD on a thin volume."""

    def __init__(self, role, peer_role):
        super().__init__(FakeHost())
        self.host.run = self.run
        self.host.files["/proc/drbd"] = b""
        self.role = role
        self.peer_role = peer_role
        self.tags = {"vg/r0": []}
        self.used = "10"
        self.meanwhile = lambda: None
        self.count(writes=7)

    def count(self, writes, in_flight=0):
        self.host.files[STAT] = f"1 0 8 0 {writes} 0 {writes} 0 {in_flight} 0 0 0 0 0 0 0 0".encode()

    def _drbdadm(self, argv):
        return "/dev/vg/r0\n" if "sh-ll-dev" in argv else super()._drbdadm(argv)

    def _stat(self, argv):
        return "0 0\n"

    def _lvs(self, argv):
        row = {**dict.fromkeys(lvm.COLUMNS.split(","), "0"), "vg_name": "vg", "pool_lv": "pool", "segtype": "thin"}
        rows = [{**row, "lv_name": "pool", "segtype": "thin-pool", "metadata_percent": self.used}]
        for minor, (name, tags) in enumerate(self.tags.items()):
            rows.append({**row, "lv_name": name[3:], "lv_tags": ",".join(tags), "lv_kernel_minor": minor})
        return json.dumps({"report": [{"lv": rows}]})

    def _setsid(self, argv):
        assert "lvcreate" in argv
        self.tags[argv[-2]] = []
        self._lvchange(argv[:-1])
        return self.meanwhile()

    def _lvchange(self, argv):
        self.tags[argv[-1]] += [word.removeprefix("--addtag=") for word in argv if word.startswith("--addtag=")]

    def _lvremove(self, argv):
        del self.tags[argv[-1]]


@pytest.fixture
def nodes():
    return ThinNode("Primary", "Secondary"), ThinNode("Secondary", "Primary")


def create(nodes):
    maker = SnapshotMaker(nodes[0].host, {"n1": nodes[0].host, "n2": nodes[1].host}, [DISK])
    return maker.create("web1", "manual", None), maker.problems


def stored(node):
    return [each.snapshot for each in snapshot_volumes.find_snapshots(node.host).values()]


def test_both_nodes_have_it(nodes):
    new, problems = create(nodes)
    assert (stored(nodes[0]), stored(nodes[1]), new.is_identical, problems) == (
        [new.snapshot],
        [new.snapshot],
        True,
        [],
    )


@pytest.mark.parametrize("counts", [(8, 0), (7, 1)])
def test_after_a_write_in_between_the_two_may_differ(nodes, counts):
    nodes[1].meanwhile = lambda: nodes[0].count(*counts)
    assert not create(nodes)[0].is_identical


@pytest.mark.parametrize(
    ("field", "value", "reason"),
    [
        ("disk", "Inconsistent", "not up to date"),
        ("replication", "Behind", "not connected"),
        ("shown", "net {\n protocol \tA;\n}", "protocol C"),
        ("used", "81.5", "82 % full"),
        ("meanwhile", lambda: (5, "no space"), "no space"),
    ],
)
def test_a_node_is_left_out(nodes, field, value, reason):
    setattr(nodes[1], field, value)
    new, (problem,) = create(nodes)
    assert (new.nodes, stored(nodes[1])) == (("n1",), [])
    assert reason in problem


def test_a_resynchronisation_that_is_over_again_is_noticed(nodes):
    nodes[1].meanwhile = lambda: setattr(nodes[1], "generation", nodes[1].generation.replace("66", "77"))
    assert create(nodes)[1] == ["n2: DRBD lost its connection meanwhile (try again)"]
    assert stored(nodes[1]) == []


def test_without_any_node_it_fails(nodes):
    for node in nodes:
        node.used = "95"
    with pytest.raises(CommandError, match="web1: no snapshot made: n1: thin pool vg/pool is 95 % full"):
        create(nodes)
