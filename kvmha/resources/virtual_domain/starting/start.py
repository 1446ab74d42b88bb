"""Start a guest: checks before the start, the call to libvirt, and the state recorded around it.

Invariant: libvirt is asked to start the guest only after a check that there is neither a process nor an active domain
of it, and is asked again only after another such check. From before that call until its result is known, the guest is
recorded as starting, because libvirt may still carry out the call after this process has ended.
"""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests.guest_state import WAIT_META
from kvmha.resources.virtual_domain import firmware, guest_name, validation
from kvmha.resources.virtual_domain.definition import parse_domain, read_for_start, record_known_guest
from kvmha.resources.virtual_domain.disks import disk_record, overlay
from kvmha.resources.virtual_domain.libvirt_retry import RETRY_INTERVAL, retry_of_action
from kvmha.resources.virtual_domain.migration import disk_copy_state
from kvmha.resources.virtual_domain.starting import (
    boot_mark,
    peer_check,
    pools_and_networks,
    site_guard,
    start_checks,
    start_definition,
    start_locks,
    start_time,
    utilization,
)
from kvmha.resources.virtual_domain.stopping import saved_state
from kvmha.tools.domain import boot_order
from kvmha.tools.libvirt import LibvirtError, LibvirtLost, LibvirtMissing, LibvirtSilent, LibvirtUnreachable
from kvmha.tools.linux import run_space, var_space
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition
    from kvmha.resources.virtual_domain.starting.peer_check import ClusterAnswer
    from kvmha.resources.virtual_domain.starting.start_wait import StartWait

    T = TypeVar("T")

RESERVE = 3.0
"""Seconds of the action that are kept for the steps after libvirt's start."""

POLL = 0.25
"""Seconds between two checks while waiting."""

UNFINISHED = {("paused", "starting up"): "starting up", ("paused", "migration"): "paused by a migration"}
"""States of a guest that has a process and does not run yet; an arriving copy may still go away."""


