"""ocf:kvmha:VirtualDomain, a KVM guest that libvirt runs.

On one node a guest is in one of three states. Its QEMU process and its state file (started_domains) tell which:

    absent    no process, and no start is pending       the monitor returns 7
    starting  libvirt was asked, and has not answered   the monitor returns 1 while there is no process
    present   it has a process                          policy.guest_state judges libvirt's state: 0, 190 or 1

``start`` leads from absent over starting to present, and ``stop`` from any state to absent. In a live migration
Pacemaker calls ``migrate_to`` on the source, ``migrate_from`` on the target, and then ``stop`` on the source.

Invariant: "not running" and a successful stop need proof: no QEMU process with the guest's UUID in /proc, and, where
libvirt answers, no active domain. The guest's identity comes from its definition, or, once it was started or seen
running here, from the state file written then, so that a missing definition hides nothing. After a start that libvirt
accepted and never answered, the guest counts as possibly running until libvirt can be asked.
"""

from __future__ import annotations

from kvmha import HELD_MARKS
from kvmha.ocf import codes
from kvmha.ocf.agent import Agent, OcfError
from kvmha.ocf.spec import Action
from kvmha.policy.guests import guest_state
from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.resources.virtual_domain.started_domains import StartedDomain
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain.definition import Definition
    from kvmha.resources.virtual_domain.disks.drbd_disks import DrbdDisks
    from kvmha.resources.virtual_domain.starting.start_wait import StartWait
    from kvmha.tools.libvirt import LocalLibvirt

CODES = {
    guest_state.RUNNING: codes.SUCCESS,
    guest_state.DEGRADED: codes.DEGRADED,
    guest_state.FAILED: codes.ERR_GENERIC,
    guest_state.STOPPED: codes.NOT_RUNNING,
}


