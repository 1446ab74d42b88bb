"""Plug, unplug, grow and copy the disks of a running guest."""

from __future__ import annotations

import json

from kvmha.policy.values.units import MIB
from kvmha.tools.domain import disk_elements, find_attribute, parse_tree
from kvmha.tools.libvirt.connection import LibvirtError
from kvmha.tools.libvirt.memory_bitmaps import MemoryBitmaps

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar
    from xml.etree.ElementTree import Element

    from kvmha.policy.guests.guest import GuestIdentity

    T = TypeVar("T")

CHANGE_LIMIT = 120.0
"""Seconds for a change: QEMU first completes what the guest has under way."""

SWITCH_URI = "urn:kvmha:disk-switch:1"
"""The name space of the mark that a guest has while it is paused for the switch to a disk's copy."""

NO_SLOT = "No more available PCI slots"

UNPLUGGING = "already in the process of unplug"

STALE_OWNER = "Setting different DAC user or group"
"""Of a device that the guest has had until the end of a copy. With AppArmor, libvirt 9.0 fails to take it back then
("unknown mirror job type"), and its node in the guest's own /dev goes on counting as used."""

FORGET_DEVICE = """\
node=/proc/$(cat "/run/libvirt/qemu/$0.pid")/root$1
test -b "$node" && test -b "$1" && test ! "$node" -ef "$1" && rm -- "$node"
"""


def forget_device_argv(guest: GuestIdentity, device: str) -> tuple[str, ...]:
    """Remove a device from a guest's own /dev, where libvirt makes it again. It fails if that is the host's /dev."""
    return ("sh", "-c", FORGET_DEVICE, guest.name, device)


