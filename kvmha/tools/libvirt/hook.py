"""kvmha's hook of libvirt, by which the target of a migration promotes the guest's DRBD disks."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PATH = "/etc/libvirt/hooks/qemu.d/kvmha"

DAEMONS = ("libvirtd.service", "virtqemud.service")
"""They look for hooks only at their start, and at a reload."""

REMEDY = "upgrade kvmha there; after pip also kvmha install-agents"


def is_installed(host: Host) -> bool:
    """Tell whether this node has the hook; libvirt runs only one that is executable."""
    try:
        return bool(host.mode_and_owner(PATH)[0] & 0o100)
    except OSError:
        return False
