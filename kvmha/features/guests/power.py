"""Start, stop and restart a guest, through the cluster.

Invariant: a guest's power is cut only with --force, and only while the cluster is stopping it. The cluster has ended
its monitors by then, so the guest's end is no failure, and its agent still proves that it is absent.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, Literal

from kvmha.actions.admission import safety
from kvmha.actions.command_frame import guest_watch, unfinished
from kvmha.actions.command_frame.frame import Operation, UnfinishedError, operate
from kvmha.actions.guest_config import failures, lost_configurations
from kvmha.actions.guest_config.blocked_guest import BlockedGuest, find_source
from kvmha.actions.guest_config.change import find_guest, read_definitions
from kvmha.actions.guest_config.guest_store import (
    START_TIMEOUT_S,
    ChangeOptions,
    GuestStore,
    claim_guests,
)
from kvmha.actions.guest_data.guest_shutdown import GuestShutdown, advise_power_cut
from kvmha.actions.guest_data.running_guest import SHUTDOWN, RunningGuest
from kvmha.actions.pools import waiting_writes
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.host.interruption import Undisturbed
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import CONTROL, MIGRATE, STOP, ClaimKind
from kvmha.policy.cluster.cluster_snapshot import Resource
from kvmha.policy.cluster.holds import RESTART
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, with_subject
from kvmha.storage import left_disks
from kvmha.tools.pacemaker import cib, consent, crm_simulate, node_clocks
from kvmha.tools.pacemaker.cib import (
    Document,
    Element,
    guest_definitions,
    guest_order,
    holds,
    kept_stopped,
    move_constraint,
    target_role,
)
from kvmha.tools.pacemaker.crm_mon import ResourceStatus

STOPPING: Final = "Stopping"
MIGRATING: Final = "Migrating"

PowerResult = Literal["started", "stopped", "restarted", "cleared", "unchanged", "refused", "failed"]
REFUSED: Final = "refused"
FAILED: Final = "failed"

REMEDIES = {
    "start": "the cluster goes on starting it; " + advise("kvmha guest stop {guest}", "stops it"),
    "stop": "the cluster goes on stopping it; " + advise("kvmha guest start {guest}", "starts it again"),
    "restart": "the cluster starts it again once it has stopped; see " + advise("kvmha guest list"),
}

BAN_S = 60
"""Seconds for which a restart bans its guest at a time: so long it stays stopped at most if the command is killed."""

MOVE_POLL_S = 2.0

SAVE_S = 1.0
"""Seconds that an agent gets before the power is cut: its stop begins by storing which disks the guest has now."""


class PowerChange(Record):
    """What became of a guest; in a dry run, what would."""

    guest: str
    result: PowerResult
    """started, stopped, restarted, cleared (of its failures) or unchanged; among several also REFUSED or FAILED."""
    node: str = ""
    """Where it runs now."""
    stopped_on: str = ""
    ended: str = ""
    """How its run ended there: one of the endings of ``running_guest``; empty if it did not run."""
    error: str = ""
    """Why it does not run although it should; or why it was refused, or has failed."""


def switch_guests(
    host: Host, names: Sequence[str], verb: str, options: ChangeOptions, *, is_forced: bool = False
) -> Iterator[PowerChange]:
    """Start, stop or restart guests one after the other, also after one was refused or has failed.

    A guest starts after those that it needs, and stops before them. Raises UserError for a name that is no guest's.
    """
    live = LiveCluster(host).require().records
    for name in names:
        find_guest(live, name)
    after = guest_order.read_after(live)
    needs = {name: {*after.get(name, ()), *failures.list_required(live, name)} - {name} for name in names}
    waiting = list(needs)

    def must_wait(name: str) -> bool:
        return any(name in needs[other] if verb == "stop" else other in needs[name] for other in waiting)

    while waiting:
        name = next((name for name in waiting if not must_wait(name)), waiting[0])
        waiting.remove(name)
        try:
            yield switch_guest(host, name, verb, options, is_forced=is_forced, along=names)
        except (UserError, CommandError) as error:
            result: PowerResult = REFUSED if isinstance(error, UserError) else FAILED
            yield PowerChange(guest=name, result=result, error=with_subject(name, error))


def switch_guest(
    host: Host, name: str, verb: str, options: ChangeOptions, *, is_forced: bool = False, along: Collection[str] = ()
) -> PowerChange:
    """Start, stop or restart a guest; the guests ``along`` may do so with it. Raises UserError, CommandError."""
    kind: ClaimKind = STOP if verb == "stop" else CONTROL
    remedy = REMEDIES[verb].format(guest=name)
    with claim_guests(host, options, name, kind=kind, details="--force" if is_forced else "", remedy=remedy) as (
        operation,
        store,
    ):
        guest = GuestPower(operation, store, name, along)
        change = (
            guest.start() if verb == "start" else (guest.stop if verb == "stop" else guest.restart)(is_forced=is_forced)
        )
        operation.end(bool(change.error))
        return change


def _query_ending(running: RunningGuest, shutdowns: Sequence[GuestShutdown]) -> str:
    return SHUTDOWN if shutdowns and shutdowns[-1].is_down else running.query_ending()


class GuestPower:
    """One guest, as a command has found it. Methods raise UserError, CommandError."""

    def __init__(self, operation: Operation, store: GuestStore, name: str, along: Collection[str] = ()) -> None:
        self._along = along
        self._operation = operation
        self._store = store
        self._name = name
        live = store.live
        self._host = store.host
        self._live = live
        self._options = store.options
        self._resource = find_guest(live.records, name)
        self._seen = self._live.status.resource(name)
        self._nodes = self._seen.nodes if self._seen is not None else ()
        self._node = failures.find_node(live.root, self._seen)
        self._is_wanted = not target_role.is_stopped(live.records, self._resource)
        self._timeout_s = START_TIMEOUT_S + self._read_timeout_s("stop") + self._read_timeout_s("start")
        source = find_source(live.root, self._seen)
        self._blocked = BlockedGuest(self._host, live.document, name, source) if source else None

    # ------------------------------------------------------------------- verbs

    def start(self) -> PowerChange:
        """Have the cluster run the guest, and forget its failures; one that runs keeps running."""
        name = self._name
        host = self._host
        self._refuse_move(self._live.root)
        if self._is_migrating() and not self._options.is_dry_run:
            return self._wait_for_migration().start()
        self._refuse_other_site()
        after = self._live.document.edited(self._let_run)
        if not self._nodes:
            self._refuse_unmanaged()
        let_run: Callable[[Element], None] = self._let_run
        if not self._nodes and not self._is_wanted:
            let_run = self._store.guard_capacity(name, let_run)
            disturbed = safety.find_disturbed(host, name, self._live.text, after.text)
            self._store.refuse((*self._store.find_capacity_objections(name, after, ()), *disturbed))
        choose_disks = self._check_left_disks()
        failed = failures.list_failed(self._live, name)
        is_running = self._seen is not None and bool(self._nodes) and self._is_wanted and not self._seen.pending
        result: PowerResult = "started" if not is_running else "cleared" if failed else "unchanged"
        if not self._operation.proceed(by_transaction=True):
            return PowerChange(guest=name, result=result, node=self._node)
        if choose_disks is not None:
            self._live.edit(choose_disks)
        # First: a guest that may run would be kept from the nodes on which it has failed.
        self._clear_failures(failed)
        self._live.edit(let_run)
        if result == "unchanged":
            return PowerChange(guest=name, result=result, node=self._node)
        if result == "started":
            self._options.report(f"{name}: starting")
        return self._wait_for_start(PowerChange(guest=name, result=result))

    def stop(self, *, is_forced: bool) -> PowerChange:
        """Have the cluster stop the guest, keep it stopped, and forget its earlier failures."""
        name = self._name
        if self._is_migrating() or self._is_being_moved(self._live.root):
            return self._stop_after_move(is_forced=is_forced)
        shutdowns: list[GuestShutdown] = []
        if self._nodes:
            self._refuse_unmanaged()
            others = self._check_others(self._live.document.edited(self._keep_stopped), "stops")
            shutdowns = self._plan_shutdowns(others, "stop", is_forced=is_forced)
        before = self._live.document
        is_changed = bool(self._nodes) or before.edited(self._keep_stopped).text != cib.format_tree(before.root)
        has_failed = name in failures.list_failed(self._live, name)
        result: PowerResult = "stopped" if is_changed else "cleared" if has_failed else "unchanged"
        change = PowerChange(guest=name, result=result, stopped_on=self._node)
        if result == "unchanged" or not self._operation.proceed(by_transaction=True):
            return change
        running = self._prepare_stop(is_forced=is_forced)
        with self._shut_down(shutdowns):
            self._live.edit(self._keep_stopped)
            if running is not None:
                self._wait_until_stopping(running, is_forced=is_forced)
                self._wait_while_stopping()
                change = change.replace(ended=_query_ending(running, shutdowns))
        # It may have been about to start.
        after = LiveCluster(self._host)
        if not after.wait_for_rest():
            after.wait_until_idle(timeout=self._timeout_s)
        seen = self._query()
        if seen is not None and seen.nodes:
            raise self._still_running_error()
        if has_failed:
            failures.clear(self._host, name, timeout=self._timeout_s)
        if self._blocked is not None:
            self._live.edit(lambda root: move_constraint.remove(root, name))
        return change

    def _stop_after_move(self, *, is_forced: bool) -> PowerChange:
        """End the guest's move, and stop it where it is then. Pacemaker would begin no stop before that."""
        name = self._name
        self._refuse_unmanaged()
        stopped = self._live.document.edited(lambda root: target_role.write(root, name, target_role.STOPPED))
        self._check_others(stopped, "stops")
        for node in self._nodes:
            waiting_writes.refuse_guest_stop(self._host, self._live.document, name, node)
        if not self._operation.proceed(by_transaction=True):
            return PowerChange(guest=name, result="stopped", stopped_on=self._node)
        self._options.report(f"{name}: is being moved, and stops when that has ended or is aborted")
        deadline = self._host.now() + self._read_timeout_s("migrate_to")
        while self._host.now() < deadline + self._timeout_s:
            self._store.read()
            guest = GuestPower(self._operation, self._store, name, self._along)
            if guest.end_move():
                return guest.stop(is_forced=is_forced)
            # A copy of its disks renews its constraint for as long as it takes.
            deadline = max(deadline, self._host.now() + self._find_move_left_s(self._store.live.root))
            self._host.sleep(MOVE_POLL_S)
        raise self._still_running_error()

    def end_move(self) -> bool:
        """Abort a live migration, unless that would restart the guest; tell whether nothing moves it any more."""
        if not self._is_migrating():
            # A command that has moved it still clears the failure.
            is_constrained = self._name in holds.list_moved(self._live.root)
            return not self._is_being_moved(self._live.root) and not (is_constrained and self._is_claimed())
        migration = self._live.records.operation(self._resource, "migrate_to")
        if migration is not None and migration.on_fail == "block":
            for node in self._nodes:
                with contextlib.suppress(CommandError):
                    RunningGuest(self._host, self._live.records, self._name, node).abort_migration()
        return False

    def restart(self, *, is_forced: bool) -> PowerChange:
        """Have the cluster stop the guest, and start it on the same node from its current definition."""
        name = self._name
        self._refuse_migration()
        if not self._is_wanted or not (self._nodes or holds.find(self._live.root, name, RESTART)):
            raise UserError(about(name, "does not run"), advise(f"kvmha guest start {name}", "starts it"))
        if not self._nodes:
            # A restart that was killed has stopped it.
            return self.start().replace(result="restarted")
        self._refuse_unmanaged()
        if source := holds.find_copy_source(self._live.root, name):
            # A restart's constraints would replace that which keeps it from the half of a copy on another node.
            remedy = advise(f"kvmha migrate {name}", "reverts it", node=source, place=f"on {source}")
            raise UserError(about(name, "a migration with its disks was interrupted"), remedy)
        if self._live.records.effective(self._resource).params.get("snapshot"):
            raise UserError(
                about(name, "its memory is saved at each stop, so it would not boot (reboot it from inside)")
            )
        if self._blocked is not None and self._blocked.predict(stays=True):
            raise UserError(
                about(name, f"has to leave {self._node}"),
                advise(f"kvmha migrate {name} --cold", "restarts it elsewhere"),
            )
        self._store.refuse(failures.find_start_errors(self._live.root, name))
        others = self._check_others(self._live.document.edited(self._keep_stopped), "restarts")
        shutdowns = self._plan_shutdowns(others, "restart", is_forced=is_forced)
        change = PowerChange(guest=name, result="restarted", stopped_on=self._node)
        if not self._operation.proceed(by_transaction=True):
            return change.replace(node=self._node)
        if self._blocked is not None:
            self._clear_failures((name,))
        running = self._prepare_stop(is_forced=is_forced)
        assert running is not None, "it has a node"
        with self._shut_down(shutdowns), self._restart_constraints():
            self._pin(is_banned=True)
            self._wait_until_stopping(running, is_forced=is_forced, renew=lambda: self._pin(is_banned=True))
            # Nothing calls off a stop that has begun: from here on the cluster ends the restart by itself.
            self._pin(is_banned=False)
            self._wait_while_stopping()
            return self._wait_for_start(change.replace(ended=_query_ending(running, shutdowns)))

    # ------------------------------------------------------------------ checks

    def _check_left_disks(self) -> Callable[[Element], None] | None:
        """Refuse a start from disks that the guest has left; with --override, return the edit that allows it."""
        domain = self._resource.params.get("domain", "")
        stored = lost_configurations.read_definitions(self._live.document).get(domain)
        marks = left_disks.find_newer(self._host, stored) if stored is not None and not self._nodes else []
        self._store.refuse([f"{mark.describe(self._name)}, and would lack all it wrote since" for mark in marks])

        def edit(root: Element) -> None:
            definitions = read_definitions(root)
            guest_definitions.write(root, {**definitions, domain: left_disks.override(definitions[domain], marks)})

        return edit if marks else None

    def _is_migrating(self) -> bool:
        names = (self._name, *failures.list_required(self._live.records, self._name))
        busy = (each for each in self._live.status.resources if each.name in names and each.pending)
        return any(each.pending == MIGRATING or len(each.nodes) > 1 for each in busy)

    def _find_move_left_s(self, root: Element) -> float:
        return move_constraint.moving_until(root, self._name) - node_clocks.read_latest(self._host)

    def _is_being_moved(self, root: Element) -> bool:
        return self._find_move_left_s(root) > 0 and not self._is_move_dead(root)

    def _refuse_migration(self) -> None:
        self._refuse_move(self._live.root)
        if self._is_migrating():
            raise UserError(about(self._name, "is migrating (wait until that has ended)"))

    def _refuse_move(self, root: Element) -> None:
        if self._is_being_moved(root):
            minutes = -(-int(self._find_move_left_s(root)) // 60)
            remedy = f"wait for the end of that, {minutes} min at most"
            raise UserError(about(self._name, f"is being moved by kvmha migrate or drain ({remedy})"))

    def _is_move_dead(self, root: Element) -> bool:
        """Tell whether the command that has ordered a move is gone, and the cluster does no more for that."""
        if holds.find_copy_source(root, self._name) or self._is_claimed():
            return False
        return self._blocked is not None or (bool(self._nodes) and self._live.is_quiet())

    def _is_claimed(self) -> bool:
        """Tell whether another command, which lives, may be moving the guest."""
        try:
            with operate(self._host, self._options.command, self._name, kind=MIGRATE, is_dry_run=True):
                return False
        except HeldError:
            return True

    def _refuse_other_site(self) -> None:
        """Raise UserError for a guest that another site may run; --override is for a cluster that has no standby."""
        name = self._name
        described = self._store.described
        if not kept_stopped.is_at_other_site(self._live.root, name):
            return
        problem = about(name, "is kept stopped, as it has left for another site")
        way_back = unfinished.format_way_back(self._live.document, name)
        if described is not None and described.site is not None and described.site.standby:
            # Only that command knows of half written disks, and ends what the nodes have heard from the standby.
            if_lost = (
                advise(f"kvmha site back {name} --lost", condition=f"if {described.site.standby} is gone for good, run")
                + " here"
            )
            raise UserError(problem, way_back, if_lost)
        if described is not None and described.site is not None and described.site.of:
            ways = (
                "to finish the return, run "
                + advise(f"kvmha site back {name}")
                + "; to start it here again, run "
                + advise(f"kvmha site switch {name}")
                + ", with --lost if its home site is lost"
            )
            problem = with_remedy(
                about(name, f"is kept stopped for its return, and may be running at {described.site.of}"), ways
            )
            self._store.refuse([problem])
            return
        risk = (
            "if started here, the guest lacks all that it has written at the other site, and runs twice unless that "
            "site is gone for good"
        )
        self._store.refuse([with_remedy(problem, way_back) + f"; {risk}"])

    def _refuse_unmanaged(self) -> None:
        """Raise UserError if the cluster would do nothing now, and all of it whenever the maintenance ends."""
        if cause := consent.find_maintenance(self._live.document, self._live.status, self._name):
            raise UserError(
                about(self._name, f"not managed by the cluster: {cause} (have the cluster manage it again first)")
            )

    def _check_others(self, after: Document, verb: str) -> list[str]:
        """Report and return what cannot run without the guest; another guest is an objection."""
        live = self._live.records
        host = self._host

        def list_stopping(document: Document) -> set[str]:
            changes = crm_simulate.simulate(host, document.text).disruptions()
            return {each.subject.partition(":")[0] for each in changes if each.action in ("stop", "restart", "move")}

        then = list_stopping(after) - {self._name}
        others = sorted(then - list_stopping(self._live.document)) if then else []
        guests = {resource.id for resource in live.primitives() if resource.agent in GUEST_AGENTS} - {*self._along}
        self._store.refuse([about(other, f"{verb} with {self._name}") for other in others if other in guests])
        if others:
            self._options.report(f"{self._name}: also {verb}: {', '.join(others)}")
        return others

    def _plan_shutdowns(self, others: Sequence[str], verb: str, *, is_forced: bool) -> list[GuestShutdown]:
        """Return the shutdowns of the guests that stop with this one, and last its own; none if it is forced."""
        live = self._live
        guests = {resource.id for resource in live.records.primitives() if resource.agent in GUEST_AGENTS}
        shutdowns = []
        for name in (*(other for other in others if other in guests), self._name):
            node = failures.find_node(live.root, self._live.status.resource(name))
            waiting_writes.refuse_guest_stop(self._host, live.document, name, node)
            if not is_forced:
                power_cut = advise_power_cut("guest", verb if name == self._name else "stop", name, "--force")
                shutdowns.append(GuestShutdown(self._host, live.document, name, node, power_cut=power_cut))
                shutdowns[-1].refuse_paused()
        return shutdowns

    def _read_timeout_s(self, action: str) -> float:
        operation = self._live.records.operation(self._resource, action)
        return (cib.parse_timeout_ms(operation.timeout) or 0) / 1000 if operation is not None else 0.0

    # ------------------------------------------------------------------- edits

    def _let_run(self, root: Element) -> None:
        # That stop was overridden, unless it has come since.
        if all(kept_stopped.is_at_other_site(each, self._name) for each in (self._live.root, root)):
            kept_stopped.cancel_stop(root, [self._name])
        kept_stopped.refuse_at_other_site(root, self._name)
        if kept_stopped.is_kept_stopped(root, self._name):
            unfinished.refuse(cib.load(cib.format_tree(root)), "guest start", self._name)
        kept_stopped.cancel_removal(root, [self._name])
        move_constraint.end_restart(root, self._name)
        for role in (None, target_role.STARTED):
            # Started only against its group, or the defaults.
            live = cib.read_records(root)
            if target_role.is_stopped(live, find_guest(live, self._name)):
                target_role.write(root, self._name, role)

    def _keep_stopped(self, root: Element) -> None:
        find_guest(cib.read_records(root), self._name)
        self._refuse_move(root)
        move_constraint.end_restart(root, self._name)
        target_role.write(root, self._name, target_role.STOPPED)
        if self._blocked is not None:
            self._blocked.lift_block(root)

    def _pin(self, *, is_banned: bool) -> None:
        """Have the guest run on its node; while it is banned, nowhere."""
        now = int(node_clocks.read_latest(self._host))
        until = now + int(self._timeout_s)
        banned_until = now + BAN_S if is_banned else 0

        def edit(root: Element) -> None:
            self._refuse_move(root)
            move_constraint.restart(root, self._name, self._node, until=until, banned_until=banned_until)

        self._live.edit(edit)

    @contextlib.contextmanager
    def _restart_constraints(self) -> Iterator[None]:
        try:
            yield
        finally:
            # Where that fails, they end by themselves.
            with Undisturbed(), contextlib.suppress(CommandError):
                self._live.edit(lambda root: move_constraint.end_restart(root, self._name))

    def _clear_failures(self, failed: tuple[str, ...]) -> None:
        for name in failed:
            self._options.report(f"{name}: clearing its failures")
            if name == self._name and self._blocked is not None:
                self._blocked.free()
            else:
                failures.clear(self._host, name, timeout=self._timeout_s)

    # ------------------------------------------------------------------- waits

    def _wait_for_migration(self) -> GuestPower:
        """Return the guest after a migration that the cluster has begun by itself, which it may do at any time."""
        self._options.report(f"{self._name}: waiting for the end of its migration")
        for _ in self._host.poll(self._read_timeout_s("migrate_to") + self._timeout_s, MOVE_POLL_S):
            self._store.read()
            guest = GuestPower(self._operation, self._store, self._name, self._along)
            if not guest._is_migrating():
                break
        guest._refuse_migration()
        return guest

    def _prepare_stop(self, *, is_forced: bool) -> RunningGuest | None:
        """Return the guest on its node, if it runs; the cluster stops none that a failure has blocked."""
        if self._seen is None or not self._nodes:
            return None
        if self._seen.is_blocked and self._blocked is None:
            self._clear_failures((self._name,))
            self._node = failures.find_node(LiveCluster(self._host).root, self._query()) or self._node
        if is_forced:
            self._options.report(f"{self._name}: cutting its power on {self._node}")
        return RunningGuest(self._host, self._live.records, self._name, self._node)

    @contextlib.contextmanager
    def _shut_down(self, shutdowns: Sequence[GuestShutdown]) -> Iterator[None]:
        """Have the guests shut down; the body has the cluster stop them. Raises NotShutDownError."""
        with contextlib.ExitStack() as stack:
            for shutdown in shutdowns:
                stack.enter_context(shutdown.shut_down(self._options.report))
            yield

    def _query(self) -> ResourceStatus | None:
        return LiveCluster(self._host).status.resource(self._name)

    def _wait_until_stopping(
        self, running: RunningGuest, *, is_forced: bool, renew: Callable[[], None] = lambda: None
    ) -> None:
        """Wait until the agent stops the guest, or has; ``renew`` is called before a ban would end."""
        host = self._host
        renewed_at = self._host.now()

        def is_stopping(seen: Resource | ResourceStatus) -> bool:
            # On two nodes it is the stop that ends a migration.
            return seen.pending == STOPPING and len(seen.nodes) == 1

        def on_poll(seen: Resource | ResourceStatus) -> None:
            nonlocal renewed_at
            if is_stopping(seen) and is_forced:
                self._cut_power(running)
            elif host.now() - renewed_at > BAN_S / 2:
                renewed_at = host.now()
                renew()

        if guest_watch.wait_until_stopped(
            host, self._name, timeout=self._timeout_s, on_poll=on_poll, until=is_stopping
        ):
            raise self._still_running_error()

    def _cut_power(self, running: RunningGuest) -> None:
        self._host.sleep(SAVE_S)
        try:
            running.cut_power()
        except CommandError as error:
            self._options.warn(
                f"{self._name}: cannot cut its power: {error} (its agent cuts the power when the stop times out)"
            )

    def _wait_while_stopping(self) -> None:
        def has_ended(seen: Resource | ResourceStatus) -> bool:
            return seen.pending != STOPPING and not seen.is_blocked

        if guest_watch.wait_until_stopped(self._host, self._name, timeout=self._timeout_s, until=has_ended):
            raise self._still_running_error()

    def _wait_for_start(self, change: PowerChange) -> PowerChange:
        start = guest_watch.wait_for_start(self._host, self._name, timeout=self._timeout_s)
        return change.replace(node=start.node, error=start.error)

    def _still_running_error(self) -> UnfinishedError:
        return UnfinishedError(
            with_remedy(
                about(self._name, "the cluster has not stopped it"),
                advise(f"kvmha log --guest {self._name}", "shows why"),
            )
        )
