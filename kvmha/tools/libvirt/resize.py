"""More memory and processors for a running guest. They last until its QEMU ends, and migrate with it."""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt import Libvirt

PLUG_LIMIT = 60.0
"""Seconds; libvirt waits half a minute for another job of the guest."""


class GuestResize(Libvirt):
    """What plugs them in. Methods tell whether the guest was there, and raise LibvirtError."""

    def add_memory(self, guest: GuestIdentity, mib: int, slot: int) -> bool:
        """Plug in a memory module. Of two commands that have found the same slot free, libvirt refuses the second."""
        target = f"<target><size unit='MiB'>{mib}</size><node>0</node></target>"
        xml = f"<memory model='dimm'>{target}<address type='dimm' slot='{slot}'/></memory>"
        return (
            self._on_domain(
                guest, lambda libvirt, domain: domain.attachDeviceFlags(xml, libvirt.VIR_DOMAIN_AFFECT_LIVE), PLUG_LIMIT
            )
            == 0
        )

    def set_vcpus(self, guest: GuestIdentity, count: int) -> bool:
        """Plug in processors until the guest has so many."""
        return (
            self._on_domain(
                guest, lambda libvirt, domain: domain.setVcpusFlags(count, libvirt.VIR_DOMAIN_AFFECT_LIVE), PLUG_LIMIT
            )
            == 0
        )
