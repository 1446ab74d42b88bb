"""One spelling for addresses of devices and for paths, so that they can be compared as text."""

from __future__ import annotations

import re

PCI_ADDRESS = re.compile(
    r"(?:pci_)?(?:(?:0x)?([0-9a-f]{1,8})[:_])?(?:0x)?([0-9a-f]{1,2})[:_](?:0x)?([01]?[0-9a-f])[._](?:0x)?([0-7])"
)
"""03:00.0 and 0000:03:00.0 (lspci), pci_0000_03_00_0 (virsh nodedev-list), 0x0000:0x03:0x00.0x0 (a definition)."""

USB_ID = re.compile(r"(?:0x)?([0-9a-f]{4}):(?:0x)?([0-9a-f]{4})")
"""1d6b:0104 (lsusb), 0x1d6b:0x0104 (a definition)."""

MEDIATED_UUID = re.compile(
    r"(?:mdev_)?([0-9a-f]{8})[-_]?([0-9a-f]{4})[-_]?([0-9a-f]{4})[-_]?([0-9a-f]{4})[-_]?([0-9a-f]{12})(?:_[0-9a-f_]+)?"
)
"""A UUID with dashes or without, and the name that virsh nodedev-list has for it, with its parent's address or not."""


def normalize_device(text: str) -> str:
    """Return a host's device as 0000:03:00.0 (PCI), 1d6b:0104 (USB) or a UUID; empty for what is none of them."""
    address = text.strip().lower()
    match = PCI_ADDRESS.fullmatch(address)
    if match:
        domain, bus, slot, function = (int(part or "0", 16) for part in match.groups())
        return f"{domain:04x}:{bus:02x}:{slot:02x}.{function:x}"
    match = USB_ID.fullmatch(address)
    if match:
        return ":".join(match.groups())
    match = MEDIATED_UUID.fullmatch(address)
    return "-".join(match.groups()) if match else ""


def normalize_path(text: str) -> str:
    """Return an absolute path without slashes that mean nothing; any other text, such as a pool's name, as it is."""
    return "/" + "/".join(part for part in text.split("/") if part) if text.startswith("/") else text
