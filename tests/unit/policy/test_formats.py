"""Lists and sizes in messages."""

from __future__ import annotations

import pytest

from kvmha.policy.values.formats import format_bytes, format_first, format_kib, format_list, format_mib
from kvmha.policy.values.units import GIB, KIB, MIB, TIB


@pytest.mark.parametrize(("names", "text"), [("", ""), ("a", "a"), ("ab", "a or b"), ("abc", "a, b or c")])
def test_the_conjunction_stands_before_the_last_name(names, text):
    assert format_list(iter(names), "or") == text


@pytest.mark.parametrize(("names", "text"), [("", ""), ("ab", "a, b"), ("abcde", "a, b and 3 more")])
def test_the_names_beyond_the_first_are_counted(names, text):
    assert format_first(iter(names), 2) == text


@pytest.mark.parametrize(("size", "text"), [(1, "1 KiB"), (128 * MIB, "128 MiB"), (GIB, "1.0 GiB")])
def test_a_size_has_its_largest_unit_and_is_never_rounded_to_nothing(size, text):
    assert format_bytes(size) == text


@pytest.mark.parametrize(("size", "text"), [(1023 * GIB, "1023.0 GiB"), (5 * TIB, "5.0 TiB")])
def test_a_large_amount_reads_the_same_in_whatever_it_was_counted(size, text):
    assert format_bytes(size) == format_kib(size / KIB) == format_mib(size / MIB) == text