class GuestStart:
    """One start of one guest."""

    def __init__(self, agent: VirtualDomain) -> None:
        self.agent = agent
        self.host = agent.host
        # If the start hangs, there is time left to find out the result.
        self.libvirt = agent.libvirt(min(RESERVE, agent.time_left() * 0.1))
        self.retry = retry_of_action(agent)

    def run(self) -> int:
        """Start the guest unless it runs here; return the exit code. Raises OcfError and LibvirtError."""
        agent = self.agent
        running = self._find_running()
        if running is not None:
            return self._adopt_running(running)
        run_space.try_to_make_writable(agent.host, agent.report.log, timeout=agent.time_left() / 4)
        var_space.free_reserve(agent.host, agent.report.log)
        cluster_answer, definition = self._query_cluster_and_definition()
        guest = definition.guest
        if qemu_process.find_processes(self.host, guest):
            return self._adopt_running(guest)
        if self.retry.call(lambda: self._is_active(guest)):
            # An earlier start was killed, or somebody else is starting it.
            self._wait_for_process(guest)
            return self._adopt_running(guest)
        site_guard.refuse_taken(agent, guest)
        if not agent.param("drbd_resources"):
            return self._check_and_launch(definition, cluster_answer)
        with agent.drbd_disks().promoted():
            return self._check_and_launch(definition, cluster_answer)

    def _check_and_launch(self, definition: Definition, cluster_answer: ClusterAnswer | None) -> int:
        agent = self.agent
        guest = definition.guest
        self.retry.call(lambda: validation.check_domain(self.libvirt, definition))
        validation.check_node(agent)
        # Disks in a pool that is not active would seem to be missing.
        pools_and_networks.prepare_resources(agent, self.libvirt, definition.xml)
        disk_copy_state.restore_before_start(agent)
        start_checks.check_start(agent, definition, cluster_answer)
        disk_record.record_places(agent, definition)
        if not guest.uuid:
            agent.report.log(
                f"{guest.name}: no <uuid> in {agent.source}: libvirt makes another at every start, and only the name "
                "identifies a second copy",
                warning=True,
            )
        firmware.put_in_place(agent, definition)
        try:
            self._launch(definition)
        except LibvirtError as error:
            self._refuse_missing_devices(definition, error)
            raise
        return self._record_start(guest)

    def _refuse_missing_devices(self, definition: Definition, error: LibvirtError) -> None:
        """Raise OcfError if libvirt has refused a start, and this node lacks devices that the guest needs."""
        if "hostdev" in definition.xml and not isinstance(error, LibvirtUnreachable):
            from kvmha.resources.virtual_domain.starting import host_devices

            if missing := host_devices.find_missing(self.host, definition.xml):
                lack = f"{self.agent.env.node or 'this node'} has no {', '.join(missing)}"
                raise OcfError(codes.ERR_GENERIC, f"{definition.guest.name}: {lack}; {error}") from None

    def _query_cluster_and_definition(self) -> tuple[ClusterAnswer | None, Definition]:
        """Return the cluster's answer about its nodes, and the definition: both at one time if the cluster keeps it."""
        agent = self.agent
        try:
            if not agent.param("definition"):
                return peer_check.query_cluster(agent), self.retry.call(agent.read_definition)
            calls: list[Callable[[], object]] = [lambda: peer_check.query_cluster(agent), lambda: read_for_start(agent)]
            answers: list[Any] = self.host.call_in_parallel(calls, what="the cluster", timeout=agent.time_left())
            for answer in answers:
                if isinstance(answer, BaseException):
                    raise answer
            return answers[0], answers[1]
        except OcfError:
            guest_name.record_not_started(agent)
            raise

    def _is_active(self, guest: GuestIdentity) -> bool:
        domain = self.libvirt.domain(guest)
        return domain is not None and domain.is_active

    # -------------------------------------------------------------- already here

    def _find_running(self) -> GuestIdentity | None:
        """Return the guest if it runs here already, as far as that is known without its definition."""
        started = self.agent.read_started()
        candidates = [started.guest] if started is not None else []
        if self.agent.param("domain"):
            candidates.append(parse_domain(self.agent.param("domain")))
        for guest in candidates:
            if qemu_process.find_processes(self.host, guest):
                return guest
        return None

    def _adopt_running(self, guest: GuestIdentity) -> int:
        """Return the exit code for a guest that has a process, once it is no longer starting or arriving."""
        self._refuse_dying(guest)
        status = qemu_process.read_status(self.host, guest)
        while status is not None and (status.state, status.reason) in UNFINISHED:
            if self.agent.time_left() < POLL:
                raise OcfError(codes.ERR_GENERIC, f"{guest.label} is still {UNFINISHED[status.state, status.reason]}")
            self.host.sleep(POLL)
            status = qemu_process.read_status(self.host, guest)
        started = self.agent.read_started()
        if started is None:
            self.agent.record_started(guest)
        elif not started.is_stale:
            self.agent.record_started(guest, digest=started.digest, disks=started.disks)
        code = self.agent.monitor()
        if code == codes.NOT_RUNNING:
            raise OcfError(codes.ERR_GENERIC, f"{guest.label}: ended during its start")
        return codes.SUCCESS if code == codes.DEGRADED else code

    def _refuse_dying(self, guest: GuestIdentity) -> None:
        """Raise OcfError for a process that was killed and waits for its storage: it does not serve, but has its disks
        open.
        """
        for pid in qemu_process.find_processes(self.host, guest):
            process = self.host.process(pid)
            if process is not None and (process.is_ending or process.state in "ZX"):
                raise OcfError(codes.ERR_GENERIC, f"{guest.label}: its old QEMU process {pid} has not ended yet")

    def _wait_for_process(self, guest: GuestIdentity) -> None:
        """Wait for the process of a guest that is active in libvirt. Raises OcfError if there is none in time."""
        while not qemu_process.find_processes(self.host, guest):
            if self.host.now() + POLL > self.retry.deadline() or not self.retry.call(lambda: self._is_active(guest)):
                raise OcfError(codes.ERR_GENERIC, f"{guest.label}: active in libvirt, but without a process")
            self.host.sleep(POLL)

    # ------------------------------------------------------------------ starting

    def _launch(self, definition: Definition) -> None:
        """Have libvirt restore the guest from its saved state, or boot it if there is none."""
        agent = self.agent
        guest = definition.guest
        saved = saved_state.take_memory_state(agent, guest, self.libvirt)
        if saved:
            try:
                self._start_when_unlocked(definition, lambda: self.libvirt.restore(saved))
            except LibvirtError:
                if not self._may_be_running(guest):
                    saved_state.return_taken(agent, saved)
                raise
            saved_state.remove_used(agent, saved)
            return
        overlay.make_overlay(agent)
        drive = boot_order.read_boot_once(definition.xml) if agent.param("definition") else ""
        xml = boot_order.with_boot_once(definition.xml, "") if drive else definition.xml
        xml = start_definition.complete(agent, xml)
        wait = self._plan_wait(guest)
        options = {"is_paused": True} if wait is not None or drive else {}
        if definition.is_persistent and xml == definition.xml:
            self._start_when_unlocked(definition, lambda: self.libvirt.start(guest, **options))
        else:
            if definition.is_persistent:
                # It runs with this definition once, and keeps its own. The one that was checked lacks its passwords.
                xml = start_definition.complete(agent, self.libvirt.restart_definition(guest) or definition.xml)
            self._start_when_unlocked(definition, lambda: self.libvirt.create(xml, **options))
        if drive:
            from kvmha.resources.virtual_domain.starting import boot_once

            boot_once.carry_out(agent, guest, drive)
        if wait is not None:
            wait.record()
        elif drive:
            self.retry.call(lambda: self.libvirt.resume(guest))

    def _plan_wait(self, guest: GuestIdentity) -> StartWait | None:
        """Return the wait of a guest that has to wait for others; None for any other guest."""
        if self.agent.env.meta.get("description") != WAIT_META:
            return None
        from kvmha.resources.virtual_domain.starting.start_wait import StartWait

        wait = StartWait(self.agent, guest)
        return wait if wait.is_needed() else None

    def _start_when_unlocked(self, definition: Definition, start: Callable[[], object]) -> None:
        """Start the guest, again and again while a server keeps the locks of a lost node. Raises as the start does."""
        wait = start_locks.LockWait(self.agent, definition)
        while True:
            try:
                wait.note_attempt()
                self._start_by_libvirt(definition.guest, start)
                return
            except LibvirtError as error:
                if self._may_be_running(definition.guest) or not wait.has_waited_after(error):
                    raise

    def _start_by_libvirt(self, guest: GuestIdentity, start: Callable[[], object]) -> None:
        """Ask libvirt to start the guest, with retries, and never while the guest may be here.

        Raises LibvirtError; the guest's state file is then removed if the guest certainly does not run here.
        """
        was_starting = self.agent.is_start_pending()
        # Written first: if this process is killed now, the next stop knows which guest to look for.
        self.agent.record_started(guest, is_starting=True)
        while True:
            try:
                start()
                return
            except LibvirtError as error:
                is_running = self._is_running_after(guest, error)
                if is_running:
                    self._wait_for_process(guest)
                    return
                if is_running is None:
                    raise
                may_retry = isinstance(error, LibvirtUnreachable) and not isinstance(error, LibvirtMissing)
                if not may_retry or self.host.now() + RETRY_INTERVAL > self.retry.deadline():
                    if not was_starting:
                        self.agent.forget_started()
                    raise
            self.host.sleep(RETRY_INTERVAL)

    def _is_running_after(self, guest: GuestIdentity, error: LibvirtError) -> bool | None:
        """Tell whether a guest runs here though libvirt answered its start with an error; None if that is not known."""
        if qemu_process.find_processes(self.host, guest):
            return True
        if isinstance(error, LibvirtSilent):
            return None
        try:
            return self.retry.call(lambda: self._is_active(guest))
        except LibvirtError:
            # A call whose connection broke may have been carried out; one that was refused, or found no libvirt, was
            # not.
            return None if isinstance(error, LibvirtLost) else False

    def _may_be_running(self, guest: GuestIdentity) -> bool:
        return self.agent.is_start_pending() or bool(qemu_process.find_processes(self.host, guest))

    def _record_start(self, guest: GuestIdentity) -> int:
        """Record the started guest, its definition's digest and its disks; return the exit code."""
        agent = self.agent
        identified = qemu_process.complete_identity(self.host, guest)
        saved_state.renew_persistent(agent, identified, self.libvirt)
        # Its disks are now those of its definition, however that spells them.
        disks = qemu_process.read_disks(self.host, identified)
        agent.record_started(
            identified, digest=saved_state.definition_digest(agent, identified, self.libvirt), disks=disks
        )
        record_known_guest(agent, guest)
        firmware.trust(agent, identified)
        code = self._adopt_running(identified)
        if code == codes.SUCCESS:
            awaited = boot_mark.mark_booting(agent, identified)
            wait = f"; waiting for its {awaited}" if awaited else ""
            agent.report.log(f"started {identified.name} ({identified.uuid}){wait}")
            utilization.write(agent, identified, self.libvirt)
            start_time.record(agent)
        return code
