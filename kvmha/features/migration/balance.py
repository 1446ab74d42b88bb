"""Take guests to the nodes that they prefer, or one guest away from a node that is short of processors.

Nothing keeps a quarter of an hour of waiting: the kernel's pressure ends at five minutes and is the whole host's, and
the load average counts waits for disks. So the command itself reads libvirt's counters of the guests (vcpu.N.delay),
for as long as a node is short of processors and a move would help.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from functools import partial

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state import update_record
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.migrate import (
    MigrationResult,
    PlannedMigration,
    plan_migration,
    predict_planned,
    run_migration,
)
from kvmha.features.migration.supervision import Reporter
from kvmha.host import Host
from kvmha.nodes import lock
from kvmha.nodes.parallel import run_parallel
from kvmha.nodes.readiness import query_readiness
from kvmha.policy.cluster.claims import MIGRATE
from kvmha.policy.cluster.cluster_snapshot import parse_score
from kvmha.policy.maintenance import update_run
from kvmha.policy.migration import balance
from kvmha.policy.migration.balance import Move, NodeLoad, RunningGuest, Situation
from kvmha.policy.migration.guest_performance import PerformanceCounters, measure_performance
from kvmha.policy.migration_preflight import BACKUP
from kvmha.policy.values.formats import format_duration
from kvmha.remedy import advise, join, with_remedy, without_subject
from kvmha.store.blocks import BALANCE
from kvmha.store.decoding import list_of
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import node_status, own_properties

# Seconds of the first measurement; and of each of those that follow if it shows a shortage, and their number.
GLANCE_S = 5.0
SAMPLE_S = 60.0
SAMPLES = 15

IDLE_TIMEOUT_S = 30.0
"""Seconds in which the cluster ends what is under way, such as the start of an address that follows a guest."""

LEAST_PROBABILITY = 0.5
"""That a guest arrives which needs no throttling: below it time is short, or earlier attempts have failed."""


class Balance:
    """One run of the command, and what came of it."""

    def __init__(self, host: Host, reporter: Reporter, *, is_dry_run: bool) -> None:
        self.host = host
        self.reporter = reporter
        self.is_dry_run = is_dry_run
        self.moves: list[tuple[Move, MigrationResult | None]] = []
        self.stays: list[tuple[Move, str]] = []
        self.loads: Mapping[str, NodeLoad] = {}
        """The last measurement."""

    def run(self) -> None:
        """Move the guests that go home, or else one for lack of processors. Raises UserError, CommandError."""
        with operate(self.host, "balance", is_dry_run=self.is_dry_run) as operation:
            context = self._query_free_cluster()
            if not self.is_dry_run:
                operation.hold_lock("balance", context.list_online(), "another kvmha balance runs")
            self._measure(context, GLANCE_S)
            for move, objection in balance.plan_home_moves(self._read_situation(), self.loads):
                if objection:
                    self._stay(
                        move, with_remedy(objection, advise(f"kvmha migrate {move.guest} {move.target}", "moves it"))
                    )
                elif self._try(move) and self.has_failed:
                    break
            if not self.moves:
                next((move for move in self._watch() if self._try(move)), None)
            operation.end(int(self.has_failed))

    @property
    def has_failed(self) -> bool:
        """Tell whether a migration has failed, or was interrupted."""
        return any(result and (result.was_interrupted or not result.is_well) for _, result in self.moves)

    def _watch(self) -> tuple[Move, ...]:
        """Return the moves that would have helped all the time; none as soon as a measurement leaves none."""
        samples = [self.loads]
        while (moves := balance.rank_relief_moves(self._read_situation(), samples)) and len(samples) <= SAMPLES:
            left = format_duration((SAMPLES + 1 - len(samples)) * SAMPLE_S)
            self.reporter.progress(f"{moves[0].source}: short of processors, measuring for {left} more")
            samples.append(self._measure(self._query_cluster(), SAMPLE_S))
        return moves

    def _try(self, move: Move) -> bool:
        """Make a move unless something speaks against it; return whether it was begun, or would be."""
        try:
            with operate(self.host, "balance", move.guest, kind=MIGRATE):
                return self._move(move)
        except lock.HeldError as error:
            self._stay(move, without_subject(move.guest, error))
            return False

    def _move(self, move: Move) -> bool:
        try:
            context = self._query_free_cluster()
            guest = GuestResource(context, move.guest)
            plan, seconds = plan_live_migration(context, guest, move.source, move.target)
        except UserError as error:
            self._stay(move, without_subject(move.guest, error))
            return False
        why = "which it prefers" if move.why == balance.HOME else f"as {move.source} is short of processors"
        self.reporter.progress(f"{move.guest}: to {move.target}, {why}; live, {seconds:.0f} s")
        result = None
        if not self.is_dry_run:
            # Before the move, so that one counts that fails, or whose command is killed.
            text = BALANCE.render(read_situation(context).remember(move))
            LiveCluster(self.host).edit(lambda root: own_properties.put(root, BALANCE, "", text))
            result = run_migration(context, guest, plan, self.reporter, compares_performance=False)
            self.reporter.move_over(result.move)
        self.moves.append((move, result))
        return True

    def _stay(self, move: Move, reason: str) -> None:
        self.stays.append((move, reason))
        self.reporter.progress(f"{move.guest}: not moved to {move.target}: {reason}")

    def _measure(self, context: MigrationContext, seconds: float) -> Mapping[str, NodeLoad]:
        """Return the load of the nodes in use, without those for which libvirt does not count all of it."""
        in_standby = {node.name for node in context.status.nodes if node.is_standby}
        nodes = [node for node in context.list_online() if node not in in_standby]
        by_node = {node: list_guests_on(context, node) for node in nodes}
        guests = [guest for node in nodes for guest in by_node[node]]
        before = {guest.name: _read_counters(guest) for guest in guests}
        self.host.sleep(seconds if guests else 0.0)
        after = {guest.name: _read_counters(guest) for guest in guests}
        loads = {}
        if guests:
            for node in nodes:
                with contextlib.suppress(LibvirtError):
                    # A node without guests is reached as a migration would reach it.
                    load = _sum_load(
                        (by_node[node] or guests)[0].libvirt(node).count_cpus(), by_node[node], before, after
                    )
                    loads.update({node: load} if load else {})
        self.loads = loads
        waits = (f"{node} {loads[node].wait_percent:.0f} %" if node in loads else f"{node} not known" for node in nodes)
        self.reporter.progress(f"guests wait for processors: {', '.join(waits)}")
        return loads

    def _read_situation(self) -> Situation:
        return read_situation(self._query_cluster())

    def _query_cluster(self) -> MigrationContext:
        """Return the cluster once nothing is under way. Raises UserError if guests must not be moved."""
        for _ in self.host.poll(IDLE_TIMEOUT_S, 1.0):
            context = MigrationContext(self.host, is_dry_run=self.is_dry_run)
            _refuse(cluster_errors(context))
            busy = [f"{each.name} is {each.pending.lower()}" for each in context.status.resources if each.pending]
            if not busy:
                break
        _refuse(busy)
        return context

    def _query_free_cluster(self) -> MigrationContext:
        """Do the same, and refuse as well if any node runs a drill or an update, or cannot be asked."""
        context = self._query_cluster()
        nodes = context.list_online()
        answers = zip(nodes, run_parallel(*(partial(query_readiness, context.access, node) for node in nodes)))
        _refuse(
            [
                f"{node}: {answer.why} (check that root can log in there by ssh)"
                if answer.why
                else f"{answer.drill} is run from {node}"
                for node, answer in answers
                if answer.why or answer.drill
            ]
        )
        return context


def _refuse(errors: Sequence[str]) -> None:
    if errors:
        raise UserError(f"not balanced: {'; '.join(errors)}")


def cluster_errors(context: LiveCluster) -> list[str]:
    """Return what, in the configuration and the status of a cluster, forbids all moves. Raises UserError."""
    nodes = context.status.nodes
    update = update_record.read(context.records)
    errors = [] if context.status.is_quorate else ["the cluster has no quorum"]
    if cib.is_true(context.records.properties.get("maintenance-mode", "")):
        errors.append("the cluster is in maintenance")
    errors += [f"{node.name} is in maintenance" for node in nodes if node.is_maintenance]
    errors += [f"{node.name} is to be fenced" for node in nodes if node.is_unclean]
    if update is not None and (update.state == update_run.RUNNING or update_record.find_updated_node(context.records)):
        errors.append(with_remedy("an update is under way", advise("kvmha update status", "shows it")))
    return errors


def read_situation(context: MigrationContext) -> Situation:
    """Return the guests that run, and the earlier moves. Raises UserError if these cannot be parsed."""
    past = BALANCE.find(own_properties.read(context.records, BALANCE), list_of(Move)) or ()
    results = node_status.operation_results(context.document.root)
    arrivals = {(each.resource, each.node): each.at for each in results if each.operation in ("start", "migrate_from")}
    guests = tuple(
        RunningGuest(
            name=guest.name,
            node=node,
            prefers=_find_preferred(context, guest.name, node),
            arrived_at=arrivals.get((guest.name, node), 0),
        )
        for node in context.list_online()
        for guest in list_guests_on(context, node)
    )
    return Situation(guests=guests, past=past, now=context.host.wall_clock())


def _find_preferred(context: MigrationContext, guest: str, node: str) -> str:
    """Return the node of a guest's highest positive location constraint; among equals ``node``, where it runs."""
    locations = [each for each in context.records.locations if each.resource == guest and each.node]
    ranks = [(parse_score(each.score) or 0, each.node == node, each.node) for each in locations]
    return max((rank for rank in ranks if rank[0] > 0), default=(0, False, ""))[2]


