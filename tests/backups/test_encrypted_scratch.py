"""What an encrypted guest writes or overwrites lies in no scratch file in clear. A plain guest shows that it would."""

from __future__ import annotations

import contextlib
import glob
import os
from pathlib import Path

import psutil
import pytest

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.features.backup.backup_job import open_running_view
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.storage import layers
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.qemu import qemu_nbd
from tests.backups.guest import MIB, UUID

SECRET = "6a1f5c1e-0000-4000-8000-0000000000aa"
KEY = "--object secret,id=key,data=example"

MARKER = b"\x5a" * 4096
SCRATCH = "/var/lib/libvirt/qemu/*/*.scratch"

pytestmark = [
    pytest.mark.parametrize("is_encrypted", [True, False], ids=["encrypted", "plain"]),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]


@pytest.fixture
def web1(guest, is_encrypted):
    """web1 runs, and has the marker in the first MiB of its disk."""
    options = f"{KEY} -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10" if is_encrypted else ""
    # QEMU times its making of a LUKS key, and gives up if the kernel has counted no tick meanwhile.
    guest.sh(f"for _ in $(seq 30); do qemu-img create -q -f qcow2 {options} a.qcow2 64M && exit; done; exit 1")
    guest.define(vda="a.qcow2")
    if is_encrypted:
        guest.sh(
            f"echo '<secret><uuid>{SECRET}</uuid></secret>' | virsh -q secret-define /dev/stdin\n"
            f"printf example | virsh -q secret-set-value {SECRET} --plain --file /dev/stdin"
        )
        path = guest.folder / "web1.xml"
        encryption = f"<encryption format='luks'><secret type='passphrase' uuid='{SECRET}'/></encryption>"
        path.write_text(path.read_text().replace("<target", f"{encryption}<target"))
    guest.sh("virsh -q create --paused web1.xml")
    guest.io("vda", f"write -P {MARKER[0]} 0 1M")
    return guest


def read_nameless_files():
    """Return what the deleted files of /var/tmp have that our servers keep open."""
    content = b""
    for server in psutil.Process().children(recursive=True):
        for path in glob.glob(f"/proc/{server.pid}/fd/*"):
            with contextlib.suppress(FileNotFoundError):
                if os.readlink(path).startswith("/var/tmp/") and os.readlink(path).endswith("(deleted)"):
                    content += Path(path).read_bytes()
    return content


def check_overlay(socket, is_encrypted):
    """Write through a server, and look for that in its files."""
    written = b"\xc3" * MIB
    image = qemu_nbd.OpenImage(f"nbd+unix:///?socket={socket}")
    image.write_if_other(written, 8 * MIB + 512)
    # That copies the rest of its block into the overlay.
    image.write_if_other(written[:512], 0)
    assert (image.read(4096, 4096), image.read(MIB, 8 * MIB + 512)) == (MARKER, written)
    image.close()
    content = read_nameless_files()
    assert len(content) > MIB
    assert (written[:4096] in content, MARKER in content) == (not is_encrypted, not is_encrypted)
    assert glob.glob("/run/kvmha-key-*") + glob.glob("/var/tmp/kvmha-scratch-*") == []


def test_what_is_overwritten_during_a_backup(web1, is_encrypted):
    secrets = web1.sh("virsh -q secret-list")
    with open_running_view(web1.node, GuestIdentity(name="web1", uuid=UUID)) as (view, check):
        web1.io("vda", "write -P 7 0 1M")
        image = qemu_nbd.OpenImage(view.disks[0].source)
        assert image.read(4096, 0) == MARKER
        image.disconnect()
        (content,) = (Path(path).read_bytes() for path in glob.glob(SCRATCH))
        assert len(content) > MIB
        assert (MARKER in content) is not is_encrypted
        assert (web1.sh("virsh -q secret-list"), glob.glob("/run/kvmha-key-*")) == (secrets, [])
        check(is_last=True)
    assert glob.glob(SCRATCH) == []


def test_what_a_copy_writes_that_starts_from_a_backup(web1, is_encrypted):
    web1.back_up()
    host = web1.node
    restic = open_repository(host, cluster_records.read_known(host).settings)
    (backup,) = find_backups(restic, "web1")
    os.makedirs("/run/copy", exist_ok=True)
    socket = f"/run/copy/served-{is_encrypted}"
    with served_disks(host, restic, backup, restic.list_files(backup.id), {"vda": socket}):
        check_overlay(socket, is_encrypted)


def test_what_a_copy_writes_that_starts_from_the_disk(web1, is_encrypted):
    web1.stop()
    before = (web1.folder / "a.qcow2").read_bytes()
    (disk,) = parse_hard_disks((web1.folder / "web1.xml").read_text()).values()
    with (
        layers.reach(web1.node, disk, write=False) as access,
        qemu_nbd.serve_scratch(web1.node, access, "/run/scratch", owner=0),
    ):
        check_overlay("/run/scratch", is_encrypted)
    assert (web1.folder / "a.qcow2").read_bytes() == before
