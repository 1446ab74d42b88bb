"""Snapshots within the images of a running guest: qcow2's internal ones, and RBD's own.

libvirt 9 makes an internal snapshot of a running guest only with its memory, and none of RBD. So QEMU's monitor makes
them, and libvirt knows nothing of them that could keep the guest from migrating.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.domain.disks import Disk
from kvmha.tools.libvirt.memory_bitmaps import MemoryBitmaps


class RunningSnapshots(MemoryBitmaps):
    """The snapshots of a running guest. All methods raise LibvirtError."""

    limit_s = 300.0

    def find_top_node(self, guest: GuestIdentity, disk: Disk) -> str:
        """Return the node that a disk of the running definition is attached to."""
        copy_on_read = f"libvirt-CoR-{disk.target}"
        names = {node["node-name"] for node in self._execute(guest, "query-named-block-nodes", flat=True)}
        return copy_on_read if copy_on_read in names else self.find_node(guest, disk.image.index)[0]

    def create_snapshots(self, guest: GuestIdentity, names: Mapping[str, str]) -> None:
        """Make a snapshot with its name in each node, of one instant: all of them, or none."""
        actions = [
            {"type": "blockdev-snapshot-internal-sync", "data": {"device": node, "name": name}}
            for node, name in names.items()
        ]
        self._execute(guest, "transaction", actions=actions)

    def remove_snapshot(self, guest: GuestIdentity, node: str, name: str) -> None:
        """Remove a snapshot."""
        self._execute(guest, "blockdev-snapshot-delete-internal-sync", device=node, name=name)
