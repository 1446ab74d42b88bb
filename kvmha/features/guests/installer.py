"""Which system an installer's ISO image has, where ``os=`` does not say it; and which drivers another has."""

from __future__ import annotations

import contextlib
import os
import re

from kvmha.actions.images import formats
from kvmha.host import CommandError, Host
from kvmha.tools.guest_images import virt_install

# virt-install gives the first virtio, and the second SATA and e1000e, for which its installer has drivers.
LINUX = "linux2022"
WINDOWS = "win10"

DESCRIPTOR = slice(formats.DESCRIPTORS, formats.HEAD_BYTES)
"""The primary volume descriptor, with the names of the volume and of its publisher (ECMA-119)."""

HEAD_BYTES = 2 << 20
"""The folders of an image come before its files, and its root is the first of them."""

WINDOWS_NAMES = re.compile(rb"MICROSOFT|_(X64|X86|A64)FRE")

WINDOWS_FILES = re.compile(rb"BOOTMGR|SETUPLDR\.BIN|\x08bootmgr")
"""Its boot loaders, as ISO 9660 and UDF write a name. A remastered image has other names."""


def detect(host: Host, iso: str) -> str:
    """Return the system that libosinfo recognises, or nothing: it knows none that is newer than the host."""
    with contextlib.suppress(CommandError):
        return virt_install.detect_os(host, os.path.abspath(iso))
    return ""


def guess(host: Host, iso: str) -> str:
    """Return WINDOWS or LINUX. The installers of other systems of today have the drivers of virtio too."""
    with contextlib.suppress(OSError):
        head = host.read_bytes(iso, HEAD_BYTES)
        if WINDOWS_NAMES.search(head[DESCRIPTOR].upper()) or WINDOWS_FILES.search(head):
            return WINDOWS
    return LINUX


def has_virtio_drivers(host: Host, iso: str) -> bool:
    """Tell whether an ISO image is that of Windows' drivers for virtio, whose volume is named virtio-win-VERSION."""
    with contextlib.suppress(OSError):
        return b"VIRTIO" in host.read_bytes(iso, DESCRIPTOR.stop)[DESCRIPTOR].upper()
    return False
