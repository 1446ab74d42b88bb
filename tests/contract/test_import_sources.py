"""The sources of an import, read by the real qemu-img; and the firmware's state, by the real swtpm and OVMF."""

from __future__ import annotations

import contextlib
import gzip
import os
import re
import shutil
import socket
import subprocess
import tarfile
from pathlib import Path

import pytest

from kvmha.actions.images import examination
from kvmha.features.imports import source_disks, source_files, sources
from kvmha.host import Host
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.storage import copier
from kvmha.tools.proxmox import commands, firmware_volumes
from kvmha.tools.qemu.qemu_block import BlockAccess
from tests.foreign_guests import CONF, OVF, VMX, format_manifest, qemu_img, to_vmdk, write_ova, write_raw

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/features/imports/")]

MIB = 1 << 20

SMALL_OVF = OVF.replace(
    '"2" ovf:capacityAllocationUnits="byte * 2^30"', '"8" ovf:capacityAllocationUnits="byte * 2^20"'
)

COMPRESSED_OVF = SMALL_OVF.replace('ovf:id="file1"', 'ovf:id="file1" ovf:compression="gzip"')

DESCRIPTOR = '# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType="vmfs"\n'


@pytest.fixture
def raw(tmp_path):
    return write_raw(tmp_path / "raw", 8 * MIB, {0: b"first", 3 * MIB - 2: b"across", 8 * MIB - 4: b"last"})


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "guest").mkdir()
    return tmp_path / "guest"


@contextlib.contextmanager
def opened(path):
    with contextlib.ExitStack() as stack:
        source = sources.open_source(Host(), str(path), stack, print)
        source.open_disks()
        yield source


def assert_refused(path, message):
    with pytest.raises(SourceError, match=re.escape(message)), opened(path):
        pass


def make_vmx(folder, raw, kind):
    (folder / "new1.vmx").write_text(VMX)
    to_vmdk(raw, folder / "new1.vmdk", kind)
    return folder / "new1.vmx"


def make_ova(folder, raw, descriptor=SMALL_OVF, pack=bytes, **more):
    disk = pack(to_vmdk(raw, raw.with_suffix(".vmdk")).read_bytes())
    return write_ova(folder / "new1.ova", {"new1.ovf": descriptor.encode(), "new1.vmdk": disk, **more})


def make_extents(folder, raw):
    (folder / "new1.vmx").write_text(VMX)
    data = raw.read_bytes()
    (folder / "a,b ü.vmdk").write_bytes(b"x" * 512 + data[: 4 * MIB])
    to_vmdk(write_raw(folder / "end", MIB, {0: data[7 * MIB :]}), folder / "end.vmdk", "monolithicSparse")
    extents = 'RW 8192 FLAT "a,b ü.vmdk" 1\nRW 6144 ZERO\nRW 2048 SPARSE "end.vmdk"\n'
    (folder / "new1.vmdk").write_bytes(f'{DESCRIPTOR}encoding="windows-1252"\n{extents}'.encode("cp1252"))
    return folder


def make_backup(folder, raw, name):
    (folder / "qemu-server.conf").write_text(f"{CONF.replace('2G', '8M')}scsi1: a:vm-101-disk-1,backup=0\n")
    shutil.copy(raw, folder / name)
    return folder


def make_export(folder, raw):
    files = {
        "new1.ovf": SMALL_OVF.replace("UTF-8", "UTF-16").encode("utf-16"),
        "new1.vmdk": to_vmdk(raw, folder / "new1.vmdk").read_bytes(),
    }
    (folder / "new1.ovf").write_bytes(files["new1.ovf"])
    (folder / "new1.mf").write_text(format_manifest(files).replace("\n", "\r\n"), encoding="utf-8-sig")
    return folder


