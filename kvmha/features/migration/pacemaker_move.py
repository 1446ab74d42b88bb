"""Move one guest through Pacemaker, by a constraint that is removed whatever happens.

Invariant: the constraint is gone when this is over, and ends by itself if nobody is left to remove it. While the move
is under way it stays: without it Pacemaker would stop a guest that is half over on both sides.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

from kvmha.actions.guest_config.blocked_guest import BlockedGuest, find_source
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.ocf import state_file
from kvmha.record import Record
from kvmha.remedy import parse_subject, without_subject
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.migration import migration_history
from kvmha.tools.libvirt import Libvirt, LibvirtError, Progress
from kvmha.tools.pacemaker import cib, node_clocks, probes
from kvmha.tools.pacemaker.cib import Element, disk_records, holds, move_constraint, node_status, stale_history

if TYPE_CHECKING:
    from kvmha.features.migration.context import MigrationContext
    from kvmha.policy.guests.guest import StateReason


MoveState = Literal["waiting", "moving", "moved", "stayed", "restarted", "nowhere", "late"]
WAITING: Final = "waiting"
MOVING: Final = "moving"
MOVED: Final = "moved"
STAYED: Final = "stayed"
RESTARTED: Final = "restarted"
NOWHERE: Final = "nowhere"
LATE: Final = "late"
FINAL_STATES: tuple[MoveState, ...] = (MOVED, STAYED, RESTARTED, NOWHERE, LATE)

ABORTED = "aborted by the operator"

CLUSTER_DELAY_S = 60.0
"""Seconds that the cluster may take beyond the timeouts of the operations before a move counts as late."""

NEVER_STARTED_S = 15.0
"""Seconds after which an aborted move, of which the cluster shows nothing, counts as never started."""

SECOND_ATTEMPT_S = 5.0
"""Seconds without a job of libvirt after which a move that failed is over.

A source that dropped out of the membership for a moment may have been told twice to move its guest: its executor then
begins the second attempt when the first has ended, and nothing in the configuration tells of it (seen with Pacemaker
2.1.5). An agent needs that long, on a busy host, from its start to the job."""

REASON_TIMEOUT_S = 10.0
"""Seconds to read the agent's reason on another node."""

CLEANUP_TIMEOUT_S = 60.0
"""Seconds to clear a failure, with the cluster's new probes of the guest."""

LIVE_ARRIVAL_REASONS: tuple[StateReason, ...] = ("migrated", "post-copy", "migration canceled")
"""libvirt's reasons for the running state of a guest that migrated live."""


class Result(Record):
    """How a move ended."""

    guest: str
    source: str
    target: str
    result: MoveState
    """One of FINAL_STATES."""
    seconds: float
    downtime_ms: int | None
    """As QEMU counted it; None where that is not known, and for a guest that stayed."""
    transferred_mib: float | None
    reason: str = ""
    is_cold: bool = False
    restarted_on: str = ""
    """The source or the target, for a guest that was restarted."""


def add_move_constraint(
    root: Element, context: MigrationContext, guest: GuestResource, target: str, *, is_cold: bool
) -> None:
    """Add the move constraint, and the settings of the guest that go with it, to a CIB.

    With on-fail=block the guest keeps running if a live move fails, instead of being stopped on both nodes.
    """
    timeout_s = _timeout_s(context, guest, is_cold=is_cold)
    settings = move_constraint.MigrationSettings(
        allow_migrate="false" if is_cold else guest.resource.meta.get("allow-migrate", ""),
        on_fail="block" if guest.blocked_on or not is_cold else guest.on_fail,
    )
    expires_at = int(node_clocks.read_latest(context.host) + timeout_s)
    leaves = guest.source if guest.is_pinned else ""
    move_constraint.add(root, guest.name, target, until=expires_at, settings=settings, source=leaves)
    if not is_cold:
        move_constraint.hide_pending_stops(root, guest.name)


def _timeout_s(context: MigrationContext, guest: GuestResource, *, is_cold: bool) -> float:
    names = ("stop", "start") if is_cold else ("migrate_to", "migrate_from", "stop")
    return sum_timeouts_s(context, guest, *names)


