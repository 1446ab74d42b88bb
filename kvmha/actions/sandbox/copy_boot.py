"""Watch a guest's copy until its service or its guest agent answers, or it has booted."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from kvmha.actions.sandbox.copy_network import ProofNetwork
from kvmha.host import Host
from kvmha.policy.backups.backup_records import ANSWERS, BOOTED, FAILED, UNKNOWN
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.tools.libvirt import Libvirt, LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.statistics import DomainStatistics
from kvmha.tools.qemu import qemu_process

if TYPE_CHECKING:
    from kvmha.actions.sandbox.copy_group import GuestCopy
    from kvmha.policy.backups.backup_records import ProofState

STEADY_S = 20.0
"""Seconds between the first and the last write of a system that has started. A boot loader writes once, if at all, and
one that fails early is reset before."""

KERNEL_BYTES = 1 << 20
"""A guest that has read less than this, and written nothing, has found nothing to boot."""

RESTARTS = 2
"""How often a guest may restart or end by itself, as after a repair of its file systems."""

STILL = (3, 7)
"""The states of a guest that is paused, as after an I/O error, or asleep (virDomainState)."""


class BootResult(Record):
    """What came of a start."""

    state: ProofState
    at: float
    """When that was seen, by the monotonic clock."""
    message: str = ""
    """Why it failed, or what did not answer."""
    is_by_service: bool = False


class Activity(Record):
    """What a guest has done since its last start; times are those of the monotonic clock."""

    read: float = 0.0
    written: float = 0.0
    """Bytes."""
    first_write_at: float | None = None
    booted_at: float | None = None
    """When it had written for as long as only a system does."""
    agent_at: float | None = None
    """When its guest agent answered first."""

    def with_sample(self, statistics: DomainStatistics, now: float) -> Activity:
        """Return the same with what its disks have counted now."""
        disks = statistics.disks.values()
        read, written = (sum(disk.get(name, 0) for disk in disks) for name in ("read_bytes", "write_bytes"))
        if written <= self.written:
            return self.replace(read=read)
        first = now if self.first_write_at is None else self.first_write_at
        booted = now if self.booted_at is None and now - first >= STEADY_S else self.booted_at
        return self.replace(read=read, written=written, first_write_at=first, booted_at=booted)


class BootWatch:
    """One copy on its way to the best that it can show: its service, else its guest agent, else its writes."""

    def __init__(
        self,
        host: Host,
        libvirt: Libvirt,
        copy: GuestCopy,
        network: ProofNetwork,
        *,
        start: Callable[[], None],
        limit_s: float,
    ) -> None:
        self._host = host
        self._libvirt = libvirt
        self._copy = copy
        self._network = network
        self._start = start
        self._limit_s = limit_s
        self._begun = host.now()
        self._activity = Activity()
        self._restarts = 0
        self._service_error: str | None = None

    def start(self) -> BootResult | None:
        """Start the copy; return a result if libvirt refuses. Raises LibvirtUnreachable, CommandError."""
        return self._or_refusal(self._start)

    def query(self) -> BootResult | None:
        """Ask its service and its guest agent, which may take seconds; return a result if that settles it."""
        return self._or_refusal(self._query)

    def _or_refusal(self, call: Callable[[], BootResult | None]) -> BootResult | None:
        try:
            return call()
        except LibvirtUnreachable:
            raise
        except LibvirtError as error:
            return _failure(self._host, f"libvirt {error}")

    def _query(self) -> BootResult | None:
        host = self._host
        guest = self._copy.guest
        if self._network.has_service(guest):
            self._service_error = self._network.service_error(guest)
            if self._service_error is None:
                return BootResult(state=ANSWERS, at=host.now(), is_by_service=True)
        if self._activity.agent_at is None and _does_agent_answer(host, self._libvirt, self._copy.identity):
            self._activity = self._activity.replace(agent_at=host.now())
        return None

    def add_sample(self, statistics: DomainStatistics | None) -> BootResult | None:
        """Return the result, if there is one by now. A copy that has ended has no statistics, and is started again."""
        host = self._host
        copy = self._copy
        limit_s = self._limit_s
        took_s = host.now() - self._begun
        if statistics is None:
            if copy.is_interactive:
                return _failure(host, f"it ended after {took_s:.0f} s")
            if self._restarts == RESTARTS:
                return _failure(host, f"it restarted or ended {RESTARTS + 1} times within {took_s:.0f} s")
            # What it has written is still there.
            self._restarts += 1
            self._activity = Activity()
            return self.start()
        if statistics.state in STILL:
            return _failure(host, f"it stopped running after {took_s:.0f} s")
        activity = self._activity = self._activity.with_sample(statistics, host.now())
        is_up = activity.agent_at is not None or (activity.booted_at is not None and not copy.has_agent)
        if took_s < limit_s and (not is_up or self._network.has_service(copy.guest)):
            return None
        obstacle = self._network.obstacles.get(copy.guest)
        error = self._service_error
        notes = [f"its service was not checked: {obstacle}"] if obstacle else []
        notes += [f"its service did not answer within {limit_s:.0f} s: {error}"] if error else []
        return _judge(host, activity, notes, copy.has_agent, limit_s)


def _judge(host: Host, activity: Activity, notes: list[str], has_agent: bool, limit_s: float) -> BootResult:
    """Return the result for a guest whose service has not answered."""
    if activity.agent_at is not None:
        return BootResult(state=ANSWERS, at=activity.agent_at, message="; ".join(notes))
    if activity.booted_at is not None:
        silent = [f"its guest agent did not answer within {limit_s:.0f} s"] if has_agent else []
        return BootResult(state=BOOTED, at=activity.booted_at, message="; ".join([*silent, *notes]))
    read, written = (f"{size / 1024:.0f} KiB" for size in (activity.read, activity.written))
    if not has_agent and (activity.written or activity.read >= KERNEL_BYTES):
        seen = f"it ran for {limit_s:.0f} s without a sign of life ({read} read, {written} written)"
        return BootResult(state=UNKNOWN, at=host.now(), message="; ".join([seen, *notes]))
    return _failure(
        host, "; ".join([f"no system started within {limit_s:.0f} s ({read} read, {written} written)", *notes])
    )


def _failure(host: Host, reason: str) -> BootResult:
    return BootResult(state=FAILED, at=host.now(), message=reason)


def _does_agent_answer(host: Host, libvirt: Libvirt, identity: GuestIdentity) -> bool:
    return qemu_process.read_agent_channel(host, identity.name) == "connected" and not libvirt.agent_error(identity)
