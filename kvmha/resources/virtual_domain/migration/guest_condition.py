"""Measure a running guest through libvirt for some seconds: what it has, its clock, and its performance."""

from __future__ import annotations

from kvmha.policy.migration import guest_performance
from kvmha.policy.migration.migrated_guest import CLOCK_STEP_S, GuestCondition
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.domain import traits as domain_traits
from kvmha.tools.libvirt import LibvirtError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.tools.libvirt import Libvirt

LEAST_S = 1.0
"""Seconds for which performance has to be measured at least."""


class ConditionReader:
    """One measurement, which begins at once. libvirt's silence leaves it without values."""

    def __init__(self, host: Host, libvirt: Libvirt, guest: GuestIdentity) -> None:
        self._host = host
        self._libvirt = libvirt
        self._guest = guest
        self._begun_at = host.now()
        self._xml: str | None = None
        try:
            # A small guest may leave within a second, and libvirt then has its stopped definition or none. Counters
            # show that it still ran when this was read.
            self._xml = libvirt.live_definition(guest)
            self._counters = libvirt.counters(guest)
        except LibvirtError:
            self._counters = None

    def finish(self) -> GuestCondition:
        """Return what is known of the guest."""
        if self._counters is None or self._xml is None:
            return GuestCondition()
        self._host.sleep(max(self._begun_at + LEAST_S - self._host.now(), 0.0))
        condition = GuestCondition()
        try:
            condition = condition.replace(traits=domain_traits.parse_traits(self._xml))
            counters = self._libvirt.counters(self._guest)
            condition = condition.replace(performance=guest_performance.measure_performance(self._counters, counters))
            if has_connected_agent(self._xml):
                condition = condition.replace(clock_offset_s=self._read_clock_offset())
        except (LibvirtError, ValueError):
            # What was read before that is known all the same.
            return condition
        return condition

    def _read_clock_offset(self) -> float | None:
        asked_at = self._host.wall_clock()
        guest_time = self._libvirt.guest_time(self._guest)
        took = self._host.wall_clock() - asked_at
        # It is of some moment in between, so that a slow answer says nothing.
        return None if guest_time is None or took >= CLOCK_STEP_S else guest_time - asked_at - took / 2
