"""kvmha's hook of libvirt, which makes the bridges of VLANs, and promotes DRBD disks on the target of a migration."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.host import Host

if TYPE_CHECKING:
    from kvmha.tools.domain.disks import Disk

PATH = "/etc/libvirt/hooks/qemu.d/kvmha"

DAEMONS = ("libvirtd.service", "virtqemud.service")
"""They look for hooks only at their start, and at a reload."""

REMEDY = "upgrade kvmha there; after pip also kvmha install-agents"

VLAN_MARK = "the bridges of its VLANs"
"""Words of a hook that makes them."""

SNAPSHOTS = "/var/lib/libvirt/qemu/snapshot"
"""Has a folder for each domain, with a file for each snapshot that libvirt knows."""

BITMAP_PREFIX = "kvmha-"
"""What the names of our checkpoints and bitmaps begin with."""


def has_snapshots(host: Host, domain: str) -> bool:
    """Tell without a call of libvirt whether a domain may have snapshots of libvirt."""
    return bool(host.list_names(f"{SNAPSHOTS}/{domain}"))


def can_open(disk: Disk) -> bool:
    """Tell whether the hook can remove a bitmap from a disk's qcow2 image: it gets no volume or secret from libvirt."""
    is_direct = disk.image.kind in ("file", "block") and not disk.image.encryption
    return is_direct and disk.is_written and disk.image.image_format == "qcow2"


def makes_vlans(node: Host) -> bool:
    """Tell whether the hook of a node, which may be another one, makes the bridges of VLANs. Raises CommandError."""
    script = 'test -x "$0" && grep -qF "$1" "$0"'
    return not node.run("sh", "-c", script, PATH, VLAN_MARK, timeout=20.0, ok=(0, 1)).rc


def is_installed(host: Host) -> bool:
    """Tell whether this node has the hook; libvirt runs only one that is executable."""
    try:
        return bool(host.mode_and_owner(PATH)[0] & 0o100)
    except OSError:
        return False
