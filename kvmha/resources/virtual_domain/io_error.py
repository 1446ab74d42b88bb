"""The monitor of a guest that QEMU has paused for an I/O error.

Invariant: no restart answers a storage that is full, or that no node can read: the guest stays paused, and is resumed
when that is over. After any other error it is resumed only with on_ioerror=resume, and only once until it runs again.
Restarts that do not help end.
"""

from __future__ import annotations

import contextlib
import errno
import os
from functools import partial
from urllib.parse import parse_qsl, urlencode

from kvmha.host import CommandError, CommandFailed, CommandTimeout
from kvmha.nodes.access import NodeAccess
from kvmha.ocf import codes, state_file
from kvmha.policy import guest_state, service_check
from kvmha.resources.virtual_domain import guest_alert, peer_check, restart_count
from kvmha.storage import full_storage
from kvmha.storage.disks import find_written_disks
from kvmha.tools import ssh
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import attrd_updater, crm_mon
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.policy.guest import GuestIdentity, GuestState
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.disks import WrittenDisk
    from kvmha.tools.pacemaker.crm_mon import NodeStatus

STATE_FILE = "VirtualDomain-storage-fault"
"""Of the process ``pid``: the ``fault`` for which it waits, its ``kind``, when that was ``seen`` and ``alerted``, and
as ``status_at`` when libvirt had last written its status file then; ``elsewhere``, since when another node is rid of
the fault; ``failed_at``, the ``status_at`` of the pause that was counted as a restart; when all that was ``stored``.
``restarts`` outlives the process."""

RECORD_ATTRIBUTE, RESTARTS_ATTRIBUTE = "kvmha-storage-fault-", "kvmha-storage-restarts-"
"""With the guest's name, private attributes of the nodes: the state file while /run is full, and the restarts."""

SILENT, UNREADABLE = "does not answer", "cannot be read: "

LOSSES = (errno.EIO, errno.ESTALE, errno.ETIMEDOUT, errno.ENOTCONN, errno.EHOSTDOWN, errno.EHOSTUNREACH)
"""Errors of a storage that is lost. Others may end for a start, as those of an unmounted path or a DRBD Secondary."""

FULL, LOST = "storage-full", "storage-lost"
"""The kinds of faults, and of their alerts."""

LEFT_ALONE = (guest_state.RUNNING, guest_state.DEGRADED)
"""Values of on_ioerror by which nothing is done."""

HOLD_S = 60.0
"""Seconds, beside two intervals, for which a fault that was seen still explains a pause: paths come back one by one."""

ALERT_INTERVAL_S = 3600.0
"""Seconds between two alerts for one guest."""

ANSWER_S = 6.0
"""Seconds for one question to a storage, the cluster or another node."""

RETRY_S = 1.0
"""Seconds between two attempts to read, and in which QEMU has repeated the request that failed."""

RESUME_SHARE, RESUME_RESERVE_S = 0.4, 10.0
"""Share of a monitor's time, and seconds at most, that are kept for the steps after the wait of on_ioerror=resume."""


