"""Parts of a disk, held against sets of bytes."""

from __future__ import annotations

import random

import pytest

from kvmha.policy.backups import byte_ranges

SIZE = 60


def draw_parts(chance):
    return [(chance.randrange(SIZE + 10), chance.randrange(9)) for _ in range(chance.randrange(8))]


def list_bytes(parts):
    return {byte for start, length in parts for byte in range(start, start + length)}


def check(parts, expected):
    assert list_bytes(parts) == expected
    assert byte_ranges.count_bytes(parts) == len(expected)
    assert all(sum(first) < second[0] for first, second in zip(parts, parts[1:]))
    assert all(length > 0 for _start, length in parts)


@pytest.mark.parametrize("seed", range(4))
def test_each_function_gives_the_bytes_that_sets_do(seed):
    chance = random.Random(seed)
    for _ in range(200):
        parts = draw_parts(chance)
        others = draw_parts(chance)
        own = list_bytes(parts)
        merged = byte_ranges.merge(parts)
        check(merged, own)
        check(byte_ranges.invert(parts, SIZE), set(range(SIZE)) - own)
        check(byte_ranges.subtract(parts, others), own - list_bytes(others))
        check(byte_ranges.widen(parts, 4), list_bytes((byte // 4 * 4, 4) for byte in own))
        for start, length in (part for part in others if part[1]):
            assert byte_ranges.covers(merged, start, length) == (list_bytes([(start, length)]) <= own)


def test_parts_are_joined_across_a_gap_of_at_most_that_length():
    assert byte_ranges.merge([(0, 1), (4, 1), (9, 1)], gap=3) == ((0, 5), (9, 1))
