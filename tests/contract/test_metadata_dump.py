"""The real drbdmeta takes the metadata of a new replica as kvmha writes them, at any size."""

from __future__ import annotations

import shutil

import pytest

from kvmha.host import Host
from kvmha.policy.backups import byte_ranges
from kvmha.policy.values.units import KIB, MIB, TIB
from kvmha.tools.drbd import generation, metadata_dump
from kvmha.tools.drbd.metadata_dump import BITMAP_OFFSET, BITMAP_RATIO, MOST_PARTS, WORD

MINOR = 150
GENERATION = "66389A5C7B517562"

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/actions/pools/")]


def run(*argv, given=""):
    return Host().run(*argv, given=given, timeout=120).out


def write_metadata(folder, size, parts):
    """Return the file of new metadata that mark these parts, and what drbdmeta reads back."""
    if not shutil.which("drbdmeta") or not shutil.which("qemu-io"):
        pytest.skip("needs drbd-utils and qemu-utils")
    device = folder / "metadata"
    with device.open("wb") as file:
        file.truncate(size // BITMAP_RATIO + MIB + -(size // BITMAP_RATIO) % MIB)
    dump = folder / "dump"
    dump.write_text(metadata_dump.format_dump(size))
    run(*metadata_dump.dump_argv(MINOR, str(device))[:-1], "create-md")
    run(*metadata_dump.restore_argv(MINOR, str(device)), str(dump))
    run(*metadata_dump.mark_argv(str(device)), given=metadata_dump.format_bits(size, parts))
    return device, run(*metadata_dump.dump_argv(MINOR, str(device)))


def test_the_bitmap_marks_the_parts_with_data_and_the_replica_is_inconsistent(tmp_path):
    size = 8 * MIB + 4 * KIB
    device, dump = write_metadata(tmp_path, size, [(MIB - 1, 2), (5 * MIB, WORD), (size - 1, 1)])
    assert f"la-size-sect {size // 512};" in dump
    assert f"# bm_offset {BITMAP_OFFSET}\n" in dump
    assert metadata_dump.parse_bits(dump) == ((0, 2 * MIB), (5 * MIB, MIB), (8 * MIB, MIB))

    run(*metadata_dump.set_generation_argv(MINOR, str(device), GENERATION))
    (found,) = generation.parse(run(*metadata_dump.dump_argv(MINOR, str(device))[:-1], "get-gi"))
    assert (found.current, found.base, found.is_consistent) == (GENERATION, generation.NO_GENERATION, False)


def test_marks_on_both_sides_of_1_2_and_4_tib_are_kept(tmp_path):
    parts = (*((border * TIB - MIB, 2 * MIB) for border in (1, 2, 4)), (5 * TIB - MIB, MIB))
    _device, dump = write_metadata(tmp_path, 5 * TIB, parts)
    assert metadata_dump.parse_bits(dump) == parts


def test_the_dump_of_the_most_scattered_disk_can_be_read(tmp_path):
    size = 5 * TIB
    parts = [(start, 4 * KIB) for start in range(0, size, size // MOST_PARTS + 3 * MIB)]
    _device, dump = write_metadata(tmp_path, size, parts)
    marked = metadata_dump.parse_bits(dump)
    assert (len(marked), byte_ranges.subtract(parts, marked)) == (len(parts), ())
