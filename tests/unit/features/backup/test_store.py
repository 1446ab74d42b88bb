"""Backups in a real repository, through a real file system of pieces."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import time

import pytest

from kvmha.actions.backup_store.catalog import Catalog, find_backups
from kvmha.actions.backup_store.disk_pieces import PROGRAM
from kvmha.actions.backup_store.stored_disks import choose_backup, restore_disk
from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.features.backup import removal
from kvmha.features.backup.maintenance import copy_backups
from kvmha.host import CommandError
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.tools.restic import RepositoryLockedError, RepositoryMissingError, ResticError
from tests.backup_workplace import MIB, PIECE, leftovers

pytestmark = pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/tools/restic/")

FILES = len(b"<domain/>")


def restored(workplace, backup, name="restored"):
    """Return the digest of the disk in a backup, written over whatever is in that file."""
    path = workplace.folder / name
    if not path.exists():
        with path.open("wb") as file:
            file.truncate(workplace.size)
    restore_disk(workplace.host, workplace.restic, backup, "vda", str(path))
    return workplace.digest(path)


def test_only_what_changed_is_read_and_each_backup_is_whole(workplace):
    workplace.write(0, os.urandom(7 * MIB))
    first, cost = workplace.back_up()
    before = workplace.digest()
    # The rest of the disk is a hole, which nobody has to read.
    assert cost.bytes_read // PIECE == 2
    assert (first.guest, first.uuid, first.disks) == ("web1", "5a1c", {"vda": workplace.size})
    second, cost = workplace.back_up(first, changed=())
    assert cost.bytes_read == PIECE + FILES, "one piece is checked"
    third, cost = workplace.back_up(second, changed=[workplace.write(9 * MIB, b"new")])
    assert cost.bytes_read // PIECE == 2
    assert restored(workplace, third) == workplace.digest() != before
    assert restored(workplace, first) == before
    assert os.stat(workplace.folder / "restored").st_blocks * 512 < workplace.size
    assert read_files(workplace.restic, first) == {"domain.xml": b"<domain/>"}


def test_a_read_error_leaves_no_backup(workplace):
    first, _ = workplace.back_up()
    workplace.write(14 * MIB, b"data")
    os.truncate(workplace.disk, 15 * MIB)
    with pytest.raises(CommandError, match="the data end at byte 15728640"):
        workplace.back_up(first)
    assert workplace.backups() == [first.id]


def remove_old(workplace):
    """Keep one backup, and return the ids of the removed ones."""
    settings = BackupSettings(repository="", password_file="", keep={"yearly": 1}, keep_within_s=0)
    catalog = Catalog(workplace.host, workplace.restic)
    old = removal.choose_all_old(workplace.host, catalog, settings, ["web1"], {})
    removal.remove_old(workplace.restic, catalog, old)
    return [backup.id for backup in old]


def test_a_snapshot_that_was_not_confirmed_displaces_no_backup(workplace):
    first, _ = workplace.back_up()

    def refuse():
        raise CommandError(("web1:",), "the guest starts")

    with pytest.raises(CommandError, match="the guest starts"):
        workplace.back_up(confirm=refuse)
    catalog = Catalog(workplace.host, workplace.restic)
    whole, torn = catalog.backups
    assert choose_backup(catalog, "web1") == whole == first
    assert remove_old(workplace) == []
    second, _ = workplace.back_up(torn, changed=())
    assert remove_old(workplace) == [first.id, torn.id]
    assert [snapshot.id for snapshot in workplace.restic.snapshots()] in (
        [second.id, *second.marks],
        [*second.marks, second.id],
    )


def test_a_half_backup_of_the_first_format_displaces_no_backup(workplace):
    piece = workplace.folder / "old/vda/000000/00"
    piece.parent.mkdir(parents=True)
    for size in (PIECE, PIECE, 5):
        piece.write_bytes(b"x" * size)
        tags = ("kvmha-1", f"disk=vda={PIECE}")
        workplace.restic.back_up(str(workplace.folder / "old"), host="web1", at=time.time(), tags=tags)
    catalog = Catalog(workplace.host, workplace.restic)
    first, second, _half = catalog.backups
    assert choose_backup(catalog, "web1") == second
    assert remove_old(workplace) == [first.id]


def children(program):
    """Return the ids of our child processes that run a program."""
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open(f"/proc/{pid}/stat") as file:
                parent = int(file.read().rpartition(")")[2].split()[1])
            with open(f"/proc/{pid}/cmdline") as file:
                is_it = program in file.read().split("\0")
        except OSError:
            continue
        if parent == os.getpid() and is_it:
            found.append(int(pid))
    return found


def test_a_file_system_that_dies_leaves_no_backup(workplace):
    workplace.write(0, os.urandom(workplace.size))

    def kill():
        for pid in children(PROGRAM):
            os.kill(pid, signal.SIGKILL)

    # It may die before restic has entered its mounts.
    with pytest.raises(CommandError, match=r"file system of the backup's data has stopped|nsenter: cannot open"):
        workplace.back_up(watch=kill)
    assert workplace.backups() == []


def test_whoever_watches_can_end_a_backup_at_once(workplace):
    workplace.write(0, os.urandom(workplace.size))

    def watch():
        if children("restic"):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        workplace.back_up(watch=watch)
    assert children("restic") == []
    assert workplace.backups() == []


RUN = """
import json, sys
from tests.backup_workplace import Workplace
values = json.load(sys.stdin)
workplace = Workplace.__new__(Workplace)
from pathlib import Path
from kvmha.host import Host
workplace.host, workplace.folder, workplace.size = Host(), Path(values["folder"]), values["size"]
workplace.disk = workplace.folder / "disk"
workplace.restic = workplace.repository("repository")
workplace.back_up(watch=lambda: print("backing up", flush=True))
"""


def test_a_run_that_is_killed_leaves_nothing_behind(workplace):
    workplace.write(0, os.urandom(workplace.size))
    first, _ = workplace.back_up()
    with subprocess.Popen([sys.executable, "-c", RUN], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:
        json.dump({"folder": str(workplace.folder), "size": workplace.size}, run.stdin)
        run.stdin.close()
        assert run.stdout.readline() == "backing up\n"
        run.kill()
    deadline = time.monotonic() + 20
    while leftovers(workplace.folder) and time.monotonic() < deadline:
        time.sleep(0.1)
    assert leftovers(workplace.folder) == []
    assert workplace.backups() == [first.id]
    second, _ = workplace.back_up(first)
    assert workplace.backups() == [first.id, second.id]
    # It needs the repository for itself, and the dead run has left a lock.
    workplace.restic.prune()


def test_a_wrong_password_and_a_missing_repository_are_told(workplace):
    (workplace.folder / "other").write_text("other\n")
    with pytest.raises(ResticError, match="wrong password"):
        find_backups(workplace.repository("repository", password="other"))
    with pytest.raises(RepositoryMissingError, match="no repository in this place"):
        find_backups(workplace.repository("elsewhere"))


def test_a_lock_of_a_living_run_is_respected(workplace):
    backup, _ = workplace.back_up()
    environment = {**os.environ, "RESTIC_PASSWORD_FILE": str(workplace.folder / "password")}
    argv = ["restic", "--repo", workplace.restic.repository, "--no-cache", "backup", "--stdin"]
    locks = workplace.folder / "repository/locks"
    with subprocess.Popen(argv, env=environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as other:
        while not list(locks.iterdir()):
            time.sleep(0.05)
        with pytest.raises(RepositoryLockedError, match=f"already locked.* by PID {other.pid}"):
            workplace.restic.prune()
        assert len(list(locks.iterdir())) == 1
        # Backups and restores go on beside it.
        second, _ = workplace.back_up(backup, changed=())
        assert workplace.backups() == [backup.id, second.id]
        other.kill()
    # Now it is dead, and its lock does not count.
    assert remove_old(workplace) == [backup.id]
    assert restored(workplace, second) == workplace.digest()


def test_nothing_is_read_while_a_living_run_cleans_up(workplace):
    workplace.write(0, os.urandom(MIB))
    backup, _ = workplace.back_up()
    environment = {**os.environ, "RESTIC_PASSWORD_FILE": str(workplace.folder / "password")}
    argv = ["restic", "--repo", workplace.restic.repository, "--no-cache", "prune"]
    locks = workplace.folder / "repository/locks"
    mount = workplace.folder / "mount"
    mount.mkdir()
    with subprocess.Popen(argv, env=environment, stdout=subprocess.DEVNULL) as other:
        # A lock is written under another name first.
        while not [lock for lock in locks.iterdir() if "-" not in lock.name]:
            time.sleep(0.01)
        other.send_signal(signal.SIGSTOP)
        try:
            with pytest.raises(RepositoryLockedError, match=f"locked exclusively by PID {other.pid}"):
                restored(workplace, backup)
            with pytest.raises(RepositoryLockedError), workplace.restic.mounted(str(mount), host="web1"):
                pass
        finally:
            other.kill()
    assert restored(workplace, backup) == workplace.digest()


def test_a_repository_that_is_full_or_read_only_can_be_restored_from(workplace):
    workplace.write(0, os.urandom(5 * MIB))
    place = workplace.folder / "small"
    place.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", place], check=True)
    try:
        workplace.restic = workplace.make_repository("small/repository")
        first, _ = workplace.back_up()
        before = workplace.digest()
        workplace.write(0, os.urandom(workplace.size))
        with pytest.raises(ResticError, match="no space left on device"):
            workplace.back_up(first)
        (place / "more").write_bytes(b"")
        subprocess.run(["sh", "-c", f"cat /dev/zero >{place}/more 2>/dev/null"], check=False)
        assert workplace.backups() == [first.id]
        assert restored(workplace, first) == before
        (place / "more").unlink()
        subprocess.run(["mount", "-o", "remount,ro", place], check=True)
        with pytest.raises(ResticError, match="read-only file system"):
            workplace.back_up(first)
        assert restored(workplace, first, "again") == before
    finally:
        subprocess.run(["umount", place], check=True)


def test_a_copy_elsewhere_has_all_when_the_first_is_gone(workplace):
    workplace.write(0, os.urandom(5 * MIB))
    workplace.back_up()
    offsite = workplace.repository("offsite")
    offsite.create(like=workplace.restic)
    copy_backups(workplace.restic, offsite)
    os.rename(workplace.folder / "repository", workplace.folder / "gone")
    workplace.restic = offsite
    assert restored(workplace, choose_backup(Catalog(workplace.host, offsite), "web1")) == workplace.digest()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_whatever_was_written_the_restored_disk_is_the_view(workplace, seed):
    """Writes, backups, lost knowledge of changes, failed and killed backups in any order."""
    chance = random.Random(seed)
    base = None
    changed = []
    digests = {}
    ended = set()
    for _ in range(12):
        for _ in range(chance.randrange(4)):
            length = chance.choice((1, 4096, 70_000, 3 * MIB))
            offset = chance.randrange(workplace.size - length)
            data = bytes(length) if chance.random() < 0.2 else chance.randbytes(length)
            changed.append(workplace.write(offset, data))
        event = chance.random()
        if event < 0.15:
            # A crash or a move: nobody knows any more what was written.
            base = None
            continue
        calls = chance.randrange(1, 12) if event < 0.4 else 1_000_000
        try:
            base, _ = workplace.back_up(base, changed if base else None, watch=interrupt_after(calls))
        except KeyboardInterrupt:
            # restic may just have been done: that backup is whole, and stays.
            ended.add(workplace.digest())
            continue
        changed = []
        digests[base.id] = workplace.digest()
    backups = find_backups(workplace.restic, "web1")
    assert {backup.id for backup in backups} >= digests.keys()
    for backup in backups:
        assert restored(workplace, backup) in ({digests[backup.id]} if backup.id in digests else ended)
    workplace.restic.verify()


def interrupt_after(calls):
    """Return a function that raises KeyboardInterrupt once it was called that many times."""
    left = iter(range(calls))

    def watch():
        if next(left, None) is None:
            raise KeyboardInterrupt

    return watch
