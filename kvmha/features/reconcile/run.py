"""One run of kvmha cluster watch on this node: its steps, and what wakes each of them.

A step tells whether it is done. Until all are, and also after a run that fails or is killed, each turn of the timer
starts a run. Then only a trigger does. Every run takes all steps.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kvmha.actions.command_frame.frame import Repairs, record_repairs
from kvmha.actions.guest_config import restart_maintenance
from kvmha.actions.images import catch_up
from kvmha.alert import transient_standby
from kvmha.cluster.facts import Facts, facts_from_files, written_disks
from kvmha.cluster.state import start_times, steady_clock, unwritable_files
from kvmha.cluster.state.cluster import gather_definitions
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.missing_files import publish_missing_files
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.reconcile import (
    addresses,
    answered_probes,
    blocked_guests,
    closed_disks,
    configurations,
    dead_moves,
    dead_shutdowns,
    double_runs,
    drbd_secret,
    full_pools,
    history,
    lost_redundancy,
    networks,
    old_forms,
    overlooked_failures,
    replicas,
    room_elsewhere,
    thin_pool_repairs,
    transition_loops,
)
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.failed_fencings import retry_fencings
from kvmha.features.reconcile.failed_migrations import end_stays, free_guests
from kvmha.features.reconcile.failed_starts import retry_starts
from kvmha.features.reconcile.outdated_coordinator import update_coordinator
from kvmha.features.reconcile.paused_sources import unblock_paused_sources
from kvmha.features.reconcile.resync_order import order_resyncs
from kvmha.features.reconcile.retries import Retries
from kvmha.features.reconcile.triggers import DONE, SEEN
from kvmha.host import CommandError, Host
from kvmha.policy.disks import disk_places
from kvmha.policy.disks.disk_places import DiskRecord
from kvmha.resources.virtual_domain.starting import start_time
from kvmha.storage import definition_copies
from kvmha.store.files import WATCH_LOCK
from kvmha.tools.linux import run_space
from kvmha.tools.pacemaker import consent, lost_nodes, node_clocks
from kvmha.tools.pacemaker.cib import Element, disk_records, node_status

HISTORY_WAIT_S = 6.0
HISTORY_INTERVAL_S = 3.0


class Step(NamedTuple):
    """A step of the watch."""

    run: Callable[[], bool]
    wakes_on: tuple[Callable[..., object], ...]


def remove_history_soon(host: Host) -> None:
    """Have ended migrations forgotten, or leave that to the timer if more migrates. Raises CommandError."""
    lock = host.lock(WATCH_LOCK.path, timeout=HISTORY_WAIT_S)
    if lock is None:
        return
    try:
        host.remove(DONE)
        context = MigrationContext(host)
        for _ in host.poll(HISTORY_WAIT_S, HISTORY_INTERVAL_S):
            if not context.status.has_majority or history.forget_migrations(context):
                return
    finally:
        host.unlock(lock)


def run_watch(host: Host, say: Callable[[str], None]) -> list[str]:
    """Do all that is due on this node, and return the errors. Raises CommandError if no cluster answers."""
    try:
        # First, as all else needs /run.
        unwritable_files.publish(host)
    except CommandError:
        # So the next run tries again.
        host.remove(SEEN)
    lock = _take_lock(host, say)
    if lock is None:
        return []
    try:
        host.remove(DONE)
        with record_repairs(host, "cluster watch", say) as repairs:
            return _run_steps(host, say, repairs)
    finally:
        host.unlock(lock)


def _take_lock(host: Host, say: Callable[[str], None]) -> int | None:
    """Return the lock if it is free. /run is remounted for it only while a fencing may have to be tried again."""
    try:
        return host.lock(WATCH_LOCK.path, timeout=0.0)
    except OSError:
        if not lost_nodes.has_any(host, timeout=QUERY_TIMEOUT_S):
            raise
    run_space.try_to_make_writable(host, say, timeout=QUERY_TIMEOUT_S)
    return host.lock(WATCH_LOCK.path, timeout=0.0)


def _run_steps(host: Host, say: Callable[[str], None], repairs: Repairs) -> list[str]:
    """Return the errors."""
    live = MigrationContext(host)
    retries = Retries(host, say, repairs.saying("new attempt"))
    if not live.status.has_majority:
        # In maintenance mode no lost node is fenced.
        _end_restart(live, repairs)
        retry_fencings(live, retries)
        return []
    text = live.document.text
    nodes = tuple(node.replace(node=live.here) for node in gather_definitions(host, text))
    facts = facts_from_files(cib=text, nodes=nodes, now=host.wall_clock())
    errors = []
    # After an action there may be more to do.
    is_done = not node_status.has_pending_action(live.document.root)
    for step in list_steps(live, facts, retries, say, repairs):
        try:
            is_done = step.run() and is_done
        except (CommandError, UserError, OSError) as error:
            errors.append(str(error))
    if is_done and not errors:
        with contextlib.suppress(FileNotFoundError):
            host.rename(SEEN, DONE)
    return errors


def list_steps(
    live: MigrationContext, facts: Facts, retries: Retries, say: Callable[[str], None], repairs: Repairs
) -> tuple[Step, ...]:
    """Return the steps in order. One with the plain ``say`` only publishes what it sees, or opens its own frame."""
    host = live.host
    saying = repairs.saying
    cluster = (on.configuration, on.status)
    # A failure is tried again when its cause has gone.
    causes = (*cluster, on.unwritable, on.shares, on.devices, on.networks)
    return (
        Step(lambda: _compare_clocks(live), (on.clocks,)),
        Step(lambda: thin_pool_repairs.release_metadata_snapshots(host, saying("thin pool")), (on.thin_pools,)),
        Step(lambda: full_pools.guard_thin_pools(live, saying("thin pool")), (*cluster, on.thin_pools, on.domains)),
        Step(lambda: thin_pool_repairs.switch_zeroing_on(live, saying("thin pool")), (on.thin_pools,)),
        Step(lambda: update_coordinator(live, saying("outdated DC")), cluster),
        Step(lambda: definition_copies.renew(host, live.here, live.document.text), (on.configuration,)),
        Step(lambda: _end_restart(live, repairs), cluster),
        Step(lambda: transition_loops.break_loops(live, retries, saying("transition loop")), cluster),
        Step(lambda: _note_standby(live), (on.status, on.members)),
        Step(lambda: configurations.follow_configuration(live, say), (*cluster, on.members)),
        Step(lambda: configurations.publish_lost(live), (on.status, on.lost_configurations)),
        Step(lambda: configurations.share_left_disks(live, saying("lost disk move")), (*cluster, on.domains)),
        Step(lambda: drbd_secret.require_secret(live, saying("secret of DRBD")), (on.drbd_secret, on.drbd_peers)),
        Step(lambda: order_resyncs(live, saying("order of resyncs")), (on.drbd_peers,)),
        Step(lambda: replicas.outdate_absent_peers(live, saying("absent replica")), (*cluster, on.drbd_peers)),
        Step(lambda: replicas.remove_snapshots(live, saying("removed snapshot")), cluster),
        Step(lambda: replicas.catch_up(live, say), (*cluster, on.drbd_peers, on.thin_pools)),
        Step(lambda: live.edit_when_quiet(partial(_record_disks, live, facts)), (*cluster, on.domains, on.shares)),
        Step(lambda: networks.publish_and_rank(live, facts, say), (*cluster, on.networks)),
        Step(lambda: lost_redundancy.report_redundancy(live, facts.cut_networks, say), (on.redundancy, on.clocks)),
        Step(lambda: _publish_files(live, facts), (*cluster, on.shares, on.devices, on.images)),
        Step(lambda: _publish_starts(host), (on.agent_notes,)),
        Step(lambda: catch_up.start_if_due(host, live.document, live.here), (on.configuration, on.images)),
        Step(lambda: unblock_paused_sources(live, saying("paused source")), (on.status, on.domains, on.agent_notes)),
        Step(lambda: dead_moves.remove_dead_moves(live, saying("left constraint")), (on.configuration,)),
        Step(lambda: dead_shutdowns.call_off_dead_shutdowns(live, saying("left shutdown")), (on.domains,)),
        Step(lambda: closed_disks.untie_closed_disks(live, saying("closed disk")), (on.configuration, on.open_disks)),
        Step(lambda: old_forms.migrate_old_forms(live, saying("old form")), cluster),
        Step(lambda: blocked_guests.resume_blocked_guests(live, saying("I/O error")), (on.domains,)),
        Step(lambda: free_guests(live, facts, retries, say), causes),
        Step(lambda: end_stays(live, facts, retries), causes),
        Step(lambda: networks.move_guest_away(live, facts, say), (on.status, on.networks)),
        Step(lambda: room_elsewhere.move_paused_guest(live, say), (on.domains,)),
        Step(lambda: addresses.record_addresses(live, say), (on.configuration, on.domains)),
        Step(lambda: answered_probes.record_answers(live), (on.configuration, on.agent_notes)),
        Step(lambda: history.forget_migrations(live), (on.status,)),
        Step(lambda: history.clear_last_failures(host, live.here), cluster),
        Step(lambda: overlooked_failures.probe_again(live, say), cluster),
        Step(lambda: retry_starts(live, facts, retries), causes),
        Step(lambda: _forget_retries(live, retries), cluster),
        Step(lambda: double_runs.report_double_runs(live, facts, say), (on.domains, on.offline_time)),
    )


def _end_restart(context: MigrationContext, repairs: Repairs) -> bool:
    say = repairs.saying("maintenance mode")
    return restart_maintenance.end_if_orphaned(context, say)


def _forget_retries(context: MigrationContext, retries: Retries) -> bool:
    if retries.list_ended() and not context.is_at_rest():
        return False
    retries.forget_ended()
    return True


def _compare_clocks(context: MigrationContext) -> bool:
    steady_clock.note(context.host)
    node_clocks.compare(context.host, context.here)
    return True


def _note_standby(context: MigrationContext) -> bool:
    transient_standby.update_notes(context.host, context.document.root)
    return True


def _publish_files(context: MigrationContext, facts: Facts) -> bool:
    if not LiveCluster(context.host).is_quiet():
        return False
    publish_missing_files(context.host, context.here, context.document.text, facts)
    return True


def _publish_starts(host: Host) -> bool:
    start_times.publish(host, start_time.read_all(host))
    return True


def _record_disks(context: MigrationContext, facts: Facts, root: Element) -> None:
    """Record the disks of the guests that run here. A recorded place stays: the share may have been unmounted since."""
    # What was read of the guests may not fit another configuration; the change of that starts the next run.
    if root.get("epoch") != context.document.root.get("epoch"):
        return
    for guest in facts.guests:
        seen = context.status.resource(guest.id)
        own = facts.definitions_of(guest.resource).get(context.here)
        if own is None or own.missing or seen is None or seen.nodes != (context.here,) or seen.pending:
            continue
        if not consent.may_act(context.document, context.status, guest.id):
            continue
        key = written_disks.find_key(facts, guest.resource)
        record = written_disks.find_record(facts, guest.resource)
        recorded = record.places if record is not None else {}
        places = facts.mounts.leave_out(guest.id, own.places)
        places = {path: recorded.get(path, place) for path, place in places.items() if place or path in recorded}
        is_handed_over = record is not None and disk_places.OWN in places.values() and record.nodes != (context.here,)
        if not places:
            disk_records.remove(root, key)
        elif places != recorded or is_handed_over:
            disk_records.write(root, key, DiskRecord(nodes=(context.here,), places=places))
