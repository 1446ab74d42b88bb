"""The monitor of a guest that QEMU has paused for an I/O error.

Invariant: the guest is restarted only if its storage has room, and this node or another one has just read the disks
that failed. Otherwise it stays paused, and is resumed when that is over. After any other error it is resumed only with
on_ioerror=resume, and only once until it runs again.
Restarts that do not help end.
"""

from __future__ import annotations

import contextlib
from urllib.parse import parse_qsl, urlencode

from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf import codes, state_file
from kvmha.policy.guests import guest_state, service_check
from kvmha.resources.virtual_domain import guest_alert
from kvmha.resources.virtual_domain.monitoring import restart_count, storage_faults
from kvmha.resources.virtual_domain.monitoring.storage_faults import ALERT_INTERVAL_S, FULL, LOST
from kvmha.resources.virtual_domain.starting import peer_check
from kvmha.storage import disk_probe, full_storage
from kvmha.store.attributes import STORAGE_FAULT, STORAGE_RESTARTS
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker import node_attributes
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity, GuestState
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.disks import WrittenDisk

STATE_FILE = "VirtualDomain-storage-fault"
"""Of the process ``pid``: the ``fault`` for which it waits, its ``kind``, when that was ``seen`` and ``alerted``, and
as ``status_at`` when libvirt had last written its status file then; ``elsewhere``, since when another node is rid of
the fault; ``failed_at``, the ``status_at`` of the pause that was counted as a restart; when the last short pause was
``reported``; when all that was ``stored``. ``restarts`` outlives the process."""

SHORT_PAUSE = "storage-error"
"""The kind of the alert about a fault that was over before a monitor saw it."""


LEFT_ALONE = (guest_state.RUNNING, guest_state.DEGRADED)
"""Values of on_ioerror by which nothing is done."""

KEEP_PAUSED_S = 60.0
"""Seconds, beside two intervals, for which a fault that was seen still explains a pause: paths come back one by one."""

RETRY_S = 1.0
"""Seconds in which QEMU has repeated the request that failed."""


