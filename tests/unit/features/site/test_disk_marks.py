"""What a disk's mark shows, and which pieces have their turn."""

from __future__ import annotations

import os
import random
from types import SimpleNamespace

import pytest

from kvmha.features.site import disk_writes
from kvmha.host import Host
from kvmha.policy.backups import disk_stamps
from kvmha.policy.backups.disk_pieces import count_pieces
from kvmha.policy.backups.disk_stamps import CYCLE_S, DOUBT, SAME, UNSEEN, WRITTEN, judge_stamp
from kvmha.policy.values.units import DAY_S
from kvmha.storage.layers import plain_disk
from kvmha.tools.domain.disks import Disk, Image

DEVICE = Disk(image=Image(kind="block", path="/dev/null", image_format="raw"))


@pytest.mark.parametrize(
    ("change", "verdict"),
    [
        (lambda path: path.read_bytes(), SAME),
        (lambda path: path.write_bytes(b"y"), WRITTEN),
        (lambda path: (path.write_bytes(b"y"), os.utime(path, (1, 1))), DOUBT),
        (lambda path: path.unlink(), DOUBT),
    ],
    ids=["read", "written", "written with its old time", "removed"],
)
def test_a_file(tmp_path, change, verdict):
    host = Host()
    path = tmp_path / "disk"
    path.write_bytes(b"x")
    os.utime(path, (1, 1))
    disk = plain_disk(host, str(path))
    disk = disk.replace(image=disk.image.replace(image_format="raw"))
    before = disk_writes.read_stamp(host, disk)
    # The kernel's clock for files ticks each few milliseconds.
    host.sleep(0.02)
    change(path)
    assert judge_stamp(before, disk_writes.read_stamp(host, disk)) == verdict


@pytest.mark.parametrize("is_drbd", [False, True])
def test_a_device_shows_writes_and_never_proves_that_there_were_none(mocker, is_drbd):
    replicas = {"/dev/null": SimpleNamespace(resource="r0")} if is_drbd else {}
    mocker.patch.object(disk_writes.held_disks, "find_replicas", return_value=replicas)

    def mark(*, boot="a", sequence="7", reads=1, writes=8):
        own = 0 if is_drbd else writes
        files = {"boot_id": boot, "diskseq": sequence, "stat": f"{reads} 0 {reads} 0 1 0 {own} 0 0 0 0 0 0 0 0 0 0"}
        volume = SimpleNamespace(resource="r0", counters={"written": writes, "read": reads})
        mocker.patch.object(disk_writes.statistics, "query", return_value=([volume], []))
        host = SimpleNamespace(device_number=lambda _path: (8, 0), read=lambda path: files[os.path.basename(path)])
        return disk_writes.read_stamp(host, DEVICE)

    later = (mark(reads=9), mark(writes=16), mark(boot="b"), mark(sequence="8"))
    assert [judge_stamp(mark(), each) for each in later] == [UNSEEN, WRITTEN, DOUBT, DOUBT]


def test_another_node_tells_the_mark_that_it_would_read_itself_while_drbd_is_connected(mocker):
    files = {"boot_id": "a\n", "diskseq": "7\n"}
    mocker.patch.object(
        disk_writes.held_disks, "find_replicas", return_value={"/dev/null": SimpleNamespace(resource="r0")}
    )

    def node(files, written, peer_disk="UpToDate"):
        answers = {
            "events2": f"exists device name:r0 volume:0 disk:UpToDate written:{written}\n"
            f"exists peer-device name:r0 volume:0 peer-disk:{peer_disk}\n"
        }
        return SimpleNamespace(
            device_number=lambda _path: (147, 0),
            exists=lambda _path: True,
            read=lambda path: files[os.path.basename(path)],
            run=lambda *words, timeout: SimpleNamespace(out={**files, **answers}[os.path.basename(words[1])]),
        )

    before = disk_writes.read_stamp(node(files, 8), DEVICE)
    here = node({"boot_id": "b\n", "diskseq": "3\n"}, 0)
    peers = (node(files, 8), node(files, 12), node({**files, "boot_id": "c\n"}, 8), node(files, 8, "DUnknown"))
    verdicts = [judge_stamp(before, disk_writes.read_peer_stamp(here, peer, DEVICE)) for peer in peers]
    assert verdicts == [UNSEEN, WRITTEN, DOUBT, DOUBT]


@pytest.mark.parametrize(("stored", "samples"), [((), {0}), ((5,), {0, 5}), (range(100, 200), {0, 124, 149, 174, 199})])
def test_samples_are_the_first_piece_and_some_with_data(stored, samples):
    assert disk_stamps.choose_samples(stored) == samples


@pytest.mark.parametrize("size", [16 << 20, 4 << 30])
def test_the_age_is_true_of_every_piece_whatever_days_are_left_out(size):
    chance = random.Random(size)
    now = 1.8e9
    compared_at = now
    seen = dict.fromkeys(range(count_pieces(size)), now)
    for _ in range(120):
        last_at = now
        now = now + DAY_S * chance.choice((1, 1, 1, 1, 1.01, 1.5, 9, 40))
        pieces = disk_stamps.choose_pieces(size, last_at, now)
        assert 0 < len(pieces) <= len(seen) * (now - last_at) / CYCLE_S + 5
        seen.update(dict.fromkeys(pieces, now))
        compared_at = disk_stamps.advance_compared(compared_at, last_at, now)
        assert now - CYCLE_S <= compared_at <= min(seen.values())