class VirtualDomain(Agent):
    """The agent: a table, and one method for each action."""

    name = "VirtualDomain"
    shortdesc = "Manages a KVM guest through libvirt, with live migration"
    longdesc = """
    Runs a KVM guest of libvirt as a cluster resource and moves it live (with the meta attribute allow-migrate=true).

    The agent reports a guest as stopped only on proof, that is when no QEMU process with the guest's UUID exists on
    the node. It does so without libvirt when libvirt is down, restarting or stuck. The recurring monitor needs neither
    libvirt nor any other command.
    """
    params = PARAMS
    actions: tuple[Action, ...] = (
        Action(name="start", timeout=90),
        Action(name="stop", timeout=90),
        Action(name="monitor", timeout=30, interval=10, depth=0),
        Action(name="monitor", timeout=40, interval=60, depth=10),
        Action(name="monitor", timeout=120, interval=120, depth=20),
        Action(name="migrate_to", timeout=120),
        Action(name="migrate_from", timeout=60),
        Action(name="reload-agent", timeout=20),
        Action(name="validate-all", timeout=10),
        Action(name="meta-data", timeout=5),
    )
    is_definition_absent = False
    """This action has looked for the file ``config``, and there is none."""

    # ----------------------------------------------------------------- actions

    def validate_all(self) -> int:
        """Check at level 10 and above that the guest can start on this node; below, only warn of a missing file."""
        from kvmha.resources.virtual_domain import validation

        if self.env.check_level < 10:
            validation.warn_of_definition(self)
        elif self.env.check_level >= 20:
            from kvmha.resources.virtual_domain.starting.dry_start import DryStart

            DryStart(self).run()
        else:
            from kvmha.resources.virtual_domain.definition import read_for_start

            definition = read_for_start(self)
            validation.check_node(self)
            validation.check_domain(self.libvirt(), definition)
        return codes.SUCCESS

    def monitor(self) -> int:
        """Return whether the guest runs here, and how well."""
        started = self.read_started()
        guest = started.guest if started is not None else self.find_unrecorded_guest()
        if guest is None:
            from kvmha.resources.virtual_domain import guest_name

            return guest_name.monitor_unidentified(self)
        status = qemu_process.read_status(self.host, guest)
        if status is None:
            from kvmha.resources.virtual_domain import guest_name

            return self.monitor_by_libvirt(guest_name.current_identity(self, guest))
        if self.env.is_probe and self.param("drbd_resources"):
            self.drbd_disks().take_over()
        if started is None and not self.env.is_probe:
            # Somebody else started it. From here on its definition may go away, as after a start.
            self.record_started(guest)
        if started_domains.is_paused_as_stale(self.host, self.env.instance, status):
            return self.report_state(guest, status)
        if started is not None and started.is_stale:
            # A person has resumed it.
            self.record_stale(guest, is_stale=False)
        is_paused_by_user = status.state == "paused" and status.reason == "user"
        if is_paused_by_user:
            from kvmha.resources.virtual_domain.stopping import site_departure

            status_xml = qemu_process.read_status_xml(self.host, guest)
            if site_departure.is_under_way(self) or qemu_process.parse_shutdown_mark(status_xml):
                return codes.SUCCESS
            if note := qemu_process.parse_no_room_mark(status_xml):
                problem = f"the thin pool {note['pool']} is nearly full (it goes on by itself when there is free space)"
                return self.degraded(f"{guest.label} is paused: {problem}")
            wait = self.find_wait(guest)
            code = None if wait is None else wait.monitor(status)
            if code is not None:
                return code
        if is_paused_by_user and self.param("definition"):
            from kvmha.resources.virtual_domain.disks import disk_move

            code = disk_move.monitor_paused(self, guest)
            if code is not None:
                return code
        if self.param("on_ioerror") == guest_state.RESUME and status.state in guest_state.AWAKE:
            started_domains.forget_resume(self.host, self.env.instance)
        if status.state in guest_state.AWAKE and self.host.exists(f"{qemu_process.STUCK_MARKS}/{guest.name}"):
            from kvmha.resources.virtual_domain.monitoring import hung_qemu

            if reason := hung_qemu.describe_stuck(self, guest, status.pid):
                return self.degraded(reason)
        if self.env.check_level >= 10 and status.state in guest_state.AWAKE:
            from kvmha.resources.virtual_domain.monitoring import deep_monitor

            return deep_monitor.monitor_deeply(self, guest, status.pid)
        code = self.report_state(guest, status)
        if code != codes.SUCCESS or self.env.is_probe:
            return code
        process = self.host.process(status.pid)
        if process is not None and process.state in "Tt":
            return self.degraded(f"{guest.label} is frozen: its QEMU is stopped by a signal (kill -CONT {status.pid})")
        code = self.monitor_surroundings(guest, started)
        if code == codes.SUCCESS and qemu_process.is_main_loop_waiting(self.host, status.pid, process):
            from kvmha.resources.virtual_domain.monitoring import hung_qemu

            return hung_qemu.monitor_main_loop(self, guest, status.pid)
        return code

    def find_outer_fault(self, guest: GuestIdentity) -> str:
        """Return a fault outside of a guest that can make it fail, and that a restart does not end; or nothing."""
        from kvmha.resources.virtual_domain import storage_watch

        status_xml = qemu_process.read_status_xml(self.host, guest)
        disks = qemu_process.parse_disks(status_xml)
        return self.find_fencing_wait() or (storage_watch.find_stall(self, status_xml, disks) if disks else "")

    def find_fencing_wait(self) -> str:
        """Return that I/O waits for a fencing, or did so a moment ago; or nothing."""
        from kvmha.resources.virtual_domain.disks import drbd_disks

        return drbd_disks.find_fencing_wait(self)

    def find_shared_fault(self, guest: GuestIdentity) -> str:
        """Return such a fault that takes commands to find, right before a restart: a storage that is full, or lost."""
        from kvmha.resources.virtual_domain.monitoring import storage_faults

        return storage_faults.find_shared_fault(self, qemu_process.read_status_xml(self.host, guest))

    def monitor_surroundings(self, guest: GuestIdentity, started: StartedDomain | None) -> int:
        """Return DEGRADED if a guest runs well, and its storage stands still or its next start would go wrong."""
        status_xml = qemu_process.read_status_xml(self.host, guest)
        disks = qemu_process.parse_disks(status_xml)
        code = codes.SUCCESS
        if disks:
            from kvmha.resources.virtual_domain import storage_watch

            stall = storage_watch.find_stall(self, status_xml, disks)
            if stall:
                return self.degraded(f"{guest.label}: {stall}")
        firmware_error = ""
        # Only now: these files may lie on the same storage.
        if qemu_process.may_have_firmware(status_xml):
            from kvmha.resources.virtual_domain import firmware_watch

            firmware_error = firmware_watch.start_due_copy(self)
        if disks != (started.disks if started is not None else ""):
            if self.param("definition"):
                from kvmha.resources.virtual_domain.disks.moved_disks import compare
            else:
                from kvmha.resources.virtual_domain.disks.running_disks import compare
            code = compare(self, guest, disks)
        if code == codes.SUCCESS and started is not None and started.wrong:
            restart_errors = self.record_restart_errors(started)
            if restart_errors:
                return self.degraded(f"{guest.label} runs, but could not start again: {restart_errors}")
        if code == codes.SUCCESS and firmware_error:
            return self.degraded(firmware_error)
        if code == codes.SUCCESS and self.param("definition"):
            return self.monitor_own_definition(guest)
        return code

    def start(self) -> int:
        """Start the guest from its definition, unless a check refuses it, and return when it runs."""
        from kvmha.resources.virtual_domain.starting import start

        return start.GuestStart(self).run()

    def stop(self) -> int:
        """Stop the guest: by its own shutdown, else by force; succeed only on proof of absence."""
        from kvmha.resources.virtual_domain.stopping import stop

        stop.stop_guest(self)
        return codes.SUCCESS

    def migrate_to(self) -> int:
        """Migrate the guest live to the target, or leave it running here and say why."""
        from kvmha.resources.virtual_domain import guest_name
        from kvmha.resources.virtual_domain.migration.migrate_to import GuestMigration

        target = self.env.migrate_target
        if not target:
            raise OcfError(codes.ERR_ARGS, "migrate_to: no target given (only Pacemaker calls this action)")
        guest = self.find_guest() or guest_name.find_without_definition(self)
        if guest is None:
            raise OcfError(codes.ERR_GENERIC, f"{self.source}: not readable, so the guest to migrate is unknown")
        GuestMigration(self, guest_name.current_identity(self, guest), target).run()
        self.report.log(f"migrated {guest.label} to {target}")
        return codes.SUCCESS

    def migrate_from(self) -> int:
        """Take over the guest that has just been migrated to this node.

        A wrong tuning parameter does not fail it: that would stop a guest which runs well.
        """
        from kvmha.resources.virtual_domain.migration import migrate_from

        code = migrate_from.take_over_guest(self)
        if self.param("drbd_resources"):
            self.drbd_disks().end_migration()
        return code

    # ------------------------------------------------------------- identity and helpers

    @property
    def source(self) -> str:
        """The path of the guest's definition, or the name or UUID of its persistent domain."""
        return str(self.param("config") or self.param("domain"))

    def reload_agent(self) -> int:
        """Check the changed parameters, so that the monitor reports an error before a failover meets it."""
        started = self.read_started()
        if started is not None:
            self.record_restart_errors(started)
        if self.param("drbd_resources"):
            self.drbd_disks().take_over()
        return codes.SUCCESS

    def may_hold_disks(self) -> bool:
        """Tell whether the guest may hold DRBD disks; one that has left its parameter stays open until it stops."""
        from kvmha.ocf import state_file

        return bool(self.param("drbd_resources") or self.host.list_names(f"{state_file.FOLDER}/{HELD_MARKS}"))

    def drbd_disks(self) -> DrbdDisks:
        """Return the DRBD disks whose Primary roles the guest holds."""
        from kvmha.resources.virtual_domain.disks.drbd_disks import DrbdDisks

        return DrbdDisks(self)

    def record_restart_errors(self, started: StartedDomain) -> str:
        """Return why the running guest could not start again here, and record that for the monitor."""
        from kvmha.resources.virtual_domain import definition

        reasons = (*self.parse_errors, *self.validation_errors(), definition.restart_error(self, started.guest))
        errors = " ".join("; ".join(reason for reason in reasons if reason).split())
        if started.wrong != errors:
            started_domains.try_write(self.host, self.env.instance, started.replace(wrong=errors))
        return errors

    def note_refusal(self) -> None:
        """Record that a start was refused, so that the stop after it has nothing to do."""
        from kvmha.resources.virtual_domain import guest_name

        if self.env.action == "start":
            guest_name.record_not_started(self)

    def validation_errors(self) -> list[str]:
        """Return error messages about parameters that the rows of the table cannot check alone."""
        from kvmha.resources.virtual_domain import validation

        return validation.parameter_errors(self)

    def read_definition(self) -> Definition:
        """Return the guest's definition. Raises OcfError, which says what is wrong with it, and LibvirtError."""
        from kvmha.resources.virtual_domain import definition

        return definition.read_definition(self)

    def find_guest(self) -> GuestIdentity | None:
        """Return the guest's identity, from the state file or from what else gives it; None if nothing does."""
        started = self.read_started()
        return started.guest if started is not None else self.find_unrecorded_guest()

    def find_unrecorded_guest(self) -> GuestIdentity | None:
        """Return the guest's identity without a state file: by the mark of a migrated guest, or by the parameters."""
        return started_domains.find_arrived(self.host, self.env.instance) or self.guest_by_parameters()

    def guest_by_parameters(self) -> GuestIdentity | None:
        """Return the identity that the parameters give; None if the definition is missing or wrong."""
        if not self.source:
            return None
        from kvmha.resources.virtual_domain import definition

        if self.param("domain") and not self.param("config"):
            # Exactly that name, or exactly that UUID, needs no libvirt to be found.
            return qemu_process.complete_identity(self.host, definition.parse_domain(self.param("domain")))
        try:
            guest = self.read_definition().guest
        except OcfError as error:
            self.is_definition_absent = isinstance(error, definition.NoSuchDefinition)
            return None
        if self.env.is_probe:
            definition.record_known_guest(self, guest)
        return guest

    def libvirt(self, reserve: float = 0.0) -> LocalLibvirt:
        """Return a new connection to libvirt whose calls end with the action, less a reserve."""
        from kvmha.tools.libvirt import LocalLibvirt

        return LocalLibvirt(self.host, self.param("hypervisor"), lambda: self.time_left(reserve))

    # --------------------------------------------------------------- state files

    def read_started(self) -> StartedDomain | None:
        """Return the guest that was started here from this definition, or None."""
        started = started_domains.read(self.host, self.env.instance)
        # If the cluster has lost its own record, a stop may come without parameters: then the file alone decides.
        return None if started is None or (self.source and started.source != self.source) else started

    def record_started(
        self, guest: GuestIdentity, *, is_starting: bool = False, digest: str = "", disks: str = ""
    ) -> None:
        """Write the guest's identity to its state file, completed by what its process tells.

        Raises OSError only if it ``is_starting``: without that mark a stop could miss a guest that libvirt still
        starts. libvirt needs /run for a start as well.
        """
        guest = qemu_process.complete_identity(self.host, guest)
        started = StartedDomain(source=self.source, guest=guest, is_starting=is_starting, digest=digest, disks=disks)
        write = started_domains.write if is_starting else started_domains.try_write
        write(self.host, self.env.instance, started)

    def record_stale(self, guest: GuestIdentity, *, is_stale: bool) -> None:
        """Record whether the guest's memory may be older than its disks; a failure to write is only logged."""
        started = self.read_started() or StartedDomain(source=self.source, guest=guest)
        try:
            started_domains.write(self.host, self.env.instance, started.replace(is_stale=is_stale))
        except OSError as error:
            self.report.log(f"{guest.label}: cannot write its state file: {error}", warning=True)

    def find_wait(self, guest: GuestIdentity) -> StartWait | None:
        """Return the wait of a guest that was started paused here, also if it is over; None for any other guest."""
        from kvmha.ocf import state_file

        if not self.host.exists(state_file.path(guest_state.WAIT_FILE, self.env.instance)):
            return None
        from kvmha.resources.virtual_domain.starting.start_wait import StartWait

        return StartWait(self, guest)

    def forget_started(self) -> None:
        started_domains.forget(self.host, self.env.instance)

    # ------------------------------------------------------------------ exit codes

    def report_state(self, guest: GuestIdentity, state: GuestState) -> int:
        """Return the exit code for a state, and write the exit reason unless all is well."""
        if (state.state, state.reason) == guest_state.IO_ERROR:
            from kvmha.resources.virtual_domain.migration import domain_jobs
            from kvmha.resources.virtual_domain.monitoring import io_error

            backup_code = domain_jobs.monitor_backup(self, guest)
            return io_error.IoErrorMonitor(self, guest, state).run() if backup_code is None else backup_code
        code, reason = self.judge_state(guest, state)
        if code == codes.ERR_GENERIC and self.env.interval and (fault := self.find_outer_fault(guest)):
            # Its stop could hang, which fences the node, and its start would.
            return self.degraded(f"{reason}, and {fault}")
        if reason:
            self.report.exit_reason(reason)
        return code

    def judge_state(self, guest: GuestIdentity, state: GuestState) -> tuple[int, str]:
        """Return the exit code for a state, and the reason for it unless all is well."""
        operation = None
        if started_domains.is_paused_as_stale(self.host, self.env.instance, state):
            state = state.replace(reason="migration")
            operation = ""
        elif guest_state.is_paused_by_operation(state):
            state, operation = qemu_process.read_operation(self.host, guest) or (state, None)
            if operation == "migration in":
                from kvmha.resources.virtual_domain.migration import incoming_domain

                operation = "" if incoming_domain.is_abandoned(self, state.pid) else operation
        names = guest_state.StateSettings._fields
        settings = guest_state.StateSettings(**{name: self.param(name) for name in names})
        judgement = guest_state.judge_state(state, settings, operation)
        code = CODES[judgement.verdict]
        return code, f"{guest.label} is {judgement.reason}" if judgement.reason else ""

    def monitor_by_libvirt(self, guest: GuestIdentity) -> int:
        """Return the exit code without libvirt's status file: ask libvirt, and look at every process."""
        from kvmha.tools.libvirt import LibvirtUnreachable

        try:
            domain = self.libvirt().domain(guest)
        except LibvirtUnreachable as error:
            pids = qemu_process.find_processes(self.host, guest)
            if not pids and self.is_start_pending():
                raise OcfError(
                    codes.ERR_GENERIC, f"{guest.name}: its start here may still be under way: {error}"
                ) from None
            if not pids:
                return codes.NOT_RUNNING
            return self.degraded(f"{guest.name} runs as process {pids[0]}, but {error}")
        pids = qemu_process.find_processes(self.host, guest)
        if domain is not None and domain.is_active:
            return self.report_state(guest, domain.seen.replace(pid=pids[0] if pids else 0))
        if pids:
            raise OcfError(codes.ERR_GENERIC, f"{guest.name} runs as process {pids[0]}, which libvirt does not know")
        if self.is_start_pending():
            # libvirt lists a guest some time after it was asked to start it; a stop waits for that time, and is sure
            # then.
            raise OcfError(
                codes.ERR_GENERIC,
                f"{guest.name}: its start here may still be under way: libvirt has not answered the request",
            )
        if self.env.interval and self.read_started() is not None:
            from kvmha.resources.virtual_domain.monitoring import guest_end

            return guest_end.monitor_ended(self, guest)
        return codes.NOT_RUNNING

    def monitor_own_definition(self, guest: GuestIdentity) -> int:
        """Return DEGRADED if libvirt has a definition of a guest whose definition the cluster keeps."""
        if not self.host.exists(f"{qemu_process.DEFINITIONS_FOLDER}/{guest.name}.xml"):
            return codes.SUCCESS
        from kvmha.resources.virtual_domain import cluster_definition

        return self.degraded(cluster_definition.describe_own_definition(self, guest))

    def is_start_pending(self) -> bool:
        """Tell whether libvirt was asked to start the guest and may still do so."""
        started = self.read_started()
        return started is not None and started.is_starting
