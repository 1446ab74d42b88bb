"""The monitor of a guest that QEMU has paused for an I/O error.

Invariant: no restart answers a storage that is full, or that no node can read: the guest stays paused, and is resumed
when that is over. After any other error it is resumed only with on_ioerror=resume, and only once until it runs again.
"""

from __future__ import annotations

import contextlib
from functools import partial

from kvmha.host import CommandError, CommandFailed, CommandTimeout
from kvmha.nodes.access import NodeAccess
from kvmha.ocf import codes, state_file
from kvmha.policy import guest_state
from kvmha.resources.virtual_domain import guest_alert, peer_check
from kvmha.storage import full_storage
from kvmha.storage.disks import find_written_disks
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.policy.guest import GuestIdentity, GuestState
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.disks import WrittenDisk

STATE_FILE = "VirtualDomain-storage-fault"
"""Of the process ``pid``: the ``fault`` for which it waits, its ``kind``, when that was ``seen`` and ``alerted``, and
as ``status_at`` when libvirt had last written its status file then."""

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
        stored = state_file.read(agent.host, STATE_FILE, agent.env.instance)
        self._record = stored if stored.get("pid") == str(state.pid) else {"pid": str(state.pid)}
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
        if not errors and self._mode != guest_state.RESUME:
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

    def _fail(self, reason: str) -> int:
        state = qemu_process.read_status(self._host, self._guest)
        if state is not None and state.state in guest_state.AWAKE:
            return self._report_resumed("somebody has asked for it")
        self._agent.report.exit_reason(reason)
        return codes.ERR_GENERIC

    def _answer_s(self) -> float:
        return max(min(ANSWER_S, self._agent.time_left() / 3), 0.2)

    # ------------------------------------------------- faults that all nodes share

    def _hold(self, kind: str, fault: str) -> int:
        """Leave the guest paused, and tell people why."""
        record, now = self._record, self._host.now()
        is_new = kind != record.get("kind") or now - float(record.get("alerted", "-inf")) >= ALERT_INTERVAL_S
        record.update(kind=kind, fault=fault, seen=f"{now:.1f}", alerted=f"{now:.1f}" if is_new else record["alerted"])
        record["status_at"] = self._read_status_time()
        with contextlib.suppress(OSError):
            state_file.write(self._host, STATE_FILE, self._agent.env.instance, record)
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

    def _is_lost_everywhere(self, path: str, error: str) -> bool:
        """Tell whether all other online nodes meet the same error. One that lacks the path may get it for a start."""
        try:
            status = crm_mon.query(self._host, timeout=self._answer_s())
        except CommandError:
            return False
        if status is None:
            return False
        access, limit = NodeAccess(self._host, peer_check.own_name(self._agent), is_shared=False), self._answer_s()
        others = [node.name for node in status.nodes if node.is_online and not node.is_guest]
        calls = [partial(_try_read, access.host_of(node), path, limit) for node in others if node != access.here]
        answers = self._host.call_in_parallel(calls, what="the nodes", timeout=limit + 1.5)
        return all(answer == error for answer in answers)

    # -------------------------------------------------------------- other errors

    def _judge_other_error(self, disks: list[WrittenDisk]) -> int:
        host, instance, pid = self._host, self._agent.env.instance, str(self._state.pid)
        may_resume = self._mode == guest_state.RESUME
        path, error = self._wait_for_storage(disks, is_patient=may_resume)
        if error and self._is_lost_everywhere(path, error):
            return self._hold(LOST, f"is lost on all nodes: {path} {error}")
        if error and self._is_held:
            return self._agent.degraded(f"{self._guest.label} is paused: its storage {path} {error}")
        if error:
            return self._fail(f"{self._paused}: {path} {error}")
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


def _try_read(host: Host, path: str, seconds: float) -> str:
    """Return why the first block of a disk cannot be read, or nothing.

    Another process reads it, past the cache: one that hangs in the kernel can be left behind, which a thread cannot.
    """
    argv = ("dd", f"if={path}", "of=/dev/null", "bs=4096", "count=1", "status=none")
    for flags in (("iflag=direct",), ()):
        try:
            host.run(*argv, *flags, timeout=max(seconds, 0.1))
        except CommandTimeout:
            return "does not answer"
        except CommandFailed as error:
            output = error.done.err.strip().rpartition(": ")[2] or str(error)
            # A file system in memory knows no way past the cache (open(2), O_DIRECT).
            if flags and output == "Invalid argument":
                continue
            return f"cannot be read: {output}"
        break
    return ""
