"""On real thin volumes, the cost of a disk follows its data, and what is left out was zeros."""

from __future__ import annotations

import concurrent.futures
import hashlib
import re
import threading

import pytest

from kvmha.host import Host
from kvmha.lab.guest_service import RECORD, record
from kvmha.policy.values.units import KIB, MIB
from tests.lab.drbd import pool_pair, thin_pair
from tests.lab.drbd.pair import GUEST, Pair
from tests.lab.drbd.test_pools import HALT, remove_with_disks
from tests.lab.drbd.test_story import boot_of, move
from tests.lab.drbd.writer import say

pytestmark = pytest.mark.covers("kvmha/actions/pools/", "kvmha/features/backup/", "kvmha/storage/")

CHUNK = 64 * KIB
CHUNKS = 2039
"""A prime number, and nearly all of the guest's disk."""

KEPT = 40
"""The records that the guest has at a time; it discards older ones."""

PAUSE_S = 0.2
"""Between two steps, so that the backup gets some of the node's one processor."""

LIST_SECTORS = """\
import sys
with open(sys.argv[1], "rb") as file:
    for number, sector in enumerate(iter(lambda: file.read(512), b"")):
        if sector != bytes(512):
            print(number, sector.decode())
"""


def locate(step):
    """Return the sector that the guest writes in a step: the first one of a chunk."""
    return step * 811 % CHUNKS * CHUNK // RECORD


class Churn:
    """Has the guest write to chunks that have no block, and discard others."""

    def __init__(self, pair):
        self.pair = pair
        self.steps = 0

    def step(self):
        sector = locate(self.steps)
        assert say(self.pair, "write", str(sector), f"step{self.steps}") == f"wrote {sector}"
        if self.steps >= KEPT:
            old = locate(self.steps - KEPT)
            assert say(self.pair, "discard", str(old), str(CHUNK // RECORD)) == f"discarded {old}"
        self.steps += 1

    def begin(self):
        """Leave only the last records on the disk: QEMU 7.2 drops the guest's discards while a backup job runs."""
        assert say(self.pair, "discard", "0", str(CHUNKS * CHUNK // RECORD)) == "discarded 0"
        for _ in range(KEPT):
            self.step()

    def during(self, work):
        """Return what a function returns, and the steps that were made while it ran."""
        is_over = threading.Event()

        def repeat():
            while not is_over.wait(PAUSE_S):
                self.step()

        first = self.steps
        with concurrent.futures.ThreadPoolExecutor() as pool:
            steps = pool.submit(repeat)
            try:
                result = work()
            finally:
                is_over.set()
            steps.result()
        return result, range(first, self.steps)


def assert_is_one_moment(pair, path, steps):
    """Assert that an image is the guest's disk as it was in one of these steps, before or after its discard."""
    lines = pair.run(pair.nodes[0], "python3", "-c", LIST_SECTORS, path, timeout=300).out.splitlines()
    found = {int(number): text.encode() for number, _, text in (line.partition(" ") for line in lines)}
    last = max(int(re.search(rb"step(\d+)", text)[1]) for text in found.values())
    assert last in steps
    assert steps.start < last < steps.stop - 2, "the guest did not write both before and after that moment"
    kept = (range(last - KEPT + is_discarded, last + 1) for is_discarded in (0, 1))
    assert found in [{locate(step): record(locate(step), f"step{step}") for step in each} for each in kept]


def count_read(pair, node, minor):
    return int(pair.run(node, "cat", f"/sys/block/drbd{minor}/stat").out.split()[2]) * 512


@pytest.mark.slow(rare="the simulation has the same moments, one at a time")
def test_a_backup_is_the_disk_at_one_moment_while_the_guest_writes_and_discards(uml_lab):
    with thin_pair.on_thin_volumes(Pair(uml_lab, Host()), snapshots="") as pair:
        pair.wait("the guest answers", lambda: boot_of(pair))
        churn = Churn(pair)
        for is_migrated in (False, True):
            if is_migrated:
                move(pair, *pair.sides())
                pair.wait("the pair is well", pair.is_well)
            churn.begin()
            (pieces, node), steps = churn.during(lambda: thin_pair.back_up(pair))
            print(f"{len(steps)} steps, and {pieces * 4} to {pieces * 4 + 4} MiB read by {node}")
            assert_is_one_moment(pair, thin_pair.restore_backup(pair), steps)
            # Each piece has data, so without the thin pool's answer all 32 would be read.
            assert pieces < 16

        thin_pair.back_up(pair)
        home, other = pair.sides()
        expected = thin_pair.sha256(pair, home)
        for _ in range(KEPT // 2):
            churn.step()
        thin_pair.kvmha(pair, home, "guest", "stop", GUEST)
        thin_pair.kvmha(pair, home, "backup", "restore", GUEST, "--confirm", GUEST)
        assert thin_pair.sha256(pair, home) == thin_pair.sha256(pair, other) == expected


DISK_MIB = 256

DATA = hashlib.shake_128(b"thin").digest(MIB)

IMAGE = HALT.ljust(100 * MIB, b"\0") + DATA

WRITE_IMAGE = f"""\
import hashlib
with open("/var/tmp/thin.raw", "wb") as file:
    file.write({HALT!r})
    file.seek({100 * MIB})
    file.write(hashlib.shake_128(b"thin").digest({MIB}))
"""


@pytest.mark.slow(rare="the answers change only with the versions of DRBD, LVM and QEMU")
def test_a_replica_that_is_made_later_and_a_move_cost_only_the_data(uml_lab):
    digest = hashlib.sha256(IMAGE.ljust(DISK_MIB * MIB, b"\0")).hexdigest()
    fields = ("memory=32M", "vcpu=1", f"disk={DISK_MIB}M", "network=none", "image=/var/tmp/thin.raw", "--stopped")
    with pool_pair.with_pools(Pair(uml_lab, Host())) as pair:
        here, away = pair.nodes
        pair.run(here, "python3", "-c", WRITE_IMAGE)
        pool_pair.kvmha(pair, here, "drain", away)
        pool_pair.kvmha(pair, here, "guest", "create", "thin", *fields, "--override")
        pool_pair.kvmha(pair, here, "undrain", away)
        pair.wait("the timer has made the replica", lambda: pair.is_in_step("thin-vda"))
        minor = pool_pair.list_disks(pair)["thin-vda"].minor
        kernel = pair.run(away, "journalctl", "--dmesg", "--boot", "--no-pager").out
        (compared,) = re.findall(rf"drbd{minor}\b.* Began resync as SyncTarget \(will sync (\d+) KB", kernel)
        print(f"{compared} KiB of {DISK_MIB} MiB were compared")
        assert int(compared) * KIB < DISK_MIB * MIB / 100
        assert pool_pair.sums(pair, "thin-vda", DISK_MIB) == digest

        pair.settled()
        before = sum(count_read(pair, node, minor) for node in pair.nodes)
        pool_pair.kvmha(pair, away, "disk", "move", "thin", "vda", "other")
        read = sum(count_read(pair, node, minor) for node in pair.nodes) - before
        print(f"the move has read {read / MIB:.1f} MiB")
        assert read < DISK_MIB * MIB / 10
        (moved,) = (name for name, disk in pool_pair.list_disks(pair).items() if disk.pool == "other")
        assert pool_pair.sums(pair, moved, DISK_MIB) == digest
        remove_with_disks(pair, "thin")
