"""Times and sizes as people write them."""

from __future__ import annotations

import pytest

from kvmha.policy.values.units import GIB, MIB, parse_duration, parse_size


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90s", 90),
        ("30m", 1800),
        ("1d", 86_400),
        ("2 weeks", 1_209_600),
        ("24h", 86_400),
        ("1 day", 86_400),
        ("2w", 1_209_600),
        ("90 min", 5400),
    ],
)
def test_a_time_is_read(text, seconds):
    assert parse_duration(text) == seconds


@pytest.mark.parametrize("text", ["", "h", "30", "1M", "24H", "1h30m", "1 month", "-1h", "1.5h", "\u0663h", "1h\n"])
def test_what_is_not_a_time_is_refused(text):
    with pytest.raises(ValueError, match=f"^{text}$"):
        parse_duration(text)


@pytest.mark.parametrize("text", ["4G", "4 GiB", "4096M", "4g", "4096"])
def test_a_size_is_read(text):
    assert parse_size(text, bare_unit=MIB) == 4 * GIB


@pytest.mark.parametrize("text", ["4", "4GB", "G", "-4G", "1.5G", "9" * 20 + "G"])
def test_what_is_not_a_size_is_refused(text):
    with pytest.raises(ValueError, match=f"^{text}$"):
        parse_size(text)
