"""What people copy from different tools means the same."""

from __future__ import annotations

import pytest

from kvmha.policy.guests import normalize

UUID = "c2177883-f1bb-47f0-914d-32a22e3a8804"


@pytest.mark.parametrize(
    ("text", "usual"),
    [
        ("0000:03:00.0", "0000:03:00.0"),
        ("03:00.0", "0000:03:00.0"),
        ("AF:1F.7", "0000:af:1f.7"),
        ("pci_0000_03_00_0", "0000:03:00.0"),
        ("0x0000:0x03:0x0a.0x0", "0000:03:0a.0"),
        ("10000:e1:00.0", "10000:e1:00.0"),
        ("1D6B:0104", "1d6b:0104"),
        ("0x1d6b:0x0104", "1d6b:0104"),
        (UUID.upper(), UUID),
        (UUID.replace("-", ""), UUID),
        (f"mdev_{UUID.replace('-', '_')}", UUID),
        (f"mdev_{UUID.replace('-', '_')}_0000_00_02_0", UUID),
        ("03:00", ""),
        ("eth0", ""),
        ("03:20.0", ""),
        ("03:00.8", ""),
        ("", ""),
    ],
)
def test_a_device_has_one_spelling(text, usual):
    assert normalize.normalize_device(text) == usual


@pytest.mark.parametrize(
    ("text", "usual"), [("/srv//guests/", "/srv/guests"), ("/", "/"), ("pool", "pool"), ("/dev/vg0", "/dev/vg0")]
)
def test_a_path_has_one_spelling(text, usual):
    assert normalize.normalize_path(text) == usual
