"""A disk of 2 TiB on real DRBD: the replica that 0.4.0 has left empty is found and filled, and a new one is whole."""

from __future__ import annotations

import json

import pytest

from kvmha.lab import kvmha_package
from kvmha.policy.values.units import GIB, KIB, TIB
from tests.lab.drbd.pool_pair import kvmha, list_disks
from tests.lab.drbd.recorder import DISKS, RECORDER, fail_over, find_qemus, wait_for_records
from tests.lab.drbd.test_upgraded_pair import earlier  # noqa: F401 (a fixture)
from tests.lab.earlier_release import install

pytestmark = pytest.mark.covers("kvmha/actions/pools/", "kvmha/actions/replication/")

RELEASE = "57d848e8"

LARGE = "shop-vdc"
PAGE = 4 * KIB

MARKS = (500 * GIB, TIB - PAGE, TIB, 1500 * GIB, 2 * TIB - PAGE)

VERIFY = "kvmha-drbd-verify"


def write_marks(pair, node):
    for offset in MARKS:
        dd = ("dd", f"of={list_disks(pair)[LARGE].source}", f"bs={PAGE}", f"seek={offset // PAGE}", "conv=sync,fsync")
        pair.run(node, *dd, "oflag=direct", given=f"mark at {offset}")


def list_marks(pair, node, device=f"/dev/pools/{LARGE}"):
    def read(offset):
        return pair.run(node, "dd", f"if={device}", f"bs={PAGE}", f"skip={offset // PAGE}", "count=1", "iflag=direct")

    return tuple(offset for offset in MARKS if read(offset).out.rstrip("\0") == f"mark at {offset}")


def replace_replica(pair, home, other):
    """Take the large disk's volumes from a node, and have kvmha make them again."""
    kvmha(pair, home, "drain", other)
    pair.wait("its replica is down", lambda: LARGE not in pair.ask(other, "drbdsetup", "events2", "--now"))
    pair.run(other, "lvremove", "--yes", f"pools/{LARGE}", f"pools/{LARGE}.meta")
    kvmha(pair, home, "pool", "repair", other)
    kvmha(pair, home, "undrain", other)
    pair.wait("the replicas are in step", lambda: all(map(pair.is_in_step, (*DISKS, LARGE))))
    pair.wait("no constraint of a handler is left", lambda: not pair.constraints())


def find_points(pair, node):
    points = json.loads(kvmha(pair, node, "status", "--json", ok=(0, 1)).out)["points"]
    return [(point["level"], point["said"]) for point in points if point["name"] == "compared"]


@pytest.mark.parametrize("earlier", [(RELEASE, "guest")], indirect=True, ids=["0.4.0"])
@pytest.mark.slow(rare="the simulation has the same stories, and the real drbdmeta a test of its own")
def test_an_empty_replica_is_filled_after_the_upgrade_and_a_new_one_has_all_marks(earlier):  # noqa: F811
    pair = earlier
    boot = wait_for_records(pair)
    qemus = find_qemus(pair)
    (home,) = qemus
    other = next(node for node in pair.nodes if node != home)
    kvmha(pair, home, "disk", "add", RECORDER, "2T", "pool=fast", "bus=virtio")
    write_marks(pair, home)
    replace_replica(pair, home, other)
    assert (list_marks(pair, home), list_marks(pair, other)) == (MARKS, MARKS[:2])

    install(pair, home, kvmha_package.find_package(None))
    assert pair.run(home, "systemctl", "is-active", f"{VERIFY}.timer").out == "active\n"
    ((level, said),) = find_points(pair, home)
    assert (level, "may be empty beyond 1 TiB" in said) == ("reduced", True)
    refused = kvmha(pair, home, "migrate", RECORDER, other, ok=(1, 2))
    assert "not compared yet" in refused.out + refused.err

    install(pair, other, kvmha_package.find_package(None))
    # As its timer does within the hour.
    pair.run(home, "systemctl", "start", f"{VERIFY}.service", timeout=900)
    assert "has zeros in place of 12 KiB of data" in pair.run(home, "journalctl", "--identifier", "kvmha").out
    pair.wait("the replica is filled", lambda: pair.is_in_step(LARGE))
    assert (list_marks(pair, home), list_marks(pair, other)) == (MARKS, MARKS)
    kvmha(pair, other, "drbd", "verify", LARGE)
    assert [level for level, _said in find_points(pair, other)] == ["well"]
    assert (find_qemus(pair), wait_for_records(pair)) == (qemus, boot)

    replace_replica(pair, home, other)
    assert fail_over(pair) == other
    assert list_marks(pair, other, list_disks(pair)[LARGE].source) == MARKS
    assert pair.new_denials() == []
