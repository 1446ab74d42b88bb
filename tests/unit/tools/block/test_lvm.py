"""The answer of thin_delta, and the pool's one metadata snapshot."""

from __future__ import annotations

import itertools
import random

import pytest

from kvmha.store.files import THIN_METADATA
from kvmha.tools.block import dmsetup, lvm
from tests.fakes import FakeHost

BLOCK = 128 * 512
POOL = lvm.ThinPool(name="vg/pool", device="/dev/mapper/vg-pool", size=1 << 30, data_percent=1, metadata_percent=1)
VOLUME = lvm.ThinVolume(name="vg/a", device="", device_number=(0, 0), pool=POOL, thin_id="1", origin="", tags=())
VERSION = ("thin_delta", "--version")
RESERVE, RELEASE = (
    ("dmsetup", "message", "/dev/mapper/vg-pool-tpool", "0", f"{verb}_metadata_snap") for verb in ("reserve", "release")
)


def sectors(parts):
    return {sector for start, length in parts for sector in range(start // 512, (start + length) // 512)}


@pytest.fixture
def host():
    host = FakeHost()
    host.commands[VERSION] = "thin_delta 1.0.12\n"
    return host


@pytest.mark.parametrize("seed", range(20))
def test_each_sector_is_changed_or_unmapped_as_its_block_is(seed):
    chance = random.Random(seed)
    kinds = chance.choices(["", "same", "different", "left_only", "right_only"], k=12)
    count = chance.randrange(12 * 128)
    runs = [(kind, list(blocks)) for kind, blocks in itertools.groupby(range(12), kinds.__getitem__) if kind]
    diff = "".join(f'<{kind} begin="{blocks[0]}" length="{len(blocks)}"/>' for kind, blocks in runs)
    delta = lvm.parse_delta(f'<superblock data_block_size="128"><diff>{diff}</diff></superblock>', count * 512)
    assert sectors(delta.changed) == {sector for sector in range(count) if kinds[sector // 128] not in ("", "same")}
    assert sectors(delta.unmapped) == {sector for sector in range(count) if kinds[sector // 128] in ("", "left_only")}


@pytest.mark.parametrize(
    ("rest", "error"),
    [
        ("</superblock>", "not one comparison"),
        ('<diff><same begin="0" length="1"/>', "no element found"),
        ('<diff><same begin="5" length="1"/><same begin="2" length="1"/></diff></superblock>', "not in order"),
    ],
)
def test_an_answer_that_is_not_whole_is_not_an_empty_disk(rest, error):
    with pytest.raises(ValueError, match=error):
        lvm.parse_delta(['<superblock data_block_size="128">', rest], 8 * BLOCK)


def test_small_holes_of_a_large_disk_count_as_data_and_no_change_is_lost():
    size = 5 << 40
    first = (4 << 40) // BLOCK
    runs = (f'<different begin="{first + 2 * number}" length="1"/>\n' for number in range(1000))
    delta = lvm.parse_delta(['<superblock data_block_size="128"><diff>', *runs, "</diff></superblock>"], size)
    end = (first + 1999) * BLOCK
    assert delta.unmapped == ((0, first * BLOCK), (end, size - end))
    assert delta.changed == tuple((start, BLOCK) for start in range(first * BLOCK, end, 2 * BLOCK))


def test_the_metadata_snapshot_of_another_program_is_left_alone(host):
    host.commands[RESERVE] = (1, "", "Device or resource busy")
    for _ in range(2):
        assert lvm.query_delta(host, VOLUME, VOLUME, BLOCK) is None
    assert host.ran == [VERSION, RESERVE] * 2


def test_one_that_a_dead_run_has_left_is_released(host):
    host.files[f"{THIN_METADATA.path}/vg-pool"] = b""
    host.commands.update({RELEASE: "", RESERVE: (1, "", "")})
    lvm.query_delta(host, VOLUME, VOLUME, BLOCK)
    assert host.ran == [VERSION, RELEASE, RESERVE]


@pytest.mark.parametrize(("root", "released"), [("17", ["vg/pool"]), ("-", [])])
def test_only_a_marked_snapshot_is_released_and_a_pool_that_is_not_active_keeps_its_mark(host, root, released):
    line = "{}-tpool: 0 8192 thin-pool 1 9/99 0/64 {} rw discard_passdown queue_if_no_space - 1\n"
    host.commands[dmsetup.THIN_POOLS_ARGV] = line.format("vg-pool", root) + line.format("my--vg-a--b", "23")
    host.commands[RELEASE] = ""
    host.files.update({f"{THIN_METADATA.path}/vg-{name}": b"" for name in ("pool", "inactive")})
    assert lvm.query_foreign_snapshots(host) == ["my-vg/a-b"]
    assert lvm.release_metadata_snapshots(host) == released
    assert host.ran.count(RELEASE) == len(released)
    assert host.list_names(THIN_METADATA.path) == ["vg-inactive"]


def test_a_thin_delta_that_misses_changes_is_not_asked(host):
    host.commands[VERSION] = "thin_delta 1.0.4\n"
    assert lvm.query_delta(host, VOLUME, VOLUME, BLOCK) is None
    assert host.ran == [VERSION]


@pytest.mark.parametrize(
    ("origins", "expected"),
    [
        ({"clone": ""}, False),
        ({"clone": "template", "template": ""}, False),
        ({"clone": "vg/plain"}, True),
        ({"clone": "template", "template": "vg/plain"}, True),
    ],
)
def test_only_an_origin_outside_of_the_pool_shows_through_a_volume(origins, expected):
    volumes = [VOLUME.replace(name=name, origin=origin) for name, origin in origins.items()]
    assert lvm.has_external_origin(volumes[0], volumes) is expected