class DiskChanges(MemoryBitmaps):
    """The disks of a running guest. All methods raise LibvirtError, also if the guest is no longer there."""

    def query_running(self, guest: GuestIdentity) -> str:
        """Return the definition that the guest runs with."""
        return self._change(guest, lambda _libvirt, domain: str(domain.XMLDesc(0)))

    def query_size(self, guest: GuestIdentity, target: str) -> int:
        """Return the bytes that the guest sees of a disk."""
        return self._change(guest, lambda _libvirt, domain: int(domain.blockInfo(target)[0]))

    def attach(self, guest: GuestIdentity, disk: str) -> None:
        """Plug a device in, such as a ``<disk>`` or its ``<controller>``."""
        self._change(guest, lambda libvirt, domain: domain.attachDeviceFlags(disk, libvirt.VIR_DOMAIN_AFFECT_LIVE))

    def request_detach(self, guest: GuestIdentity, target: str) -> None:
        """Ask the guest to release a disk. It may do so later, or never."""
        disk = disk_elements.find_element(self.query_running(guest), target)
        if disk is not None:
            self.request_release(guest, disk)

    def request_release(self, guest: GuestIdentity, device: Element) -> None:
        """Do the same for any device of the running definition."""
        alias = find_attribute(device, "alias", "name")
        try:
            self._change(guest, lambda libvirt, domain: domain.detachDeviceAlias(alias, libvirt.VIR_DOMAIN_AFFECT_LIVE))
        except LibvirtError as error:
            if UNPLUGGING not in str(error):
                raise

    def resize(self, guest: GuestIdentity, target: str, size: int) -> None:
        """Give a disk that many bytes, and tell the guest. It shrinks just as well; a device must have them."""
        self._change(
            guest, lambda libvirt, domain: domain.blockResize(target, size, libvirt.VIR_DOMAIN_BLOCK_RESIZE_BYTES)
        )

    def start_copy(self, guest: GuestIdentity, target: str, destination: str) -> None:
        """Begin to copy a disk, at 1 MiB/s, into a ``<disk>`` of the same size; the guest's writes wait for both."""

        def act(libvirt: Any, domain: Any) -> None:
            flags = libvirt.VIR_DOMAIN_BLOCK_COPY_REUSE_EXT | libvirt.VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
            flags |= libvirt.VIR_DOMAIN_BLOCK_COPY_SYNCHRONOUS_WRITES
            domain.blockCopy(target, destination, {libvirt.VIR_DOMAIN_BLOCK_COPY_BANDWIDTH: MIB}, flags)

        self._change(guest, act)

    def keep_holes(self, guest: GuestIdentity, index: str) -> None:
        """Have QEMU make holes in a copy where it would write zeros.

        libvirt opens a copy with the settings of the disk that is copied, and QEMU finds no holes in a device.
        """
        nodes = {node["node-name"]: node for node in self._execute(guest, "query-named-block-nodes", flat=True)}
        storage = f"libvirt-{index}-storage"
        node = nodes.get(f"libvirt-{index}-format") or nodes.get(storage)
        if node is None:
            raise LibvirtError(f"shows no QEMU block node libvirt-{index}-* for the copy of the disk")
        # QEMU wants all options again that the node was opened with.
        source: dict[str, object]
        if node["node-name"] != storage:
            source = {"file": storage, **({"backing": None} if node["drv"] == "qcow2" else {})}
        elif node["file"].startswith("json:"):
            # From libvirt 10 on, a raw image has no node for its format.
            source = json.loads(node["file"].removeprefix("json:"))
        else:
            path = f"devices/disk/mirror/source[@index='{index}']/../../driver"
            aio = find_attribute(parse_tree(self.query_running(guest)), path, "io")
            source = {"filename": node["file"], **({"aio": aio} if aio else {})}
        options = {
            **source,
            "driver": node["drv"],
            "node-name": node["node-name"],
            "discard": "unmap",
            "detect-zeroes": "unmap",
            "cache": {"direct": node["cache"]["direct"], "no-flush": node["cache"]["no-flush"]},
        }
        self._execute(guest, "blockdev-reopen", options=[options])

    def set_copy_speed(self, guest: GuestIdentity, target: str, bandwidth_mib_s: int) -> None:
        """Limit a copy; 0 is no limit."""
        self._change(guest, lambda _libvirt, domain: domain.blockJobSetSpeed(target, bandwidth_mib_s, 0))

    def query_progress(self, guest: GuestIdentity, target: str) -> tuple[int, int]:
        """Return the bytes that a copy has done, and all that it has to do; zeros without a copy."""
        job = self._change(guest, lambda _libvirt, domain: dict(domain.blockJobInfo(target, 0)))
        return job.get("cur", 0), job.get("end", 0)

    def cancel_copy(self, guest: GuestIdentity, target: str) -> None:
        """End a copy; the guest goes on with the disk that it had."""
        self._change(guest, lambda _libvirt, domain: domain.blockJobAbort(target, 0))

    def pivot(self, guest: GuestIdentity, target: str) -> None:
        """End a copy that is ready; the guest goes on with the copy."""
        self._change(
            guest, lambda libvirt, domain: domain.blockJobAbort(target, libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
        )

    def pause_for_switch(self, guest: GuestIdentity) -> None:
        """Mark a guest with SWITCH_URI, and pause it. QEMU flushes all images then, also copies."""

        def act(libvirt: Any, domain: Any) -> None:
            kind = libvirt.VIR_DOMAIN_METADATA_ELEMENT
            where = libvirt.VIR_DOMAIN_AFFECT_LIVE
            domain.setMetadata(kind, "<paused/>", "kvmha-disk", SWITCH_URI, where)
            domain.suspend()

        self._change(guest, act)

    def resume_after_switch(self, guest: GuestIdentity) -> None:
        """Have a guest go on that ``pause_for_switch`` has paused, and remove its mark; any other stays as it is."""

        def act(libvirt: Any, domain: Any) -> None:
            if SWITCH_URI in domain.XMLDesc(0):
                if tuple(domain.state()) == (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER):
                    domain.resume()
                kind = libvirt.VIR_DOMAIN_METADATA_ELEMENT
                where = libvirt.VIR_DOMAIN_AFFECT_LIVE
                domain.setMetadata(kind, None, None, SWITCH_URI, where)

        self._change(guest, act)

    def _change(self, guest: GuestIdentity, act: Callable[[Any, Any], T]) -> T:
        def on_active(libvirt: Any, domain: Any) -> tuple[T] | None:
            return (act(libvirt, domain),) if domain.isActive() else None

        answer = self._on_domain(guest, on_active, limit=CHANGE_LIMIT)
        if answer is None:
            raise LibvirtError(f"says: {guest.label} no longer runs on that node")
        return answer[0]
