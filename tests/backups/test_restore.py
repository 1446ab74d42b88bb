"""A restore writes the right backup onto the right disk, or nothing."""

from __future__ import annotations

import os
import re
import time
from pathlib import Path

import pytest

from kvmha.actions.backup_store import stored_pieces
from tests.backups.guest import DAY, MIB, UUID
from tests.conftest import CHECKOUT
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import loop_device

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)

IN_PLACE = "restore web1 --confirm web1"


def test_another_disk_or_guest_is_overwritten_only_when_told(guest):
    guest.define(vda=guest.image("a.qcow2", 1, 8, 2), vdb=guest.image("b.qcow2", 2, 8, 2))
    guest.back_up()
    backed_up = guest.digests()
    guest.define(vda="b.qcow2", vdb="a.qcow2")
    before = guest.digests()
    output = guest.kvmha(IN_PLACE, code=2)
    assert f"vda was {FOLDER}/a.qcow2 in the backup, and is {FOLDER}/b.qcow2 now; {FOLDER}/a.qcow2 is now vdb" in output
    assert guest.digests() == before
    guest.uuid = UUID.replace("1", "2")
    guest.define(vda="a.qcow2", vdb="b.qcow2")
    guest.io("vda", "write -P 3 5M 64k")
    assert f"is of another guest of that name: UUID {UUID}" in guest.kvmha(IN_PLACE, code=2)
    assert guest.digests() != backed_up
    guest.kvmha(f"{IN_PLACE} --override --verify")
    assert guest.digests() == backed_up


@pytest.mark.slow(rare="an external snapshot by virsh between a backup and its restore")
def test_a_disk_is_the_same_after_a_snapshot_and_is_tracked_after_its_restore(guest):
    guest.start(vda=guest.image("a.qcow2"))
    guest.back_up()
    backed_up = guest.digests()
    guest.virsh(f"snapshot-create-as web1 --disk-only --no-metadata --diskspec vda,file={FOLDER}/top.qcow2")
    guest.io("vda", "write -P 2 5M 64k", "write -P 2 60M 64k")
    first = guest.backups()[0]["id"]
    guest.back_up()
    # The removal of its last bitmap has changed the image below.
    guest.back_up()
    guest.stop()
    guest.kvmha(f"{IN_PLACE} --id {first}")
    assert guest.digests() == backed_up
    guest.start()
    assert guest.check() < 20


def test_a_restore_does_not_believe_this_nodes_cache(guest):
    """Two devices on one file are two nodes at one LUN."""
    with loop_device(guest.folder) as here, open(here, "rb") as reader:
        guest.sh(f"losetup --direct-io=on {here} || true")
        guest.define(vda=here)
        guest.io("vda", "write -P 1 0 8M")
        guest.back_up()
        reader.read()
        with (guest.folder / "lun.img").open("r+b") as other_node:
            other_node.write(b"\2" * 8 * MIB)
            os.fsync(other_node.fileno())
        assert os.pread(reader.fileno(), 1, 0) == b"\1"
        guest.kvmha(IN_PLACE)
    assert (guest.folder / "lun.img").read_bytes() == b"\1" * 8 * MIB


def test_a_disk_comes_back_in_batches(guest, monkeypatch):
    guest.define(vda=guest.image("a.raw"))
    guest.io("vda", "write -P 2 5M 9M", "write -P 3 61M 1M")
    guest.back_up()
    backed_up = guest.digests()
    monkeypatch.setitem(stored_pieces.LARGEST, stored_pieces.ON_DISK, 16 * MIB)
    guest.io("vda", "write -P 4 0 64M")
    guest.kvmha(IN_PLACE)
    assert guest.digests() == guest.restored() == backed_up
    assert (guest.folder / "restored/domain.xml").exists()


@pytest.mark.slow(rare="a clock that was a year ahead")
def test_a_backup_from_the_future_is_named_and_is_never_the_newest(guest):
    guest.start(vda=guest.image("a.qcow2"))
    guest.ahead_s += 365 * DAY
    guest.back_up()
    guest.ahead_s -= 365 * DAY
    (ahead,) = guest.backups()
    then = guest.digests()
    assert f"its newest backup {ahead['id']} is dated in the future" in guest.kvmha(
        f"restore web1 --as {FOLDER}/x", code=2
    )
    for mib in (5, 9):
        guest.io("vda", f"write -P 2 {mib}M 64k")
        read = guest.check()
    assert read < 20
    output = guest.kvmha("status")
    assert ("web1: backed up just now" in output, f"backup {ahead['id']} is ignored" in output) == (True, True)
    assert guest.restored(f"--id {ahead['id']}") == then
    guest.ahead_s += 366 * DAY
    assert guest.restored() == guest.digests(), "also once its date has come"


