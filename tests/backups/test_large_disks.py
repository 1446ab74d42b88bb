"""What skips zeros or unchanged blocks, on disks of 5 TiB in files: real libvirt, QEMU and restic."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import differences, disk_comparison
from kvmha.actions.backup_store.changes_receiver import ChangesReceiver
from kvmha.actions.backup_store.store import Preparation, store_view
from kvmha.host import Host
from kvmha.policy.backups import byte_ranges
from kvmha.policy.values.units import GIB, MIB, TIB
from kvmha.storage import copier, layers
from kvmha.storage.copier import DiskImage, Piece
from kvmha.tools.libvirt import CopyCancelled, NodeFiles
from kvmha.tools.qemu.qemu_block import BlockAccess
from tests import backup_workplace
from tests.backup_workplace import Workplace
from tests.backups.guest import UUID, format_of
from tests.large_disks import MARK, PLACES, SIZE, format_writes, make_marks, read_marks
from tests.zoo.animals import FOLDER

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]

FIRST = make_marks(1)

LATER = make_marks(101, (2 * TIB, 4 * TIB - MARK, 4 * TIB, 4 * TIB + GIB))
"""Few, as each costs a piece of 64 MiB."""

PIECE_MIB = 64


def sh(script):
    return Host().run("sh", "-c", script, timeout=300).out


def create(path, marks=None):
    sh(f"qemu-img create -q -f {format_of(str(path))} {path} {SIZE}")
    write(path, marks or {})
    return path


def write(path, marks):
    commands = " ".join(f"-c '{each}'" for each in (*format_writes(marks), "flush"))
    sh(f"qemu-io -f {format_of(str(path))} {commands} {path}")


def read(path):
    return read_marks(sh, path, format_of(str(path)))


@pytest.fixture
def workplace(tmp_path):
    if missing := ", ".join(backup_workplace.missing_parts()):
        pytest.skip(f"needs {missing}")
    return Workplace(tmp_path, SIZE)


@pytest.mark.parametrize("name", ["a.qcow2", "a.raw"])
def test_holes_and_bitmaps_lose_nothing_and_a_restore_empties_what_is_newer(guest, name):
    image = create(guest.folder / name, FIRST)
    guest.start(vda=name)
    guest.back_up()
    guest.io("vda", *format_writes(LATER))
    assert guest.back_up() <= (len(LATER) + 2) * PIECE_MIB
    guest.io("vda", *format_writes(make_marks(201, (TIB, 3 * TIB, 4 * TIB + 2 * GIB))))
    guest.stop()
    guest.kvmha("restore web1 --confirm web1")
    assert read(image) == FIRST | LATER
    assert guest.alerts == []


def test_sent_changes_make_the_same_backup_and_disk_at_the_other_site(workplace):
    host = workplace.host
    write(workplace.disk, FIRST)
    base, _cost = store_view(host, workplace.restic, workplace.view(uuid=UUID))
    own = workplace.make_repository("standby")
    pulled = differences.copy_backup(host, workplace.restic, own, base)
    image = create(workplace.folder / "standby.raw")
    disk = layers.plain_disk(host, str(image))
    change = differences.Comparison(own, None, pulled).plan("vda")
    differences.write_differences(host, own, pulled, "vda", disk, change)
    assert read(image) == FIRST

    write(workplace.disk, LATER)
    changed = [(place, MARK) for place in LATER]
    changed.append(workplace.write(3 * TIB, b"\x07" * (33 * MIB)))
    expected = FIRST | LATER | dict.fromkeys(range(3 * TIB, 3 * TIB + 33 * MIB, MARK), 7)
    lines = []
    view = workplace.view(base, byte_ranges.merge(changed), uuid=UUID)
    store_view(host, workplace.restic, view, prepared=Preparation(send=lines.append))
    receiver = ChangesReceiver(host, own, pulled, {"vda": disk})
    *_, received = map(receiver.take, lines)
    change = differences.Comparison(own, pulled, received.backup).plan("vda")
    differences.write_differences(host, own, received.backup, "vda", disk, change, blocks=received.list_blocks("vda"))
    assert read(image) == expected
    assert disk_comparison.is_same_disk(host, own, received.backup, "vda", disk)

    change = differences.Comparison(own, received.backup, pulled).plan("vda")
    differences.write_differences(host, own, pulled, "vda", disk, change)
    assert read(image) == FIRST


def test_a_file_on_its_way_to_another_node_does_not_stand_still_in_a_hole(guest):
    files = NodeFiles(guest.node, "qemu:///system", lambda: 60.0)
    image = create(guest.folder / "a.raw", LATER)
    reached = [0]

    def note(place):
        assert place - reached[-1] <= MIB
        reached.append(place)
        if place > 64 * MIB:
            raise CopyCancelled

    how = {"on_progress": note, "watch": lambda: None}
    with image.open("rb") as file, pytest.raises(CopyCancelled):
        files.send_file(file.fileno(), f"{FOLDER}/b.raw", owner=(0o600, 0, 0), on_created=lambda: None, **how)
    del reached[1:]
    with pytest.raises(CopyCancelled):
        files.digest_file(f"{FOLDER}/a.raw", **how)


@pytest.mark.parametrize("name", ["copy.qcow2", "copy.raw"])
@pytest.mark.parametrize("way", ["whole", "parts", "continued"])
def test_a_copy_has_all_marks(workplace, way, name):
    host = workplace.host
    write(workplace.disk, FIRST)
    source = BlockAccess(options={"driver": "raw", "file": {"driver": "file", "filename": str(workplace.disk)}})
    path = create(workplace.folder / name)
    target = DiskImage(path=str(path), image_format=format_of(name))
    if way == "whole":
        copier.copy_disk(host, source, target, SIZE)
    elif way == "parts":
        parts = [(place, MARK) for place in PLACES]
        copier.copy_parts(host, source, target, parts, on_progress=lambda *_: None, bandwidth_mib_s=0, remote=None)
    else:
        into = BlockAccess(options={"driver": target.image_format, "file": {"driver": "file", "filename": str(path)}})
        pieces = [Piece(start=0, size=SIZE, options=source.options)]
        for done in {place - place % copier.SLICE for place in PLACES}:
            assert next(copier.copy_slices(host, pieces, into, done)) == done + copier.SLICE
    assert read(path) == FIRST
