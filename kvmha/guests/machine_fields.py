"""The fields of ``kvmha guest create`` that become the guest's machine."""

from __future__ import annotations

from kvmha.errors import UserError

LEAST_MEMORY_MIB = 16

EXPECTED = {
    "memory": "MiB, such as 4096",
    "vcpu": "a number, such as 2",
    "disk": "a DRBD resource, or the path of a device or file that all nodes reach",
    "network": "a bridge, such as br0, or none",
    "image": "the path of a disk image, such as that of a cloud",
    "iso": "the path of an installer's ISO image",
    "size": "the size of a new file, such as 80G",
    "user-data": "the path of a file for cloud-init",
    "network-config": "the path of a file for cloud-init with the guest's addresses",
    "os": "a name that virt-install --osinfo list prints, such as debian12",
    "firmware": "bios or uefi",
    "secure-boot": "true or false",
    "tpm": "true or false",
}
"""The fields that become the guest's machine, and what is right for each."""


def check_memory(guest: str, mib: int) -> int:
    """Return a guest's memory as it was typed. Raises UserError if no system boots in it, as where GiB were meant."""
    if mib < LEAST_MEMORY_MIB:
        raise UserError(f"{guest}: memory: too small: {mib} (expected MiB, such as {mib * 1024} for {mib} GiB)")
    return mib
