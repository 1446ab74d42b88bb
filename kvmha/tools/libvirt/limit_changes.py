"""The limits of a running guest. They last until its QEMU ends, and migrate with it."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.rate_limits import BANDWIDTH, BANDWIDTH_STEP, CPU
from kvmha.tools.domain import interfaces
from kvmha.tools.domain.rate_limits import DIRECTIONS, IOTUNE, QUOTA_PER_PERCENT, read_limits, with_limits
from kvmha.tools.libvirt.connection import LibvirtError
from kvmha.tools.libvirt.device_changes import DeviceChanges

NO_QUOTA = -1
"""libvirt takes 0 for "as it is"."""


class LimitChanges(DeviceChanges):
    """What sets them. Raises LibvirtError, also if the guest is no longer there."""

    def set_limits(self, guest: GuestIdentity, wanted: Mapping[str, int]) -> None:
        """Set those of these limits that the guest does not have yet, and read them back."""
        running = self.query_running(guest)
        now = read_limits(running)
        for name, value in wanted.items():
            if now.get(name, value) != value:
                self._set_limit(guest, running, name, value)
        now = read_limits(self.query_running(guest))
        if ignored := [name for name, value in wanted.items() if now.get(name) != value]:
            raise LibvirtError(f"has ignored {', '.join(ignored)}")

    def _set_limit(self, guest: GuestIdentity, running: str, name: str, value: int) -> None:
        kind, _, device = name.partition(".")
        if kind == BANDWIDTH:
            self._set_bandwidth(guest, running, name, value)
        elif kind == CPU:
            self._tune(guest, "setSchedulerParametersFlags", {"vcpu_quota": value * QUOTA_PER_PERCENT or NO_QUOTA})
        else:
            self._tune(guest, "setBlockIoTune", device, {IOTUNE[kind]: value})

    def _set_bandwidth(self, guest: GuestIdentity, running: str, name: str, value: int) -> None:
        """Update the interface: since libvirt's commit 124c53169e, setInterfaceParameters leaves tc's rules for a 0."""
        mac = name.partition(".")[2]
        interface = interfaces.find_element(with_limits(running, {name: value}), mac)
        assert interface is not None, "it has the limit"
        try:
            self.update(guest, interface)
        except LibvirtError:
            # What tc has done before its error stays, and no definition shows it (seen with libvirt 9.0).
            average = (read_limits(running)[name] or 0) // BANDWIDTH_STEP
            with contextlib.suppress(LibvirtError):
                self._tune(guest, "setInterfaceParameters", mac, {f"{each}.average": average for each in DIRECTIONS})
            raise

    def _tune(self, guest: GuestIdentity, call: str, *arguments: object) -> None:
        self._change(guest, lambda libvirt, domain: getattr(domain, call)(*arguments, libvirt.VIR_DOMAIN_AFFECT_LIVE))
