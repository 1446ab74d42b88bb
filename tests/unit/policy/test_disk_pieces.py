"""Which pieces of a disk a backup reads: never one too few."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvmha.policy.backups import disk_pieces
from kvmha.policy.backups.disk_pieces import (
    SECOND,
    SMALLEST,
    ZEROS,
    count_pieces,
    piece_path,
    piece_size,
    piece_sizes,
)

GIB = 1 << 30
MIB = 1 << 20


@pytest.mark.parametrize(
    ("disk", "piece"),
    [(1, 4 * MIB), (100 * GIB, 4 * MIB), (512 * GIB, 4 * MIB), (600 * GIB, 16 * MIB), (5000 * GIB, 64 * MIB)],
)
def test_larger_disks_have_larger_pieces(disk, piece):
    assert piece_size(disk) == piece
    assert count_pieces(disk) <= 1 << 17


def test_pieces_in_the_order_of_their_paths_are_the_disk():
    paths = [piece_path("vda", index) for index in range(70_000)]
    assert paths == sorted(paths)
    assert paths[0] == "vda/000000/00"
    assert paths[257] == "vda/000001/01"


def test_the_last_piece_has_what_is_left():
    assert piece_sizes(9 * MIB) == [4 * MIB, 4 * MIB, MIB]


def stamps(size=16 * MIB, changed=(), zeros=()):
    """Return the second of each piece's time stamp after a backup at 100; ZEROS for a piece that is left out."""
    before = {index: (50 + index) * SECOND for index in range(count_pieces(size))}
    plan = disk_pieces.plan_pieces(
        size, changed=changed, zeros=zeros, before=before, span=(60, 100), checks_unchanged=False
    )
    return [plan.stamps.get(index, ZEROS * SECOND) // SECOND for index in before]


def test_what_did_not_change_keeps_its_time():
    assert stamps() == [50, 51, 52, 53]


def test_one_byte_on_a_border_touches_one_piece_and_two_bytes_two():
    assert stamps(changed=[(4 * MIB, 1)]) == [50, 100, 52, 53]
    assert stamps(changed=[(4 * MIB - 1, 2)]) == [100, 100, 52, 53]


def test_the_unknown_counts_as_changed():
    assert stamps(changed=None) == [100] * 4


def test_a_piece_within_a_hole_is_zeros_whatever_was_there():
    assert stamps(changed=None, zeros=[(3 * MIB, 6 * MIB)]) == [100, ZEROS, 100, 100]


@given(st.data())
def test_a_changed_byte_is_in_a_new_piece_or_a_hole(data):
    size = data.draw(st.integers(1, 40 * MIB))
    part = st.tuples(st.integers(0, size - 1), st.integers(1, size)).map(lambda p: (p[0], min(p[1], size - p[0])))
    changed = data.draw(st.lists(part, max_size=4))
    holes = data.draw(st.lists(part, max_size=4))
    result = stamps(size=size, changed=changed, zeros=holes)
    for start, length in changed:
        for byte in (start, start + length - 1, start + length // 2):
            assert result[byte // SMALLEST] in (100, ZEROS)
    for index, stamp in enumerate(result):
        first = index * SMALLEST
        last = min((index + 1) * SMALLEST, size)
        if stamp == ZEROS:
            covered = first
            for start, length in sorted(holes):
                if start <= covered:
                    covered = max(covered, start + length)
            assert covered >= last


@pytest.mark.parametrize("interval_s", [6 * 3600, 86_400, 7 * 86_400])
def test_every_piece_is_read_again_within_a_month_and_each_backup_has_its_share(interval_s):
    count = 500
    at = 1.8e9
    size = count * disk_pieces.SMALLEST
    stamps = disk_pieces.plan_pieces(size, changed=None, zeros=(), before={}, span=(0, at)).stamps
    # Every tenth was found to be zeros, and is left out.
    stamps = {index: stamp for index, stamp in stamps.items() if index % 10}
    unread = set(range(count))
    for _ in range(-(-disk_pieces.CHECK_S // interval_s)):
        plan = disk_pieces.plan_pieces(size, changed=(), zeros=(), before=stamps, span=(at, at + interval_s))
        assert plan.checked == {index for index, stamp in plan.stamps.items() if stamp != stamps.get(index)}
        assert 0 < len(plan.checked) <= count * interval_s / disk_pieces.CHECK_S + 4
        stamps = {index: stamp for index, stamp in plan.stamps.items() if index % 10}
        at = at + interval_s
        unread = unread - plan.checked
    assert unread == set()
