"""The sizes of a new thin pool, and when the guests of one that fills up pause and go on."""

from __future__ import annotations

import pytest

from kvmha.policy.disks import thin_layout, thin_room
from kvmha.policy.disks.thin_room import Space

TB = 10**12


@pytest.mark.parametrize(
    ("size", "chunk_kib", "metadata_mib"),
    [(256 << 20, 64, 8), (TB, 64, 1863), (8 * TB, 64, 14902), (16 * TB, 128, 14902), (30 * TB, 256, 13970),
     (60 * TB, 256, 16128), (100 * TB, 512, 16128)],
)  # fmt: skip
def test_a_pool_gets_the_smallest_chunks_that_its_metadata_can_hold(size, chunk_kib, metadata_mib):
    assert thin_layout.choose_sizes(size) == (chunk_kib << 10, metadata_mib << 20)


def test_a_node_whose_sectors_are_not_known_differs_from_none():
    assert not thin_layout.find_sector_error({"n1": 4096, "n2": 0, "n3": 4096})


@pytest.mark.parametrize(
    ("free", "growth", "pauses"),
    [(1, 0, False), (4000, 1, True), (5000, 1, False), (40_000, 15_000, True), (40_000, 10_000, False),
     (60_000, 500_000, False)],
)  # fmt: skip
def test_guests_pause_only_if_the_pool_is_tight_and_grows_towards_its_end(free, growth, pauses):
    space = Space(used=1_000_000 - free, total=1_000_000)
    assert thin_room.is_about_to_fill(space, used_before=space.used - growth, elapsed_s=15) == pauses


@pytest.mark.parametrize(("free", "goes_on"), [(30_000, False), (31_000, False), (35_000, True), (51_000, True)])
def test_guests_go_on_only_when_room_was_made(free, goes_on):
    assert thin_room.has_room_again(Space(used=1_000_000 - free, total=1_000_000), free_at_pause=30_000) == goes_on