@pytest.mark.slow(rare="the hour that a year has twice")
def test_a_time_in_the_night_of_the_clock_change(guest, monkeypatch):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    try:
        guest.define(vda=guest.image("a.raw", 1, 4, 1))
        digests = []
        for hour in range(3):
            # 01:00:05 CEST, 02:00:05 CEST and 02:00:05 CET of 2026-10-25.
            guest.io("vda", f"write -P {hour} 0 4k")
            guest.ahead_s = 1_792_882_805 + hour * 3600 - time.time()
            guest.back_up()
            digests.append(guest.digests())
        for at, hour in (("01:59", 0), ("02:30+02:00", 1), ("00:30Z", 1), ("02:30+01:00", 2), ("03:00", 2)):
            assert guest.restored(f"--at '2026-10-25 {at}'") == digests[hour], at
        output = guest.kvmha(f"restore web1 --as {FOLDER}/x --at '2026-10-25 02:30'", code=2)
        assert "the clocks change at that time" in output
    finally:
        monkeypatch.undo()
        time.tzset()


def run_recipe(guest, backup):
    """Type what the manual has under "Restore without kvmha"; return the exit code."""
    page = (CHECKOUT / "docs/backup.md").read_text().partition("## Restore without kvmha")[2].partition("\n## ")[0]
    script = "\n".join(re.findall(r"^    (.*)$", page, re.MULTILINE)[2:])
    script = re.sub(
        r"id=\w+ size=\d+ data=\d+",
        "id={id} size={disks[vda]} data={size}",
        script.replace("{", "{{").replace("}", "}}"),
    )
    script = script.format(**backup, size=backup["data"].get("vda", backup["disks"]["vda"]))
    env = {"RESTIC_REPOSITORY": f"{FOLDER}/repository", "RESTIC_PASSWORD_FILE": f"{FOLDER}/password"}
    # Each shell of a person has it, and restic 0.19 fails without a place for its cache.
    env["HOME"] = str(FOLDER)
    guest.sh("rm -rf web1")
    return guest.node.run("bash", "-ec", f"cd {FOLDER}\n{script}", env=env, timeout=120, ok=None).rc


def test_the_manuals_restore_without_kvmha_gives_a_sparse_image_and_checks_its_size(guest):
    guest.define(vda=guest.image("a.qcow2", 1, 2049, 5))
    guest.io("vda", "write -P 2 1030M 64k", "write -P 3 2048M 1M")
    guest.back_up()
    (backup,) = guest.backups()
    assert run_recipe(guest, backup) == 0
    guest.sh("qemu-img compare -F raw a.qcow2 web1/vda.img")
    assert (guest.folder / "web1/vda.img").stat().st_size == 2049 * MIB
    assert (guest.folder / "web1/vda.img").stat().st_blocks * 512 < 16 * MIB
    assert run_recipe(guest, {**backup, "data": {"vda": backup["data"]["vda"] + 4 * MIB}}) != 0


@pytest.fixture
def old_guest(guest):
    """The guest with two backups that 064374f5 has made of it; see old_repository.py."""
    guest.sh(f"rm -r repository; tar -xSf {Path(__file__).parent / 'old_repository.tar.gz'}")
    guest.define(vda="a.qcow2", vdb="b.raw")
    return guest


def test_backups_of_the_format_before_are_restored_proven_and_gone_on_from(old_guest, monkeypatch):
    guest = old_guest
    then = old_guest.digests()
    first, second = guest.backups()
    assert guest.restored() == then != guest.restored(f"--id {first['id']}")
    assert run_recipe(guest, second) == 0
    guest.sh("qemu-img compare -F raw a.qcow2 web1/vda.img")
    monkeypatch.setattr("kvmha.actions.sandbox.copy_boot.STEADY_S", 1.0)
    assert f"booted from backup {second['id']}" in guest.kvmha("prove web1")
    guest.io("vdb", "write -P 9 0 16M")
    guest.kvmha(IN_PLACE)
    assert guest.digests() == then
    guest.start()
    guest.io("vda", "write -P 5 9M 64k")
    guest.check()
    assert guest.backups()[-1]["bytes_stored"] < MIB
    assert guest.check() < 14
    guest.stop()
    assert guest.sh("qemu-img info a.qcow2").count("name: kvmha-") == 1, "its old bitmap is gone"
    guest.kvmha("prune")
    assert guest.restored(f"--id {second['id']}") == then
