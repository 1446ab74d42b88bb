"""What a guest uses, under all names that it has on this node: links, device numbers, devices below devices."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.host import Host
from kvmha.policy.guests.guest_uses import STANDS_ON, Use
from kvmha.storage.disks import find_disks
from kvmha.storage.image_files import read_named_files
from kvmha.tools.block import block_device
from kvmha.tools.domain.exclusive_use import disk_uses, other_uses


def read_uses(host: Host, xml: str) -> tuple[Use, ...]:
    """Return what a definition uses; storage whose server is away makes it wait. Raises DomainXmlError."""
    disks = []
    for disk in find_disks(host, xml):
        named = read_named_files(host, disk)
        disks.append(disk.replace(chain=(*disk.chain, *named.below)))
        disks += [disk.replace(image=part, chain=()) for part in named.parts]
    return tuple(each for used in (*disk_uses(disks), *other_uses(xml)) for each in with_aliases(host, used))


def with_aliases(host: Host, used: Use) -> Iterator[Use]:
    """Yield a use with what its path leads to, and one for the devices that a device stands on."""
    path = used.keys[0]
    try:
        kind = host.kind(path) if path.startswith("/") else ""
        if kind == "block device":
            number = host.device_number(path)
            name, *below = [*block_device.walk_down(host, block_device.name_of_number(host, number))] or [str(number)]
            used = used.replace(keys=(*used.keys, f"device {name}"))
            if below:
                yield Use(use=STANDS_ON, label=used.label, keys=tuple(f"device {name}" for name in below))
        elif kind:
            used = used.replace(keys=(*used.keys, f"inode {host.inode(path)}"))
    except (OSError, ValueError):
        pass
    yield used