def plan_live_migration(
    context: MigrationContext, guest: GuestResource, source: str, target: str
) -> tuple[PlannedMigration, float]:
    """Return a migration that harms nobody, and its seconds. Raises UserError with what speaks against it."""
    if guest.nodes != (source,):
        raise UserError(f"no longer runs on {source}")
    plan = plan_migration(context, guest, target)
    others = {other.name for node in context.nodes for other in list_guests_on(context, node)}
    errors = [*plan.refusals, *(reason.said for reason in plan.preflight.reasons if reason.code == BACKUP)]
    errors += [f"the cluster would also {act}" for act in plan.view.placing.also if act.split()[-1] in others]
    if plan.is_cold:
        errors.append("it cannot migrate live")
    if plan.view.placing.asked is None:
        errors.append("cannot predict what the scheduler would do")
    if errors:
        raise UserError(join("; ", errors))
    prediction = predict_planned(context, guest, plan, measures=True)
    if prediction is None or not prediction.is_converging or prediction.probability < LEAST_PROBABILITY:
        raise UserError(
            "its migration might fail", advise(f"kvmha preflight {guest.name} {target}", "has the prediction")
        )
    return plan, prediction.seconds


def _read_counters(guest: GuestResource) -> PerformanceCounters | None:
    try:
        return guest.libvirt(guest.nodes[0]).counters(guest.identity)
    except LibvirtError:
        return None


def _sum_load(
    cpus: int,
    guests: Sequence[GuestResource],
    before: Mapping[str, PerformanceCounters | None],
    after: Mapping[str, PerformanceCounters | None],
) -> NodeLoad | None:
    wanted = {}
    waiting = 0.0
    for guest in guests:
        last = after[guest.name]
        sample = measure_performance(before[guest.name], last)
        if last is None or sample is None or sample.delay_percent is None:
            return None
        waited = sample.delay_percent / 100 * last.cpus
        wanted[guest.name] = sample.cpu_percent / 100 + waited
        waiting = waiting + waited
    return NodeLoad(cpus=cpus, wanted=wanted, waiting=waiting)
