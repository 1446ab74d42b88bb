"""Bitmaps of written blocks in QEMU's memory, for disks that have no room for one: raw images and devices.

libvirt has no call for them, so they are made by QEMU's monitor, and libvirt notes that in the guest's log as a taint
(custom-monitor). Its own jobs pass over bitmaps that are not persistent. They end with the process: a stop and a
migration drop them.
"""

from __future__ import annotations

import contextlib
import json

from kvmha.tools.libvirt import Libvirt, LibvirtError
from kvmha.tools.libvirt.connection import CALL_LIMIT
from kvmha.tools.libvirt.traced_binding import qemu_binding

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from kvmha.policy.guests.guest import GuestIdentity

CONTEXT = "qemu:dirty-bitmap:"
"""What QEMU calls a bitmap in an export, before its name."""

LAYERS = ("format", "slice-sto", "storage")
"""The ends of the names of an image's nodes, from the guest's side on; libvirt 10 has no format node for raw."""


class MemoryBitmaps(Libvirt):
    """The bitmaps of a running guest. All methods raise LibvirtError."""

    limit_s = CALL_LIMIT
    """For one command of the monitor."""

    def find_node(self, guest: GuestIdentity, index: str) -> tuple[str, tuple[str, ...]]:
        """Return the node through which all writes to an image go, and the names of its bitmaps.

        ``index`` is that of the disk's source in the running definition.
        """
        nodes = {node["node-name"]: node for node in self._execute(guest, "query-named-block-nodes", flat=True)}
        for name in (f"libvirt-{index}-{layer}" for layer in LAYERS):
            if name in nodes:
                return name, tuple(bitmap.get("name", "") for bitmap in nodes[name].get("dirty-bitmaps", ()))
        raise LibvirtError(f"shows no QEMU block node libvirt-{index}-* for a disk of {guest.label}")

    def add_bitmap(self, guest: GuestIdentity, node: str, name: str) -> None:
        """Have QEMU note what is written from now on."""
        self._execute(guest, "block-dirty-bitmap-add", node=node, name=name)

    def remove_bitmap(self, guest: GuestIdentity, node: str, name: str) -> None:
        """Remove a bitmap."""
        self._execute(guest, "block-dirty-bitmap-remove", node=node, name=name)

    @contextlib.contextmanager
    def exported(self, guest: GuestIdentity, node: str, name: str, copy: str) -> Iterator[None]:
        """Have the server of the guest's backup job offer a copy of a bitmap; the export is called as the copy.

        The bitmap goes on noting, so a backup that fails loses nothing. The caller removes the copy.
        """
        self._execute(guest, "block-dirty-bitmap-add", node=node, name=copy, disabled=True)
        self._execute(guest, "block-dirty-bitmap-merge", node=node, target=copy, bitmaps=[name])
        self._execute(guest, "block-export-add", type="nbd", id=copy, name=copy, node_name=node, bitmaps=[copy])
        try:
            yield
        finally:
            # It ends with the job's server anyway.
            with contextlib.suppress(LibvirtError):
                self._execute(guest, "block-export-del", id=copy, mode="hard")

    def _execute(self, guest: GuestIdentity, command: str, **arguments: object) -> Any:
        words = {name.replace("_", "-"): value for name, value in arguments.items()}

        def act(_libvirt: Any, domain: Any) -> Any:
            libvirt_qemu = qemu_binding(domain)
            return libvirt_qemu.qemuMonitorCommand(domain, json.dumps({"execute": command, "arguments": words}), 0)

        answer = json.loads(self._on_domain(guest, act, self.limit_s) or "{}")
        if "return" not in answer:
            raise LibvirtError(f"says: {command}: {answer.get('error', {}).get('desc', 'the guest is not here')}")
        return answer["return"]
