"""Whether a node stores data on dm-crypt, as sysfs shows it. Only commands are used, so the node may be another one.

lsblk cannot tell: its type "crypt" also stands for dm-integrity and dm-verity, which do not encrypt.
"""

from __future__ import annotations

import os

from kvmha.host import Host
from kvmha.tools.block import block_device, thin_pools

ENCRYPTING = ("CRYPT-LUKS", "CRYPT-PLAIN-")
"""How the UUIDs begin that cryptsetup gives to such devices."""

TIMEOUT_S = 30.0


def has_folder(host: Host, path: str) -> bool:
    """Tell whether a folder is on dm-crypt; never one of a server, Btrfs or ZFS. Raises CommandError."""
    number = int(host.run("stat", "--dereference", "--format=%d", "--", path, timeout=TIMEOUT_S).out)
    return _has_device(host, f"{block_device.BY_NUMBER}/{os.major(number)}:{os.minor(number)}")


def has_group(host: Host, group: str) -> bool:
    """Tell whether all devices of a volume group are: a thin pool may grow onto any. Raises CommandError."""
    numbers = thin_pools.query_devices(host, group)
    return bool(numbers) and all(_has_device(host, f"{block_device.BY_NUMBER}/{number}") for number in numbers)


def _has_device(host: Host, folder: str) -> bool:
    """Tell whether each way down from a device, by its folder in sysfs, passes dm-crypt."""
    if host.run("cat", f"{folder}/dm/uuid", timeout=TIMEOUT_S, ok=(0, 1)).out.startswith(ENCRYPTING):
        return True
    below = host.run("ls", "-1", f"{folder}/slaves", timeout=TIMEOUT_S, ok=(0, 2)).out.split()
    return bool(below) and all(_has_device(host, f"{block_device.BLOCK}/{name}") for name in below)