SOURCES = {
    **{kind: lambda folder, raw, kind=kind: make_vmx(folder, raw, kind)
       for kind in ("monolithicSparse", "monolithicFlat", "twoGbMaxExtentSparse")},
    "extents": make_extents,
    "ova": make_ova,
    "compressed ova": lambda folder, raw: make_ova(folder, raw, COMPRESSED_OVF, gzip.compress),
    "ovf": make_export,
    "vma extract": lambda folder, raw: make_backup(folder, raw, "disk-drive-scsi0.raw"),
    "backup server": lambda folder, raw: make_backup(folder, raw, "drive-scsi0.img"),
}  # fmt: skip


@pytest.mark.parametrize("kind", list(SOURCES))
def test_a_copy_that_is_continued_is_equal_and_has_its_holes(kind, folder, raw, tmp_path, monkeypatch):
    monkeypatch.setattr(copier, "SLICE", 3 * MIB)
    path = SOURCES[kind](folder, raw)
    copy = tmp_path / "copy"
    qemu_img("create", "-f", "qcow2", copy, "8M")
    target = BlockAccess(options={"driver": "qcow2", "file": {"driver": "file", "filename": str(copy)}})
    before = {file: (file.stat().st_mtime_ns, file.read_bytes()) for file in folder.iterdir()}
    with opened(path) as source:
        (disk,) = source.disks.values()
        stamp = source.query_stamp()
        done = next(copier.copy_slices(Host(), disk.pieces, target, 0))
        assert (done, source_disks.measure_data(Host(), disk) > 0) == (3 * MIB, True)
    with opened(path) as source:
        (disk,) = source.disks.values()
        assert list(copier.copy_slices(Host(), disk.pieces, target, done))[-1] == 8 * MIB
        assert source.query_stamp() == stamp
        assert before == {file: (file.stat().st_mtime_ns, file.read_bytes()) for file in folder.iterdir()}
        for file in folder.iterdir():
            os.utime(file, (1, 1))
        assert source.query_stamp() != stamp
    qemu_img("compare", "-f", "raw", "-F", "qcow2", raw, copy)
    assert copy.stat().st_size < MIB


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ('RW 8 FLAT "{raw}" 0', "points outside"),
        ('RW 8 FLAT "../raw" 0', "points outside"),
        ('RW 8 FLAT "..\\raw" 0', "points outside"),
        ('RW 8 FLAT "link" 0', "link: points outside"),
        ('RW 8 FLAT "fifo" 0', "not a plain file"),
        ('RW 8 SPARSE "new1.vmdk"', "is not a sparse VMDK"),
        ('RW 99999 FLAT "new1-flat.vmdk" 0', "the file is truncated"),
        ('RW 8 VMFSRDM "new1-flat.vmdk"', "a device of its host"),
        ('RW 8 SESPARSE "new1-flat.vmdk"', "has snapshots"),
        ('parentFileNameHint="base.vmdk"\nRW 8 VMFS "new1-flat.vmdk"', "has snapshots"),
    ],
)
def test_a_descriptor_is_checked(folder, raw, lines, message):
    path = make_vmx(folder, raw, "monolithicFlat")
    (folder / "link").symlink_to(raw)
    os.mkfifo(folder / "fifo")
    (folder / "new1.vmdk").write_text(DESCRIPTOR + lines.format(raw=raw))
    assert_refused(path, message)


def test_a_sparse_disk_is_checked(folder, raw):
    path = make_vmx(folder, raw, "monolithicSparse")
    disk = folder / "new1.vmdk"
    whole = disk.read_bytes()
    disk.write_bytes(whole[: -(1 << 16)])
    assert_refused(path, "is damaged or truncated")
    disk.write_bytes(whole[:12] + bytes(8) + whole[20:])
    assert_refused(path, "is not a sparse VMDK with its own data")
    qemu_img("create", "-f", "vmdk", "-F", "vmdk", "-b", to_vmdk(raw, folder / "base.vmdk"), disk)
    assert_refused(path, "has snapshots")