class IoErrorMonitor:
    """One monitor of such a guest."""

    def __init__(self, agent: VirtualDomain, guest: GuestIdentity, state: GuestState) -> None:
        self._agent, self._host, self._guest, self._state = agent, agent.host, guest, state
        self._libvirt, self._mode = agent.libvirt(), agent.param("on_ioerror")
        self._paused = f"{guest.label} is paused by an I/O error of its disk"
        stored = self._read_record()
        is_own = stored.get("pid") == str(state.pid)
        self._record = stored if is_own else {"pid": str(state.pid), "restarts": stored.get("restarts", "")}
        age_s = agent.host.now() - float(self._record.get("seen", "-inf"))
        # The monitors may have rested meanwhile, as in maintenance.
        is_same_pause = self._record.get("status_at") == self._read_status_time()
        self._is_held = is_same_pause or age_s < HOLD_S + 2 * agent.env.interval

    def run(self) -> int:
        """Return the exit code."""
        if self._agent.env.is_probe and self._mode in LEFT_ALONE:
            return self._judge_by_parameter()
        if self._agent.env.is_probe:
            # The recurring monitor follows at once.
            return self._agent.degraded(f"{self._paused}; the next monitor decides")
        try:
            return self._judge()
        except LibvirtError as error:
            if self._is_held:
                return self._hold(self._record["kind"], self._record["fault"])
            if lack := self._find_lack_of_room(self._read_disks()):
                return self._hold(FULL, lack)
            if self._mode == guest_state.RESUME:
                return self._fail(f"{self._paused}, and cannot be resumed: {error}")
            return self._judge_by_parameter()

    def _judge(self) -> int:
        errors = self._libvirt.disk_errors(self._guest)
        if not errors and self._mode != guest_state.RESUME and not self._is_held:
            return self._judge_by_parameter()
        written = find_written_disks(self._host, self._libvirt.live_definition(self._guest) or "<domain/>")
        disks = [each for each in written if not errors or each.disk.target in errors]
        if lack := self._find_lack_of_room(disks):
            return self._hold(FULL, lack)
        full = next((each for each in disks if errors.get(each.disk.target)), None)
        if full is not None:
            return self._retry_write(full)
        if self._is_held and self._record["kind"] == FULL:
            return self._resume_held()
        if self._mode in LEFT_ALONE:
            return self._judge_by_parameter()
        return self._judge_other_error(disks)

    def _read_disks(self) -> Iterable[WrittenDisk]:
        """Return the written disks without asking libvirt."""
        try:
            return find_written_disks(self._host, qemu_process.read_status_xml(self._host, self._guest))
        except DomainXmlError:
            return ()

    def _find_lack_of_room(self, disks: Iterable[WrittenDisk]) -> str:
        lacks = (full_storage.find_lack_of_room(self._host, disk, timeout=self._answer_s()) for disk in disks)
        return next(filter(None, lacks), "")

    def _judge_by_parameter(self) -> int:
        code, reason = self._agent.judge_state(self._guest, self._state)
        if code == codes.ERR_GENERIC:
            return self._fail(reason)
        if reason:
            self._agent.report.exit_reason(reason)
        return code

    def _fail(self, reason: str, *, is_readable_elsewhere: bool = False) -> int:
        """Have the guest restarted, unless restarts have proved useless."""
        state = qemu_process.read_status(self._host, self._guest)
        if state is not None and state.state in guest_state.AWAKE:
            return self._report_resumed("somebody has asked for it")
        agent, record = self._agent, self._record
        # Several monitors may meet one pause, and a probe is followed by one of them.
        if agent.env.interval and record.get("failed_at") != self._read_status_time():
            count = restart_count.read(
                agent, RESTARTS_ATTRIBUTE, record.get("restarts", ""), failed_at=self._host.wall_clock()
            )
            is_useless = not is_readable_elsewhere and self._are_enough(count)
            record["restarts"] = restart_count.note(agent, RESTARTS_ATTRIBUTE, count if is_useless else count + 1)
            if is_useless:
                return self._hold(LOST, f"still fails after {count} restarts")
            record["failed_at"] = self._read_status_time()
            self._store()
        agent.report.exit_reason(reason)
        return codes.ERR_GENERIC

    def _are_enough(self, restarts: int) -> bool:
        """Tell whether no further restart is tried. By the default migration-threshold the third is on another node."""
        if restarts != service_check.MOST_RESTARTS:
            return restarts > service_check.MOST_RESTARTS
        return all(node.is_standby or node.is_maintenance for node in self._list_other_nodes() or ())

    def _read_record(self) -> dict[str, str]:
        """Return the state file, or what was written later in its place."""
        instance = self._agent.env.instance
        stored, values = state_file.read(self._host, STATE_FILE, instance), None
        if self._agent.env.interval:
            with contextlib.suppress(CommandError):
                values = attrd_updater.query_all(self._host, RECORD_ATTRIBUTE + instance, timeout=self._answer_s())
        spare = dict(parse_qsl(values.get(peer_check.own_name(self._agent), ""))) if values else {}
        return max(stored, spare, key=lambda record: float(record.get("stored", "-inf")))

    def _store(self) -> None:
        instance = self._agent.env.instance
        self._record["stored"] = f"{self._host.now():.3f}"
        try:
            state_file.write(self._host, STATE_FILE, instance, self._record)
        except OSError:
            with contextlib.suppress(CommandError):
                text = urlencode(self._record)
                attrd_updater.write(self._host, RECORD_ATTRIBUTE + instance, text, timeout=self._answer_s())

    def _answer_s(self) -> float:
        return max(min(ANSWER_S, self._agent.time_left() / 3), 0.2)

    # ------------------------------------------------- faults that all nodes share

    def _hold(self, kind: str, fault: str) -> int:
        """Leave the guest paused, and tell people why."""
        record, now = self._record, self._host.now()
        is_new = kind != record.get("kind") or now - float(record.get("alerted", "-inf")) >= ALERT_INTERVAL_S
        record.update(kind=kind, fault=fault, seen=f"{now:.1f}", alerted=f"{now:.1f}" if is_new else record["alerted"])
        record["status_at"] = self._read_status_time()
        record.pop("elsewhere", None)
        self._store()
        reason = f"{self._guest.label} is paused: its storage {fault}"
        if is_new:
            then = "there is room" if kind == FULL else "that is over"
            guest_alert.send(self._agent, kind, f"{reason} (the guest goes on by itself when {then})")
        return self._agent.degraded(reason)

    def _read_status_time(self) -> str:
        return repr(qemu_process.read_status_time(self._host, self._guest))

    def _retry_write(self, disk: WrittenDisk) -> int:
        """Have QEMU repeat a write that found no room: nothing else tells of a SAN, or of a server of QEMU's own."""
        fault = f"{full_storage.name_storage(disk)} is full"
        try:
            if self._libvirt.resume_after_io_error(self._guest):
                self._host.sleep(min(RETRY_S, self._agent.time_left() / 2))
        except LibvirtError:
            return self._hold(FULL, fault)
        state = qemu_process.read_status(self._host, self._guest)
        if state is not None and (state.state, state.reason) == guest_state.IO_ERROR:
            return self._hold(FULL, fault)
        return self._report_resumed("its storage has room")

    def _resume_held(self) -> int:
        if not self._libvirt.resume_after_io_error(self._guest):
            return self._agent.monitor_by_libvirt(self._guest)
        return self._report_resumed("the fault of its storage is over")

    def _report_resumed(self, cause: str) -> int:
        self._agent.report.log(f"{self._guest.label}: resumed after an I/O error, as {cause}")
        return self._agent.degraded(f"{self._guest.label} was paused by an I/O error and has just been resumed")

    def _list_other_nodes(self) -> list[NodeStatus] | None:
        """Return the other online nodes; None if the cluster does not tell."""
        try:
            status = crm_mon.query(self._host, timeout=self._answer_s())
        except CommandError:
            return None
        if status is None:
            return None
        here = peer_check.own_name(self._agent)
        return [node for node in status.nodes if node.is_online and not node.is_guest and node.name != here]

    def _read_elsewhere(self, path: str) -> list[str | None]:
        """Return for each other node why it cannot read a disk, or nothing; None for one that cannot be asked."""
        others = self._list_other_nodes()
        if others is None:
            return [None]
        access, limit = NodeAccess(self._host, peer_check.own_name(self._agent), is_shared=False), self._answer_s()
        calls = [partial(_try_read_there, access.host_of(node.name), path, limit) for node in others]
        answers = self._host.call_in_parallel(calls, what="the nodes", timeout=1.5 * limit + 1.5)
        return [answer if isinstance(answer, str) else None for answer in answers]

    def _judge_unreadable(self, path: str, error: str) -> int:
        """Judge a guest whose disk this node cannot read, by what the other nodes meet."""
        losses = {error, SILENT, *(UNREADABLE + os.strerror(number) for number in LOSSES)}
        answers = self._read_elsewhere(path)
        if all(answer in losses for answer in answers):
            return self._hold(LOST, f"is lost on all nodes: {path} {error}")
        is_readable = "" in answers
        if self._is_held and not self._has_waited_enough(any(each not in {*losses, None} for each in answers)):
            return self._agent.degraded(f"{self._guest.label} is paused: its storage {path} {error}")
        return self._fail(f"{self._paused}: {path} {error}", is_readable_elsewhere=is_readable)

    def _has_waited_enough(self, is_over_elsewhere: bool) -> bool:
        """Tell whether another node has been rid of the fault for so long that this one should have followed."""
        now = self._host.now()
        since = self._record.pop("elsewhere", f"{now:.1f}")
        if is_over_elsewhere:
            self._record["elsewhere"] = since
        self._store()
        return is_over_elsewhere and now - float(since) >= HOLD_S

    # -------------------------------------------------------------- other errors

    def _judge_other_error(self, disks: list[WrittenDisk]) -> int:
        host, instance, pid = self._host, self._agent.env.instance, str(self._state.pid)
        may_resume = self._mode == guest_state.RESUME
        path, error = self._wait_for_storage(disks, is_patient=may_resume)
        if error:
            return self._judge_unreadable(path, error)
        if self._is_held:
            return self._resume_held()
        if not may_resume:
            return self._judge_by_parameter()
        if state_file.read(host, guest_state.RESUMED_FILE, instance).get("pid") == pid:
            return self._fail(f"{self._paused} again, after it was resumed")
        # Written first: if this process is killed now, the guest is not resumed twice.
        state_file.write(host, guest_state.RESUMED_FILE, instance, {"pid": pid})
        if not self._libvirt.resume_after_io_error(self._guest):
            return self._agent.monitor_by_libvirt(self._guest)
        return self._report_resumed("its storage can be read")

    def _wait_for_storage(self, disks: list[WrittenDisk], *, is_patient: bool) -> tuple[str, str]:
        """Return a disk that cannot be read and why, or nothing; ``is_patient``: when the time is up.

        Disks that are not paths of this node are not checked: the resumed guest shows whether they work.
        """
        agent = self._agent
        reserve = min(RESUME_RESERVE_S, agent.time_left() * RESUME_SHARE)
        for path in filter(None, (each.disk.path for each in disks)):
            while error := _try_read(self._host, path, agent.time_left(reserve) if is_patient else self._answer_s()):
                if not is_patient or agent.time_left(reserve) < RETRY_S:
                    return path, error
                self._host.sleep(RETRY_S)
        return "", ""


def _try_read_there(host: Host, path: str, seconds: float) -> str:
    """Do the same as ``_try_read`` on another node. Raises CommandError if it is ssh that fails or does not answer."""
    error = _try_read(host, path, seconds)
    if error == SILENT:
        host.run("true", timeout=seconds / 2)
    return error


def _try_read(host: Host, path: str, seconds: float) -> str:
    """Return why the first block of a disk cannot be read, or nothing.

    Another process reads it, past the cache: one that hangs in the kernel can be left behind, which a thread cannot.
    """
    argv = ("dd", f"if={path}", "of=/dev/null", "bs=4096", "count=1", "status=none")
    for flags in (("iflag=direct",), ()):
        try:
            host.run(*argv, *flags, timeout=max(seconds, 0.1))
        except CommandTimeout:
            return SILENT
        except CommandFailed as error:
            if error.done.rc == ssh.UNREACHED:
                raise
            output = error.done.err.strip().rpartition(": ")[2] or str(error)
            # A file system in memory knows no way past the cache (open(2), O_DIRECT).
            if flags and output == "Invalid argument":
                continue
            return UNREADABLE + output
        break
    return ""