def sum_timeouts_s(context: MigrationContext, guest: GuestResource, *names: str) -> float:
    """Return how long the cluster may take for these operations of a guest."""
    operations = (context.records.operation(guest.resource, name) for name in names)
    return sum(cib.operation_timeout_ms(each.timeout if each else "") / 1000 for each in operations) + CLUSTER_DELAY_S


class PacemakerMove:
    """One move. Its caller calls ``update_progress``, and ``update_state`` after a refresh, until it is over."""

    def __init__(
        self,
        context: MigrationContext,
        guest: GuestResource,
        target: str,
        *,
        is_cold: bool = False,
        stopped_s: float | None = None,
    ) -> None:
        """``stopped_s`` is how long the guest was kept stopped for this move already, while its disks were copied."""
        self.host = context.host
        self.context = context
        self.guest = guest
        self.source = guest.source
        self.target = target
        self.is_cold = is_cold
        self._stopped_s = stopped_s
        self.has_copied_disks = stopped_s is not None
        """The disks of the source have other names, so the guest cannot start there again."""
        self.shutdown_s = 0.0
        """How long the guest took to shut down before this move began."""
        self.state: MoveState = WAITING
        self.progress: Progress | None = None
        self.reason = ""
        self._source_libvirt = guest.reusable_libvirt(self.source)
        self._target_libvirt = guest.reusable_libvirt(target)
        self._started_at = self._ended_at = 0.0
        self._earlier_failures: frozenset[tuple[str, int]] = frozenset()
        self._earlier_starts: frozenset[int] = frozenset()
        self._is_back_on_source = False
        self._outcome: Progress | None = None
        self._aborted_at: float | None = None
        self._is_returning = False
        self._idle_since: float | None = None

    # ------------------------------------------------------------------- begin

    def start(self) -> None:
        """Add the move constraint to the cluster's configuration. Raises CommandError."""
        constrained = holds.list_moved(LiveCluster(self.host).root)
        if self.guest.name in constrained and not self.has_copied_disks and not self.guest.blocked_on:
            # A run that was killed has left it, perhaps with a failure that the cluster is kept from acting on.
            self._clear_failure()
        self._started_at = self.host.now()
        root = LiveCluster(self.host).root
        failures = move_constraint.failed_operations(root, self.guest.name)
        self._earlier_failures = frozenset((failure.node, failure.call) for failure in failures)
        self._earlier_starts = self._list_starts(root)
        self.context.edit(self._request_move)
        self.state = MOVING
        if self.guest.blocked_on:
            BlockedGuest(self.host, self.context.document, self.guest.name, self.source).end_block()

    def give_up(self, error: CommandError) -> None:
        """End a move that has not started, as its guest does not shut down."""
        self.reason = without_subject(self.guest.name, error)
        self._set_final_state(STAYED)

    def _request_move(self, root: Element) -> None:
        begun = node_status.find_migration_target(root, self.guest.name, self.source)
        if begun not in ("", self.target):
            # With another target the cluster would give that migration up, and restart the guest.
            raise CommandError((f"{self.guest.name}:",), f"the cluster has begun to migrate it to {begun} meanwhile")
        add_move_constraint(root, self.context, self.guest, self.target, is_cold=self.is_cold)
        if self.has_copied_disks:
            for key in (self.guest.identity.uuid, self.guest.identity.name):
                disk_records.add_node(root, key, self.target)

    @property
    def timeout_s(self) -> float:
        """Seconds after which the move counts as late."""
        return _timeout_s(self.context, self.guest, is_cold=self.is_cold)

    @property
    def elapsed(self) -> float:
        """Seconds since the start, up to the end of the move."""
        return (self._ended_at or self.host.now()) - self._started_at if self._started_at else 0.0

    @property
    def is_over(self) -> bool:
        return self.state in FINAL_STATES

    @property
    def has_left(self) -> bool:
        """Tell whether the guest runs on the target now, live or by a restart."""
        return self.state in (MOVED, RESTARTED) and not self._is_back_on_source

    @property
    def is_under_way(self) -> bool:
        """Tell whether the move was started and is not over."""
        return self.state == MOVING

    # -------------------------------------------------------------------- look

    def update_progress(self) -> bool:
        """Query libvirt's progress; return whether it is migrating the guest now."""
        try:
            progress = self._source_libvirt.progress(self.guest.identity)
        except LibvirtError:
            return False
        if progress is None or not progress.total_mib:
            return False
        self.progress = progress
        return True

    def update_state(self) -> bool:
        """Update the state from ``context.status``; return whether the move is over."""
        if self.is_over:
            return True
        status = self.context.status.resource(self.guest.name)
        nodes = status.nodes if status is not None else ()
        is_busy = status is not None and bool(status.pending)
        try:
            document = LiveCluster(self.host).document
        except CommandError:
            return self.check_timeout()
        root = document.root
        failures = [
            failure
            for failure in move_constraint.failed_operations(root, self.guest.name)
            if (failure.node, failure.call) not in self._earlier_failures
        ]
        if failures and not self.reason:
            reason = failures[0].reason or self._agent_reason() or _failure_message(failures[0], self.progress)
            # libvirt may end a move on a request to which it gave no answer in time.
            self.reason = reason if self._aborted_at is None else f"{ABORTED}: {reason}"
        if self.check_timeout():
            return True
        if self._aborted_at is not None and not failures:
            self.abort()
        if is_busy:
            return False
        if nodes == (self.target,):
            has_arrived = not self._is_stop_due(root) and self._is_running(self._target_libvirt)
            return has_arrived and not self._may_return(document) and self._set_final_state(self._arrival_state())
        if not self.is_cold and nodes == (self.source,) and self._list_starts(root) - self._earlier_starts:
            self._is_back_on_source = self._is_running(self._source_libvirt)
            return self._is_back_on_source and self._set_final_state(RESTARTED)
        if failures and self.source in nodes and self._is_running(self._source_libvirt):
            # A cluster that does not leave it alone stops it in a moment, and starts it again.
            if not self.is_cold and self._is_libvirt_idle() and not self._awaits_restart():
                return self._set_final_state(STAYED)
        elif failures and not self.is_cold and (not nodes or self._has_ended_while_blocked(root)):
            return self._set_final_state(NOWHERE)
        elif (self.is_cold or not failures) and self._was_never_started():
            self.reason = self.reason or f"{ABORTED} before it began"
            return self._set_final_state(STAYED)
        elif not failures and nodes == (self.source,) and self._has_lost_target():
            self.reason = f"{self.target} went offline before the migration began"
            return self._set_final_state(STAYED)
        return False

    def _has_lost_target(self) -> bool:
        """Tell whether the target is fenced or shut down, and nothing of the guest has set out for it."""
        if self.is_cold or self.progress is not None:
            return False
        target = self.context.status.node(self.target)
        if target is None or target.is_online or target.is_unclean or target.is_pending:
            return False
        return self._is_running(self._source_libvirt) and self._is_libvirt_idle()

    def _has_ended_while_blocked(self, root: Element) -> bool:
        """Tell whether neither node has the guest any more. The cluster goes on listing a blocked guest as active."""
        if not find_source(root, self.context.status.resource(self.guest.name)):
            return False
        try:
            copies = [each.domain(self.guest.identity) for each in (self._source_libvirt, self._target_libvirt)]
        except LibvirtError:
            return False
        return not any(copy is not None and copy.is_active for copy in copies)

    def _list_starts(self, root: Element) -> frozenset[int]:
        """Return the calls by which the source has started the guest, as far as the cluster remembers."""
        wanted = (self.guest.name, self.source, "start", 0)
        results = node_status.operation_results(root)
        return frozenset(op.call for op in results if (op.resource, op.node, op.operation, op.rc) == wanted)

    def _is_stop_due(self, root: Element) -> bool:
        """Tell whether the source is still to end a live migration by its stop, which the status does not show."""
        source = self.context.status.node(self.source)
        if self.is_cold or source is None or not source.is_online:
            return False
        return stale_history.is_stop_due(root, self.guest.name, self.source)

    def _was_never_started(self) -> bool:
        """Tell whether an aborted move never started; a guest that was shut down for it runs again then."""
        if self._aborted_at is None or self.host.now() - self._aborted_at <= NEVER_STARTED_S:
            return False
        return not self.is_cold or self._is_running(self._source_libvirt)

    def check_timeout(self) -> bool:
        """End the move if it takes longer than the cluster may; return whether it is over."""
        return self.is_over or (self.elapsed > self.timeout_s and self._set_final_state(LATE))

    def _is_libvirt_idle(self) -> bool:
        """Tell whether libvirt has had no job for the guest for long enough that no second attempt is under way."""
        try:
            has_job = self._source_libvirt.progress(self.guest.identity) is not None
        except LibvirtError:
            # It may have a job: nobody knows.
            has_job = True
        if has_job:
            self._idle_since = None
            return False
        if self._idle_since is None:
            self._idle_since = self.host.now()
        return self.host.now() - self._idle_since >= SECOND_ATTEMPT_S

    def _agent_reason(self) -> str:
        """Return the reason that the agent recorded on the source; empty if this node cannot read it.

        Pacemaker keeps the reason of a migrate_to in its log only (seen with 2.1.5).
        """
        past_migrations = migration_history.read(self.host, self.guest.name) if self.context.here == self.source else ()
        last = past_migrations[-1] if past_migrations else None
        if last is not None and last.reason and last.at >= self.host.wall_clock() - self.elapsed - 1.0:
            return last.reason
        text = self._read_on_source(state_file.path(migration_history.FAILURE_FILE, self.guest.name))
        return without_subject(self.guest.name, parse_subject(text.partition("=")[2].strip()))

    def _awaits_restart(self) -> bool:
        """Tell whether the agent has paused the guest for good; kvmha cluster watch then has it restarted."""
        started = started_domains.parse(self._read_on_source(f"{started_domains.FOLDER}/{self.guest.name}"))
        return started is not None and started.is_stale and not self._is_running(self._target_libvirt)

    def _read_on_source(self, path: str) -> str:
        try:
            if self.context.here == self.source:
                return self.host.read(path)
            return self.context.access.run(self.source, "cat", path, timeout=REASON_TIMEOUT_S).out
        except (CommandError, OSError):
            return ""

    def _arrival_state(self) -> MoveState:
        """Return MOVED for a guest that arrived live, RESTARTED for one that was booted on the target."""
        try:
            domain = self._target_libvirt.domain(self.guest.identity)
            self._outcome = self._target_libvirt.outcome(self.guest.identity)
        except LibvirtError:
            return MOVED if not self.reason else RESTARTED
        if self.is_cold:
            return MOVED
        if domain is None:
            return RESTARTED
        # After a failure only libvirt's own word counts: it may have come by a second attempt, or have been booted.
        is_live = domain.seen.reason in LIVE_ARRIVAL_REASONS or (self._outcome is not None and not self.reason)
        return MOVED if is_live else RESTARTED

    def _is_running(self, libvirt: Libvirt) -> bool:
        """Tell whether the guest runs on a node, and is not only a copy that is starting or arriving."""
        try:
            domain = libvirt.domain(self.guest.identity)
        except LibvirtError:
            return False
        if domain is None or not domain.is_active:
            return False
        return (domain.seen.state, domain.seen.reason) not in (("paused", "starting up"), ("paused", "migration"))

    def _set_final_state(self, state: MoveState) -> bool:
        self._ended_at = self.host.now()
        self.state = state
        return True

    # --------------------------------------------------------------------- end

    def abort(self) -> None:
        """Have libvirt abort the migration; the agent then fails it, and the guest stays. Never raises.

        The constraint stays until that is so: without it the cluster would stop a guest that is half over. Where
        libvirt has not begun yet, it is told again with each look.
        """
        if self.has_copied_disks:
            return
        if self._aborted_at is None:
            self._aborted_at = self.host.now()
        if self.is_cold:
            self._start_on_source()
            return
        try:
            self._source_libvirt.abort_job(self.guest.identity)
            self.reason = self.reason or ABORTED
        except LibvirtError:
            # Most often there is no job yet, or no more.
            return

    def _start_on_source(self) -> None:
        """Have a guest that is shut down for its move start on its source, unless it is starting on the target already.

        Where the cluster does not take that, it is told again with each look.
        """
        if self._is_returning:
            return
        expires_at = int(node_clocks.read_latest(self.host) + self.timeout_s)
        settings = move_constraint.MigrationSettings(allow_migrate="false", on_fail=self.guest.on_fail)

        def request_return(root: Element) -> None:
            # Asked within the transaction, which is made again if a start is recorded meanwhile.
            self._is_returning = not self._is_on_target()
            if self._is_returning:
                move_constraint.add(root, self.guest.name, self.source, until=expires_at, settings=settings)

        try:
            self.context.edit(request_return)
        except CommandError:
            self._is_returning = False
        if self._is_returning:
            self.reason = self.reason or ABORTED

    def _is_on_target(self) -> bool:
        """Tell whether the guest runs or starts on the target now. Raises CommandError."""
        status = self.context.refresh_status().resource(self.guest.name)
        return status is not None and (self.target in status.nodes or status.pending == "Starting")

    def _may_return(self, document: cib.Document) -> bool:
        """Tell whether the cluster may still take the guest back, as its start on the target has crossed the abort."""
        try:
            return self._is_returning and not LiveCluster(self.host, document).is_at_rest()
        except (CommandError, UserError):
            return True

    def remove_constraint(self) -> None:
        """Remove the move constraint, and clear a failure of the migration. Raises CommandError.

        Where a failure cannot be forgotten, the constraint stays without its weight, and with it on-fail=block: without
        that the cluster would act on the failure. kvmha cluster watch ends it.
        """
        if self.reason and self.is_over:
            self.context.edit(lambda root: move_constraint.zero_scores(root, self.guest.name))
            if self._would_migrate_again():
                return
            self._clear_failure()
        self.context.edit(lambda root: move_constraint.remove(root, self.guest.name))

    def _would_migrate_again(self) -> bool:
        """Tell whether more than this move takes the guest from its node, such as a standby."""
        if self.state != STAYED:
            return False
        live = LiveCluster(self.host).document
        source = find_source(live.root, self.context.status.resource(self.guest.name))
        return bool(source and BlockedGuest(self.host, live, self.guest.name, source).predict())

    def _clear_failure(self) -> None:
        runs_on = self.target if self.has_left else self.source
        probes.refresh_after_migration(
            self.host,
            self.guest.name,
            self.context.nodes,
            runs_on=runs_on,
            timeout=CLEANUP_TIMEOUT_S,
            is_gone=self.state == NOWHERE,
        )

    def result(self) -> Result:
        """Return how the move ended."""
        outcome = self._outcome
        return Result(
            guest=self.guest.name,
            source=self.source,
            target=self.target,
            result=self.state,
            seconds=round(self.shutdown_s + self.elapsed + (self._stopped_s or 0.0), 1),
            downtime_ms=outcome.downtime_ms if outcome is not None and self.state == MOVED else None,
            transferred_mib=round(outcome.processed_mib, 1) if outcome is not None else None,
            reason=self.reason,
            is_cold=self.is_cold,
            restarted_on="" if self.state != RESTARTED else self.target if self.has_left else self.source,
        )


def _failure_message(failure: move_constraint.FailedOperation, progress: Progress | None) -> str:
    """Return a message for a failure whose reason is only in the log of its node."""
    last_progress = ""
    if progress is not None:
        last_progress = (
            f", with {progress.remaining_mib:.0f} MiB left, {progress.dirty_mib_s:.0f} MiB/s written and "
            f"{progress.speed_mib_s:.0f} MiB/s sent"
        )
    return f"{failure.operation} failed on {failure.node}{last_progress}; its log has the reason"