@pytest.mark.parametrize(
    "words",
    ["vmdk -o subformat=monolithicSparse", "vmdk -o subformat=twoGbMaxExtentSparse",
     "vmdk -o subformat=streamOptimized", "qcow2", "qcow2 -c", "qcow2 -o extended_l2=on"],
)  # fmt: skip
def test_an_image_is_refused_wherever_it_is_cut_off(folder, words):
    raw = write_raw(folder.parent / "raw", 8 * MIB, {0: b"first", 5 * MIB: bytes(range(256)) * 200 + os.urandom(14336)})
    (folder / "new1.ovf").write_text(SMALL_OVF.replace("vmdk.html", "qcow.html") if "qcow" in words else SMALL_OVF)
    qemu_img("convert", "-f", "raw", "-O", *words.split(), raw, folder / "new1.vmdk")
    with opened(folder):
        file = min(folder.glob("new1*.vmdk"))
    whole = file.read_bytes()
    end = len(whole.rstrip(b"\0"))
    for size in (end - 20, end - 9000, end - 64500, end // 2, 600):
        file.write_bytes(whole[:size])
        with pytest.raises(SourceError), opened(folder):
            pytest.fail(f"taken with {size} of {len(whole)} bytes")


def test_an_image_whose_map_fails_is_not_taken_for_whole(folder, raw, monkeypatch):
    image = folder / "new1.qcow2"
    qemu_img("convert", "-O", "qcow2", raw, image)
    monkeypatch.setattr(examination.qemu_img, "map_argv", lambda *_: ("qemu-img", "map", f"{folder}/gone"))
    with pytest.raises(SourceError, match="the tables of the image cannot be read"):
        source_disks.open_image(Host(), {"driver": "file", "filename": str(image)}, "qcow2", image.read_bytes()[:4096])


def test_an_image_whose_tables_are_cut_off_is_not_taken_for_empty(folder, raw):
    path = make_vmx(folder, raw, "monolithicSparse")
    disk = folder / "new1.vmdk"
    whole = disk.read_bytes()
    disk.write_bytes(whole[:56] + (len(whole) // 512).to_bytes(8, "little") + whole[64:])
    assert_refused(path, "is damaged or truncated")


@pytest.mark.parametrize(
    ("named", "own", "encoding"),
    [
        ("CentOS 7 64 位.vmdk", "CentOS 7 64 位.vmdk", "GBK"),
        ("Büro.vmdk", "Bu\u0308ro.vmdk", "UTF-8"),
        ("NEW1.vmdk", "new1.vmdk", "UTF-8"),
        ("{folder}/a.vmdk", "a.vmdk", "UTF-8"),
        ("../guest/a.vmdk", "a.vmdk", "UTF-8"),
        ("/vmfs/volumes/5f1a-22/guest/a.vmdk", "a.vmdk", "UTF-8"),
        ("D:\\VMs\\Guest\\a.vmdk", "a.vmdk", "windows-1252"),
    ],
    ids=range(7),
)
def test_a_disk_in_the_guests_folder_is_found_by_the_name_that_its_old_host_had(folder, raw, named, own, encoding):
    make_vmx(folder, raw, "monolithicSparse")
    (folder / "new1.vmdk").rename(folder / own)
    text = VMX.replace("new1.vmdk", named.format(folder=folder)).replace("UTF-8", encoding)
    (folder / "new1.vmx").write_bytes(text.encode(encoding))
    with opened(folder) as source:
        assert (source.disks["scsi0:0"].size, bool(source.query_stamp())) == (8 * MIB, True)


def test_a_disk_whose_name_was_unpacked_in_another_encoding_is_to_be_renamed(folder, raw):
    make_vmx(folder, raw, "monolithicSparse")
    (folder / "new1.vmdk").rename(folder / os.fsdecode("位.vmdk".encode("gbk")))
    (folder / "new1.vmx").write_bytes(VMX.replace("new1.vmdk", "位.vmdk").replace("UTF-8", "GBK").encode("gbk"))
    assert_refused(folder, "if its name was unpacked in another encoding")


@pytest.mark.parametrize(
    ("named", "message"),
    [("/vmfs/volumes/ds2/guest/new1.vmdk", "scsi0:0 has a file of the same name"),
     ("/vmfs/other/new1.vmdk", "points outside"), ("{folder}/../elsewhere/guest/new1.vmdk", "points outside")],
)  # fmt: skip
def test_a_disk_elsewhere_is_not_taken_for_the_one_of_the_same_name(folder, raw, named, message):
    path = make_vmx(folder, raw, "monolithicSparse")
    (folder.parent / "elsewhere/guest").mkdir(parents=True)
    path.write_text(f'{VMX}scsi0:1.present = "TRUE"\nscsi0:1.fileName = "{named.format(folder=folder)}"\n')
    assert_refused(path, message)


def test_a_folder_of_esxi_is_known_under_both_names_of_its_datastore(folder, raw):
    class Esxi:
        def run(self, *words):
            return Host().run(*words, timeout=60).out

    make_vmx(folder, raw, "monolithicFlat")
    (folder.parent / "ds1").symlink_to(".")
    remote = source_files.RemoteFolder(Esxi(), f"{folder.parent}/ds1/guest")
    assert remote.find(f"{folder}/new1.vmdk") == remote.find("new1.vmdk")
    with pytest.raises(SourceError, match="points outside"):
        remote.find(f"{folder.parent}/ds2/guest/new1.vmdk")


def test_a_guest_of_vmware_must_be_off(folder, raw):
    with opened(make_vmx(folder, raw, "monolithicFlat")) as source:
        (folder / "new1.vmx.lck").mkdir()
        with pytest.raises(SourceError, match="must be off"):
            source.query_stamp()
    assert_refused(folder, "must be off")


@pytest.mark.parametrize("option", ["backing_file={raw},backing_fmt=raw", "data_file={raw}.data"])
def test_a_qcow2_image_names_no_other_file(folder, raw, option):
    (folder / "new1.ovf").write_text(SMALL_OVF.replace("vmdk.html#streamOptimized", "qcow-image-format.html"))
    qemu_img("create", "-f", "qcow2", "-o", option.format(raw=raw), folder / "new1.vmdk", "8M")
    assert_refused(folder, "points outside of itself")


def test_a_raw_image_of_a_backup_is_raw_whatever_the_guest_has_written(folder, raw, tmp_path):
    qemu_img("create", "-f", "qcow2", "-F", "raw", "-b", raw, tmp_path / "written")
    os.truncate(tmp_path / "written", 8 * MIB)
    with opened(make_backup(folder, tmp_path / "written", "drive-scsi0.img")) as source:
        assert source_disks.read_small_disk(Host(), source.disks["scsi0"]) == (tmp_path / "written").read_bytes()
        assert "scsi1 (not in the backup: backup=0)" in source.machine.left_out
    os.truncate(folder / "drive-scsi0.img", MIB)
    assert_refused(folder, "extract the backup again")


@pytest.mark.parametrize(
    ("descriptor", "pack", "more", "message"),
    [
        (SMALL_OVF, bytes, {"../evil": b""}, "../evil: this member points outside"),
        (SMALL_OVF, bytes, {"/evil": b""}, "/evil: this member points outside"),
        (SMALL_OVF, bytes, {"./new1.vmdk": b""}, "is in the archive twice"),
        (SMALL_OVF.replace("new1.vmdk", "../raw.vmdk"), bytes, {}, "points outside"),
        (SMALL_OVF.replace("new1.vmdk", "http://localhost/a.vmdk"), bytes, {}, "points outside"),
        (SMALL_OVF.replace('capacity="8"', 'capacity="4"'), bytes, {}, "unpacks to 8 MiB, more than the 4 MiB"),
        (SMALL_OVF.replace('ovf:id="file1"', 'ovf:id="file1" ovf:size="9"'), bytes, {}, "the descriptor says 9"),
        (COMPRESSED_OVF, lambda disk: gzip.compress(disk + bytes(16 * MIB)), {}, "unpacks to more than the disk"),
        (COMPRESSED_OVF, lambda disk: gzip.compress(disk)[:-9], {}, "cannot be unpacked"),
    ],
    ids=range(9),
)
def test_an_archive_is_checked(folder, raw, descriptor, pack, more, message):
    assert_refused(make_ova(folder, raw, descriptor, pack, **more), message)


def test_an_archive_is_whole_and_has_only_files(folder, raw):
    path = make_ova(folder, raw)
    whole = path.read_bytes()
    path.write_bytes(whole.replace(b"KDMV", b"KDMW"))
    assert_refused(path, "new1.vmdk: its checksum does not match the one in new1.mf")
    path.write_bytes(whole[:20000])
    assert_refused(path, "new1.vmdk: is truncated")
    path.write_bytes(gzip.compress(whole))
    assert_refused(path, "unpack it")
    subprocess.run(["tar", "--sparse", "-cf", path, "-C", raw.parent, raw.name], check=True)
    assert_refused(path, "raw: is a sparse file")
    (folder / "new1.vmdk").symlink_to(raw)
    with tarfile.open(path, "w") as archive:
        archive.add(folder / "new1.vmdk", "new1.vmdk")
    assert_refused(path, "is a link")


@pytest.mark.parametrize("url", ["ssh://-oProxyCommand=x/101", "ssh://bob@localhost/101", "http://localhost/a.ova"])
def test_an_address_is_checked_before_anything_is_run(url):
    with pytest.raises(SourceError, match="not a source"):
        sources.open_source(None, url, None, print)


def test_a_volume_of_proxmox_has_another_stamp_after_a_write(tmp_path, raw):
    (tmp_path / "pvesm").write_text('#!/bin/sh\necho "${2#*:}"\n')
    (tmp_path / "pvesm").chmod(0o755)

    def find(path):
        argv = commands.volume_argv(f"storage:{path}")
        env = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        return commands.parse_volume(Host().run(*argv, timeout=60, env=env).out)

    assert find("rbd:pool/vm-101-disk-0:id=admin") == commands.Volume(
        path="rbd:pool/vm-101-disk-0:id=admin", is_file=False, stamp=""
    )
    before = find(raw)
    assert (before.path, before.is_file, find(raw)) == (str(raw), True, before)
    os.utime(raw, (1, 1))
    assert find(raw).stamp != before.stamp


def test_variables_of_the_small_firmware_become_those_of_the_large_one():
    small, large = (Path(f"/usr/share/OVMF/OVMF_VARS{size}.ms.fd").read_bytes() for size in ("", "_4M"))
    grown = firmware_volumes.extract_variables("efidisk0", small + bytes(MIB))
    assert (len(grown), grown[:100], grown[100:0xE000]) == (len(large), large[:100], small[100:0xE000])
    assert firmware_volumes.extract_variables("efidisk0", large + bytes(MIB)) == large


def test_the_tpm_has_the_same_key_in_the_form_of_libvirt(tmp_path):
    volume = write_raw(tmp_path / "volume", 4 * MIB, {})
    assert firmware_volumes.extract_tpm_state("tpmstate0", volume.read_bytes()) == b""
    setup = ["swtpm_setup", "--tpm2", "--runas", str(os.getuid()), "--tpmstate", f"file://{volume}", "--createek"]
    subprocess.run(setup, check=True, capture_output=True, timeout=120)
    (tmp_path / "tpm2-00.permall").write_bytes(firmware_volumes.extract_tpm_state("tpmstate0", volume.read_bytes()))

    def read_key(state):
        ours, theirs = socket.socketpair()
        argv = ["swtpm", "chardev", "--tpm2", f"--fd={theirs.fileno()}", "--flags=not-need-init,startup-clear"]
        with ours, theirs, subprocess.Popen([*argv, f"--tpmstate={state}"], pass_fds=[theirs.fileno()]) as tpm:
            try:
                ours.settimeout(60)
                # TPM2_ReadPublic of the endorsement key.
                ours.sendall(bytes.fromhex("8001 0000000e 00000173 81010001"))
                return ours.recv(4096)
            finally:
                tpm.kill()

    key = read_key(f"dir={tmp_path}")
    assert (len(key) > 256, key) == (True, read_key(f"backend-uri=file://{volume}"))
