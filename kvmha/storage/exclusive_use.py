"""What a guest claims, under all names that it has on this node: links, device numbers, devices below devices."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.host import Host
from kvmha.policy.guests.guest_claims import STANDS_ON, Claim
from kvmha.storage.disks import find_disks
from kvmha.storage.image_files import read_named_files
from kvmha.tools.block import block_device
from kvmha.tools.domain.exclusive_use import disk_claims, other_claims


def read_claims(host: Host, xml: str) -> tuple[Claim, ...]:
    """Return the claims of a definition; storage whose server is away makes it wait. Raises DomainXmlError."""
    disks = []
    for disk in find_disks(host, xml):
        named = read_named_files(host, disk)
        disks.append(disk.replace(chain=(*disk.chain, *named.below)))
        disks += [disk.replace(image=part, chain=()) for part in named.parts]
    return tuple(each for claim in (*disk_claims(disks), *other_claims(xml)) for each in with_aliases(host, claim))


def with_aliases(host: Host, claim: Claim) -> Iterator[Claim]:
    """Yield a claim with what its path leads to, and one for the devices that a device stands on."""
    path = claim.keys[0]
    try:
        kind = host.kind(path) if path.startswith("/") else ""
        if kind == "block device":
            number = host.device_number(path)
            name, *below = [*block_device.walk_down(host, block_device.name_of_number(host, number))] or [str(number)]
            claim = claim.replace(keys=(*claim.keys, f"device {name}"))
            if below:
                yield Claim(use=STANDS_ON, label=claim.label, keys=tuple(f"device {name}" for name in below))
        elif kind:
            claim = claim.replace(keys=(*claim.keys, f"inode {host.inode(path)}"))
    except (OSError, ValueError):
        pass
    yield claim