class IoErrorMonitor:
    """One monitor of such a guest."""

    def __init__(self, agent: VirtualDomain, guest: GuestIdentity, state: GuestState) -> None:
        self._agent = agent
        self._host = agent.host
        self._guest = guest
        self._state = state
        self._libvirt = agent.libvirt()
        self._mode = agent.param("on_ioerror")
        self._paused = f"{guest.label} is paused by an I/O error of its disk"
        stored = self._read_record()
        is_own = stored.get("pid") == str(state.pid)
        self._record = stored if is_own else {"pid": str(state.pid), "restarts": stored.get("restarts", "")}
        age_s = agent.host.now() - float(self._record.get("seen", "-inf"))
        # The monitors may have rested meanwhile, as in maintenance.
        is_same_pause = self._record.get("status_at") == self._read_status_time()
        self._is_held = is_same_pause or age_s < KEEP_PAUSED_S + 2 * agent.env.interval

    def run(self) -> int:
        """Return the exit code."""
        if self._agent.env.is_probe and self._mode in LEFT_ALONE:
            return self._judge_by_parameter()
        if self._agent.env.is_probe:
            # The recurring monitor follows at once.
            return self._agent.degraded(f"{self._paused}; the next monitor decides")
        try:
            return self._judge_with_or_without_libvirt()
        except CommandTimeout as silence:
            return self._agent.degraded(f"{self._paused}; {silence}")

    def _judge_with_or_without_libvirt(self) -> int:
        try:
            return self._judge()
        except LibvirtError as error:
            if self._is_held:
                return self._keep_paused(self._record["kind"], self._record["fault"])
            status_xml = qemu_process.read_status_xml(self._host, self._guest)
            if lack := storage_faults.find_lack_of_room(
                self._agent, storage_faults.read_disks(self._agent, status_xml)
            ):
                return self._keep_paused(FULL, lack)
            if self._mode in LEFT_ALONE:
                return self._judge_by_parameter()
            # Only QEMU knows whether a SAN is full.
            return self._keep_paused(LOST, f"has failed, and {error}")

    def _judge(self) -> int:
        errors = self._libvirt.disk_errors(self._guest)
        if not errors and self._mode in LEFT_ALONE and not self._is_held:
            return self._judge_by_parameter()
        written = storage_faults.read_disks(self._agent, self._libvirt.live_definition(self._guest) or "<domain/>")
        disks = [each for each in written if not errors or each.disk.target in errors]
        if lack := storage_faults.find_lack_of_room(self._agent, disks):
            return self._keep_paused(FULL, lack)
        full = next((each for each in disks if errors.get(each.disk.target)), None)
        # That error may be long past, and the disk lost by now.
        if full is not None and not any(map(self._is_lost, disks)):
            return self._retry_write(full)
        if self._is_held and self._record["kind"] == FULL:
            return self._resume_held()
        if self._mode in LEFT_ALONE:
            return self._judge_by_parameter()
        return self._judge_other_error(disks)

    def _is_lost(self, written: WrittenDisk) -> bool:
        image = written.disk.image
        return bool(image.path) and disk_probe.is_loss(disk_probe.try_read(self._host, image, self._answer_s()))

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
        agent = self._agent
        record = self._record
        if agent.env.interval and (fault := agent.find_fencing_wait()):
            return agent.degraded(f"{self._paused}, and {fault}")
        # Several monitors may meet one pause, and a probe is followed by one of them.
        if agent.env.interval and record.get("failed_at") != self._read_status_time():
            count = restart_count.read(
                agent, STORAGE_RESTARTS, record.get("restarts", ""), failed_at=self._host.wall_clock()
            )
            is_useless = not is_readable_elsewhere and self._are_enough(count)
            record["restarts"] = restart_count.note(agent, STORAGE_RESTARTS, count if is_useless else count + 1)
            if is_useless:
                return self._keep_paused(LOST, f"still fails after {count} restarts")
            record["failed_at"] = self._read_status_time()
            self._store()
        agent.report.exit_reason(reason)
        return codes.ERR_GENERIC

    def _are_enough(self, restarts: int) -> bool:
        """Tell whether no further restart is tried. By the default migration-threshold the third is on another node."""
        if restarts != service_check.MOST_RESTARTS:
            return restarts > service_check.MOST_RESTARTS
        others = storage_faults.list_other_nodes(self._agent) or ()
        return all(node.is_standby or node.is_maintenance for node in others)

    def _read_record(self) -> dict[str, str]:
        """Return the state file, or what was written later in its place."""
        instance = self._agent.env.instance
        stored = state_file.read(self._host, STATE_FILE, instance)
        values = {}
        if self._agent.env.interval:
            values = node_attributes.try_of_all_nodes(self._host, STORAGE_FAULT.of(instance), timeout=self._answer_s())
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
                node_attributes.write(self._host, STORAGE_FAULT.of(instance), text, timeout=self._answer_s())

    def _answer_s(self) -> float:
        return storage_faults.answer_s(self._agent)

    # ------------------------------------------------- faults that all nodes share

    def _keep_paused(self, kind: str, fault: str) -> int:
        """Leave the guest paused, and tell people why."""
        record = self._record
        now = self._host.now()
        is_new = kind != record.get("kind") or now - float(record.get("alerted", "-inf")) >= ALERT_INTERVAL_S
        record.update(kind=kind, fault=fault, seen=f"{now:.1f}", alerted=f"{now:.1f}" if is_new else record["alerted"])
        record["status_at"] = self._read_status_time()
        record.pop("elsewhere", None)
        self._store()
        reason = f"{self._guest.label} is paused: its storage {fault}"
        if is_new:
            then = "there is free space" if kind == FULL else "that is over"
            # A share that fails is a cause of the status, and so one alert for all its guests.
            shares = (mount.point for mount in mountinfo.read(self._host) if mount.is_shared)
            is_detail = any(f" {point}/" in f" {fault}" or fault.startswith(f"{point} (") for point in shares)
            sentence = f"{reason} (the guest goes on by itself when {then})"
            guest_alert.send(self._agent, kind, sentence, is_detail=is_detail)
        return self._agent.degraded(reason)

    def _read_status_time(self) -> str:
        return repr(qemu_process.read_status_time(self._host, self._guest))

    def _retry_write(self, disk: WrittenDisk) -> int:
        """Have QEMU repeat a write that found no room: nothing else tells of a SAN, or of a server of QEMU's own."""
        if self._try_resume():
            return self._report_resumed("its storage has free space")
        return self._keep_paused(FULL, f"{full_storage.name_storage(disk)} is full")

    def _try_resume(self) -> bool:
        """Have QEMU repeat the request that failed; tell whether the guest was not paused again at once."""
        try:
            self._libvirt.resume_after_io_error(self._guest)
        except LibvirtError:
            return False
        return self._goes_on()

    def _goes_on(self) -> bool:
        """Tell whether a guest that was resumed is still not paused when QEMU has repeated its request."""
        self._host.sleep(min(RETRY_S, self._agent.time_left() / 2))
        state = qemu_process.read_status(self._host, self._guest)
        return state is None or (state.state, state.reason) != guest_state.IO_ERROR

    def _resume_held(self) -> int:
        if not self._libvirt.resume_after_io_error(self._guest):
            return self._agent.monitor_by_libvirt(self._guest)
        return self._report_resumed("the fault of its storage is over")

    def _report_resumed(self, cause: str) -> int:
        sentence = f"{self._guest.label}: resumed after an I/O error, as {cause}"
        self._agent.report.log(sentence)
        if self._record.pop("elsewhere", ""):
            self._store()
        now = self._host.now()
        is_news = not self._is_held and now - float(self._record.get("reported", "-inf")) >= ALERT_INTERVAL_S
        if is_news and self._goes_on():
            self._record["reported"] = f"{now:.1f}"
            self._store()
            guest_alert.send(self._agent, SHORT_PAUSE, f"{sentence} (look for the cause in the logs of the storage)")
        return self._agent.degraded(f"{self._guest.label} was paused by an I/O error and has just been resumed")

    def _judge_by_others(self, disks: list[WrittenDisk], fault: str, *, is_unreadable: bool) -> int:
        """Judge a guest whose disks do not work on this node, by what the other nodes meet."""
        others = storage_faults.read_elsewhere(self._agent, disks)
        if not others.is_readable:
            return self._keep_paused(LOST, others.describe(fault))
        may_return = self._is_held or (is_unreadable and self._mode == guest_state.RESUME)
        if may_return and not self._has_waited_enough():
            return self._agent.degraded(f"{self._guest.label} is paused: its storage {fault}")
        return self._fail(f"{self._paused}: {fault}", is_readable_elsewhere=is_unreadable)

    def _has_waited_enough(self) -> bool:
        """Tell whether another node has been rid of the fault for so long that this one should have followed."""
        now = self._host.now()
        since = self._record.setdefault("elsewhere", f"{now:.1f}")
        self._store()
        return now - float(since) >= KEEP_PAUSED_S

    # -------------------------------------------------------------- other errors

    def _judge_other_error(self, disks: list[WrittenDisk]) -> int:
        instance = self._agent.env.instance
        pid = str(self._state.pid)
        may_resume = self._mode == guest_state.RESUME
        if fault := self._find_unreadable(disks):
            return self._judge_by_others(disks, fault, is_unreadable=True)
        # Only QEMU's own connection tells whether such a disk works for the guest.
        served = [each for each in disks if not each.disk.path]
        if self._is_held and not served:
            return self._resume_held()
        if self._is_held:
            if self._try_resume():
                return self._report_resumed("the fault of its storage is over")
        elif may_resume and state_file.read(self._host, guest_state.RESUMED_FILE, instance).get("pid") != pid:
            # Written first: if this process is killed now, the guest is not resumed twice.
            state_file.write(self._host, guest_state.RESUMED_FILE, instance, {"pid": pid})
            if not self._libvirt.resume_after_io_error(self._guest):
                return self._agent.monitor_by_libvirt(self._guest)
            return self._report_resumed("its storage can be read")
        if served:
            return self._judge_by_others(served, f"{served[0].disk.image.label} fails", is_unreadable=False)
        return self._fail(f"{self._paused} again, after it was resumed") if may_resume else self._judge_by_parameter()

    def _find_unreadable(self, disks: list[WrittenDisk]) -> str:
        """Return a path that cannot be read and why, or nothing."""
        for image in (each.disk.image for each in disks if each.disk.path):
            if error := disk_probe.try_read(self._host, image, self._answer_s()):
                return f"{image.path} {error}"
        return ""
