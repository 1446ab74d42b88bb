"""The media, network interfaces and first boot device of a running guest."""

from __future__ import annotations

import contextlib
import ipaddress
import json

from kvmha.tools.domain import disk_elements, find_attribute, has_connected_agent
from kvmha.tools.libvirt.connection import LibvirtError
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.libvirt.traced_binding import qemu_binding

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any
    from xml.etree.ElementTree import Element

    from kvmha.policy.guests.guest import GuestIdentity

LOCKED = "timed out waiting to open tray"
"""libvirt has pressed the drive's button, and has waited five seconds for the guest."""

CLOSED = "is not open"
"""QEMU says so of the tray when libvirt removes or inserts a medium."""

TRAY_TIMEOUT_S = 5
AGENT_TIMEOUT_S = 2


class DeviceChanges(DiskChanges):
    """The other devices of a running guest. All methods raise LibvirtError, also if the guest is no longer there."""

    def update(self, guest: GuestIdentity, device: Element, *, is_forced: bool = False) -> None:
        """Give a drive its medium, or an interface its bridge; ``is_forced`` opens a tray that the guest has locked.

        A guest that resets its drive, as each firmware does, closes the tray without an event. From then on libvirt
        takes the tray for open, and never opens it again (seen with libvirt 9.0 and QEMU 7.2).
        """

        def act(libvirt: Any, domain: Any) -> None:
            flags = libvirt.VIR_DOMAIN_AFFECT_LIVE | libvirt.VIR_DOMAIN_DEVICE_MODIFY_FORCE * is_forced
            domain.updateDeviceFlags(disk_elements.format_element(device), flags)

        for _ in self._host.poll(TRAY_TIMEOUT_S, 0.5):
            try:
                return self._change(guest, act)
            except LibvirtError as error:
                if CLOSED not in str(error):
                    raise
            self._execute(guest, "blockdev-open-tray", id=find_attribute(device, "alias", "name"), force=is_forced)
        raise LibvirtError(f"says: {LOCKED}")

    def boot_once(self, guest: GuestIdentity, target: str) -> None:
        """Have a guest that has not run yet boot from a drive, and by its own order after its next reset.

        QEMU hands the order to the firmware at each reset (fw_cfg_machine_reset). libvirt counts from 1, and knows
        nothing of this, so the target of a migration has the guest's own order too.
        """
        drive = disk_elements.find_element(self.query_running(guest), target)
        if drive is None:
            raise LibvirtError(f"says: {guest.label} has no drive {target}")
        place = {"path": f"/machine/peripheral/{find_attribute(drive, 'alias', 'name')}", "property": "bootindex"}
        own = self._execute(guest, "qom-get", **place)
        self._execute(guest, "qom-set", **place, value=0)
        try:
            self._execute(guest, "system_reset")
        finally:
            self._execute(guest, "qom-set", **place, value=own)

    def query_addresses(self, guest: GuestIdentity, running: str) -> dict[str, tuple[str, ...]]:
        """Return IP addresses by MAC address: the guest agent's, else those of libvirt's leases and the node's ARP.

        libvirt's own question to an agent that was stopped would wait for ever.
        """

        def query(libvirt: Any, domain: Any) -> list[tuple[object, object]]:
            libvirt_qemu = qemu_binding(domain)
            # The guest writes the answer.
            with contextlib.suppress(libvirt.libvirtError, ValueError, KeyError, TypeError, AttributeError):
                if has_connected_agent(running):
                    command = '{"execute":"guest-network-get-interfaces"}'
                    answer = json.loads(libvirt_qemu.qemuAgentCommand(domain, command, AGENT_TIMEOUT_S, 0))["return"]
                    return [
                        (link.get("hardware-address"), each["ip-address"])
                        for link in answer
                        for each in link.get("ip-addresses", ())
                    ]
            pairs = []
            for source in ("LEASE", "ARP"):
                with contextlib.suppress(libvirt.libvirtError):
                    links = domain.interfaceAddresses(getattr(libvirt, f"VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_{source}"))
                    pairs += [(link["hwaddr"], each["addr"]) for link in links.values() for each in link["addrs"] or ()]
            return pairs

        return _group_addresses(self._change(guest, query))


def _group_addresses(pairs: Iterable[tuple[object, object]]) -> dict[str, tuple[str, ...]]:
    """Return the valid addresses by MAC address, each once, without those that hold on one link only."""
    by_mac: dict[str, dict[str, None]] = {}
    for mac, text in pairs:
        with contextlib.suppress(ValueError):
            address = ipaddress.ip_address(str(text).partition("%")[0])
            if not address.is_link_local:
                by_mac.setdefault(str(mac).lower(), {})[str(address)] = None
    return {mac: tuple(addresses) for mac, addresses in by_mac.items()}
