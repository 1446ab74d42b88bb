"""The played restic, nbdkit and file system of pieces beside the real ones, through the product's own calls."""

from __future__ import annotations

import contextlib
import select
import signal

import pytest

from kvmha.actions.backup_store import catalog, stored_disks
from kvmha.actions.backup_store.disk_pieces import mounted_pieces
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.actions.backup_store.store import store_view
from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.host import Host
from kvmha.store.files import REPOSITORY_MOUNT
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Restic
from tests.backup_workplace import PASSWORD, Workplace, missing_parts
from tests.sim.contract.test_qemu_img import MIB, Images
from tests.sim.contract.two_hosts import assert_same, attempt, run_played

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

AT = 1_700_000_000.25


def open_repository(host, folder, name="repository", password="password"):
    return Restic(host, f"{folder}/{name}", f"{folder}/{password}", cache=f"{folder}/cache")


def list_snapshots(restic, **which):
    """Return the snapshots without their ids, which are by chance."""
    return sorted((each.at, each.host, each.tags) for each in restic.snapshots(**which))


def back_up_and_restore(host, folder):
    images = Images(host, folder)
    restic = open_repository(host, folder)

    def back_up(at, base=None, changed=None):
        with qemu_nbd.serve_image(host, images.access("a.qcow2")) as (uri, size):
            disk = DiskView(target="vda", size=size, source=uri, changed=changed)
            files = {"domain.xml": b"<domain/>"}
            view = GuestView(guest="web1", uuid="5a1c", disks=(disk,), files=files, base=base and base.id, at=at)
            return store_view(host, restic, view)

    images.create("a.qcow2", 14, one=1, five=5, last=13)
    first, cost = back_up(AT)
    yield "first", first.data, cost.bytes_read, restic.list_files(first.id), read_files(restic, first)
    images.write("a.qcow2", new=5, nine=9, more=6)
    second, cost = back_up(AT + 1, first, changed=((5 * MIB, 512), (9 * MIB, 512)))
    yield "second", second.data, cost.bytes_read, restic.list_files(second.id, "/"), restic.list_files("12345678")
    yield "tags", [(each.at, each.host, each.tags[:3]) for each in restic.snapshots(tags=catalog.FORMATS)]
    differences = restic.compare(second.id, first.id)
    yield "diff", sorted(restic.list_differences(first.id, second.id)), sorted(differences.old), sorted(differences.new)
    yield "dump", restic.read_file(first.id, "/domain.xml"), attempt(restic.read_file, first.id, "/none")
    images.create("to.raw", 14, old=2, gone=10)
    for backup in (first, second):
        stored_disks.restore_disk(host, restic, backup, "vda", f"{folder}/to.raw")
        yield "restored", images.read("to.raw")
    restic.restore(second.id, f"{folder}/part", only=["/vda/000000/01"])
    yield "only", [host.list_names(f"{folder}/part{below}") for below in ("", "/vda/000000")]
    yield "gone", attempt(restic.restore, "12345678", f"{folder}/part"), attempt(restic.compare, "12345678", first.id)


def keep_repositories(host, folder):
    restic = open_repository(host, folder)
    other = open_repository(host, folder, "other")
    host.write(f"{folder}/wrong", "wrong\n")
    yield "missing", attempt(open_repository(host, folder, "none").snapshots), attempt(restic.create)
    yield "password", [attempt(open_repository(host, folder, password=name).snapshots) for name in ("wrong", "none")]
    names = [restic.add_note("note", host=f"web{n}", at=AT - n, tags=("all", f"t{n}")) for n in range(3)]
    yield "chosen", list_snapshots(restic, host="web1"), list_snapshots(restic, tags=("t0", "t2"))
    other.copy_snapshot(restic, names[1])
    other.copy_snapshot(restic, "12345678")
    yield "one copy", list_snapshots(other)
    other.copy_from(restic, tags=("t1", "t2"))
    yield "no copy twice", list_snapshots(other)
    yield "forget", restic.forget(names[0], "12345678"), restic.prune(), list_snapshots(restic)
    yield "check", restic.verify(), restic.is_index_damaged()


