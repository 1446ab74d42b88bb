"""Disks back from the repository: what is chosen, and what a disk has to be."""

from __future__ import annotations

import os
import subprocess

import pytest

from kvmha.actions.backup_store.catalog import Catalog
from kvmha.actions.backup_store.store import store_view
from kvmha.actions.backup_store.stored_disks import choose_backup, choose_by_id, restore_disk
from kvmha.actions.guest_data.guest_view import DiskView
from kvmha.errors import UserError
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.qemu.qemu_nbd import ImageError
from tests.backup_workplace import MIB


def test_the_last_backup_of_a_time_is_chosen(workplace):
    old, new = (workplace.back_up()[0] for _ in range(2))
    catalog = Catalog(workplace.host, workplace.restic)
    assert choose_backup(catalog, "web1") == new
    assert choose_backup(catalog, "web1", [new.at - 0.01]) == choose_by_id(catalog, "web1", old.id[:5]) == old
    with pytest.raises(UserError, match="web2: no backup in the repository"):
        choose_backup(catalog, "web2")
    with pytest.raises(UserError, match="web1: no backup from before the time of --at"):
        choose_backup(catalog, "web1", [old.at - 1])
    for wrong in ("", old.id[:2], "xyz12345"):
        with pytest.raises(UserError, match="web1: no such backup"):
            choose_by_id(catalog, "web1", wrong)


def compare(workplace, image, image_format):
    argv = ["qemu-img", "compare", "-f", "raw", "-F", image_format, str(workplace.disk), str(image)]
    return subprocess.run(argv, capture_output=True, text=True, check=False).stdout


def test_a_disk_comes_from_an_export_and_goes_into_an_image(workplace):
    workplace.write(5 * MIB, os.urandom(MIB))
    source = workplace.folder / "source.qcow2"
    target = workplace.folder / "target.qcow2"
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", workplace.disk, source], check=True)
    socket = workplace.folder / "socket"
    server = ["qemu-nbd", "--fork", "--persistent", "--pid-file", workplace.folder / "pid", "--read-only"]
    subprocess.run([*server, "--socket", socket, "--format", "qcow2", source], check=True, stdin=subprocess.DEVNULL)
    try:
        disk = DiskView(target="vda", size=workplace.size, source=f"nbd+unix:///?socket={socket}")
        made, cost = store_view(workplace.host, workplace.restic, workplace.view(disks=(disk,), files={}))
    finally:
        subprocess.run(["kill", (workplace.folder / "pid").read_text().strip()], check=True)
    # The server tells that the rest is zeros.
    assert cost.bytes_read // (4 * MIB) == 1
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", target, str(workplace.size)], check=True)
    restore_disk(
        workplace.host, workplace.restic, made, "vda", Disk(image=Image(path=str(target), image_format="qcow2"))
    )
    assert compare(workplace, target, "qcow2") == "Images are identical.\n"
    assert target.stat().st_size < 3 * MIB

    small = workplace.folder / "small"
    small.write_bytes(bytes(MIB))
    with pytest.raises(UserError, match=r"small: too small: 1048576 bytes \(vda has 16777216\)"):
        restore_disk(workplace.host, workplace.restic, made, "vda", str(small))
    with pytest.raises(UserError, match=r"web1: no disk vdb in this backup \(disks: vda\)"):
        restore_disk(workplace.host, workplace.restic, made, "vdb", str(small))
    with pytest.raises(ImageError, match="No such file or directory"):
        restore_disk(workplace.host, workplace.restic, made, "vda", str(workplace.folder / "missing"))


def test_a_block_device_that_has_grown_gets_zeros_in_its_new_part(workplace):
    workplace.write(0, os.urandom(5 * MIB))
    made, _ = workplace.back_up()
    file = workplace.folder / "device"
    file.write_bytes(b"x" * (workplace.size + MIB))
    attach = subprocess.run(["losetup", "--find", "--show", file], capture_output=True, text=True, check=False)
    if attach.returncode:
        pytest.skip(f"needs a loop device: {attach.stderr.strip()}")
    device = attach.stdout.strip()
    try:
        restore_disk(workplace.host, workplace.restic, made, "vda", device)
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)
    assert file.read_bytes() == workplace.disk.read_bytes() + bytes(MIB)
