"""Watch a guest that was started from its backup until its service or its guest agent answers, or it has booted."""

from __future__ import annotations

from kvmha.policy.backup_records import ANSWERS, BOOTED, FAILED, UNKNOWN
from kvmha.record import Record
from kvmha.tools import qemu_process
from kvmha.tools.libvirt.statistics import StatisticsReader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.backup.proof_network import ProofNetwork
    from kvmha.host import Host
    from kvmha.policy.guest import GuestIdentity
    from kvmha.tools.libvirt import Libvirt
    from kvmha.tools.libvirt.statistics import DomainStatistics

URI = "qemu:///system"

CALL_LIMIT = 120.0
"""Seconds for libvirt to start or to end a guest."""

STEADY_S = 20.0
"""Seconds between the first and the last write of a system that has started. A boot loader writes once, if at all, and
one that fails early is reset before."""

KERNEL_BYTES = 1 << 20
"""A guest that has read less than this, and written nothing, has found nothing to boot."""

RESTARTS = 2
"""How often a guest may restart or end by itself, as after a repair of its file systems."""

STILL = (3, 7)
"""The states of a guest that is paused, as after an I/O error, or asleep (virDomainState)."""

STATISTICS = ("STATE", "BLOCK")
"""libvirt logs an error whenever it is asked about links in another network namespace."""

LOOK_INTERVAL = 0.5


class BootResult(Record):
    """What came of a start."""

    state: str
    at: float
    """When that was seen, by the monotonic clock."""
    said: str = ""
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


def watch_boot(
    host: Host, libvirt: Libvirt, identity: GuestIdentity, network: ProofNetwork, *,
    start: Callable[[], None], check: Callable[[], None], has_agent: bool, limit_s: float,
) -> BootResult:  # fmt: skip
    """Start a guest, and wait for the best that it can show: its service, else its guest agent, else its writes.

    ``check`` raises if the guest was ended for the cluster's sake. Raises LibvirtError, CommandError.
    """
    reader = StatisticsReader(host, URI, lambda: CALL_LIMIT)
    begun, activity, restarts, service_error = host.now(), Activity(), 0, None
    start()
    while host.now() - begun < limit_s:
        check()
        if network.has_service:
            service_error = network.service_error()
            if service_error is None:
                return BootResult(state=ANSWERS, at=host.now(), is_by_service=True)
        if activity.agent_at is None and _does_agent_answer(host, libvirt, identity):
            activity = activity.replace(agent_at=host.now())
        statistics = next((each for each in reader.query(STATISTICS) if each.uuid == identity.uuid), None)
        if statistics is None:
            check()
            if restarts == RESTARTS:
                return _failure(host, f"it restarted or ended {restarts + 1} times within {host.now() - begun:.0f} s")
            # What it has written is still there.
            restarts, activity = restarts + 1, Activity()
            start()
            continue
        if statistics.state in STILL:
            return _failure(host, f"it stood still after {host.now() - begun:.0f} s")
        activity = activity.with_sample(statistics, host.now())
        is_up = activity.agent_at is not None or (activity.booted_at is not None and not has_agent)
        if is_up and not network.has_service:
            break
        host.sleep(LOOK_INTERVAL)
    check()
    notes = [f"its service was not asked: {network.obstacle}"] if network.obstacle else []
    notes += [f"its service did not answer within {limit_s:.0f} s: {service_error}"] if service_error else []
    return _judge(host, activity, notes, has_agent, limit_s)


def _judge(host: Host, activity: Activity, notes: list[str], has_agent: bool, limit_s: float) -> BootResult:
    """Return the result for a guest whose service has not answered."""
    if activity.agent_at is not None:
        return BootResult(state=ANSWERS, at=activity.agent_at, said="; ".join(notes))
    if activity.booted_at is not None:
        silent = [f"its guest agent did not answer within {limit_s:.0f} s"] if has_agent else []
        return BootResult(state=BOOTED, at=activity.booted_at, said="; ".join([*silent, *notes]))
    read, written = (f"{size / 1024:.0f} KiB" for size in (activity.read, activity.written))
    if not has_agent and (activity.written or activity.read >= KERNEL_BYTES):
        seen = f"it ran for {limit_s:.0f} s without a sign of life ({read} read, {written} written)"
        return BootResult(state=UNKNOWN, at=host.now(), said="; ".join([seen, *notes]))
    return _failure(
        host, "; ".join([f"no system started within {limit_s:.0f} s ({read} read, {written} written)", *notes])
    )


def _failure(host: Host, reason: str) -> BootResult:
    return BootResult(state=FAILED, at=host.now(), said=reason)


def _does_agent_answer(host: Host, libvirt: Libvirt, identity: GuestIdentity) -> bool:
    return qemu_process.read_agent_channel(host, identity.name) == "connected" and not libvirt.agent_error(identity)