def lock(host, folder):
    """A backup whose disk is gone waits for ever, and has its lock meanwhile."""
    images = Images(host, folder)
    restic = open_repository(host, folder)
    name = restic.add_note("note", host="web1", at=AT, tags=("note",))
    environment = {"RESTIC_REPOSITORY": restic.repository, "RESTIC_PASSWORD_FILE": restic.password_file}
    images.create("a.raw", 4)
    with contextlib.ExitStack() as stack:
        with qemu_nbd.serve_image(host, images.access("a.raw")) as (uri, size):
            view = GuestView(guest="web1", uuid="", disks=(DiskView(target="vda", size=size, source=uri),), files={})
            pieces = stack.enter_context(mounted_pieces(host, view, {"vda": {0: 10**18}}, 1))
        words = ("restic", "--no-cache", "backup", "--host", "web1", "--tag", "a", "--ignore-inode", "--force", ".")
        argv = (*pieces.launcher, "env", f"--chdir={pieces.folder}", *words)
        pid = host.start(*argv, env=environment, log=f"{folder}/log")
        stack.callback(host.end, pid)
        stack.callback(pieces.end)
        # To read the error would end the file system.
        poll = select.poll()
        poll.register(pieces._fd, select.POLLIN)
        assert poll.poll(60_000)
        yield "locked", attempt(restic.forget, name), attempt(restic.prune)
        yield (
            "its lock",
            [(own.is_exclusive, own.host == host.name(), own.pid == pid) for own in restic._list_locks()],
        )
        yield "beside it", restic.can_lock(), list_snapshots(restic)
        host.kill(pid, signal.SIGKILL, still=lambda: True, wait=0)
        yield "disk is gone", attempt(pieces.check)[0]
    yield "dead run", restic.forget(name), list_snapshots(restic)


def serve_backup(host, folder):
    """nbdkit on the mounted repository, as a copy of a guest has its disk."""
    images = Images(host, folder)
    restic = open_repository(host, folder)
    socket = f"{folder}/socket"
    images.create("a.qcow2", 14, one=1, last=13)
    with qemu_nbd.serve_image(host, images.access("a.qcow2")) as (uri, size):
        disks = (DiskView(target="vda", size=size, source=uri),)
        backup, _cost = store_view(host, restic, GuestView(guest="web1", uuid="5a1c", disks=disks, files={}, at=AT))
    files = restic.list_files(backup.id)
    for has_lock in (False, True):
        with served_disks(host, restic, backup, files, {"vda": socket}, has_lock=has_lock):
            image = qemu_nbd.OpenImage(f"nbd+unix:///?socket={socket}")
            yield "read", image.size, [image.read(512, at).rstrip(b"\0") for at in range(0, size, MIB)]
            image.write_if_other(b"new".ljust(512, b"\0"), 5 * MIB)
            yield "written", image.read(3, 5 * MIB), host.list_names(REPOSITORY_MOUNT.path), attempt(restic.prune)
            image.disconnect()
        yield "ended", host.exists(socket), attempt(restic.prune)
        host.remove(socket)
    with contextlib.ExitStack() as stack:
        missing = served_disks(host, restic, backup.replace(id="12345678"), files, {"vda": socket})
        yield "missing", attempt(stack.enter_context, missing)[0]


@pytest.mark.parametrize("scenario", [back_up_and_restore, keep_repositories, lock, serve_backup])
def test_the_played_restic_answers_as_the_real_one(scenario, tmp_path):
    if missing := ", ".join(missing_parts()):
        pytest.skip(f"needs {missing}")

    def with_repositories(host, folder):
        host.write(f"{folder}/password", f"{PASSWORD}\n")
        for name in ("repository", "other"):
            open_repository(host, folder, name).create()
        return scenario(host, folder)

    Workplace(tmp_path).make_repository("other")
    assert_same(run_played(with_repositories, str(tmp_path)), list(scenario(Host(), str(tmp_path))))
