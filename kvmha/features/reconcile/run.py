"""One run of kvmha cluster watch on this node.

handlers/has-work writes what it sees of the configuration, standbys, carriers, devices, shares, images, domains,
starts, fail counts, stale history and DRBD peers to SEEN, and no Python is started while that is the same as DONE. A
run that is unfinished, fails or is killed leaves none.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable

from kvmha.actions.command_frame.frame import Repairs, record_repairs
from kvmha.actions.guest_config import restart_maintenance
from kvmha.actions.images import catch_up
from kvmha.alert import transient_standby
from kvmha.cluster.facts import Facts, facts_from_files, written_disks
from kvmha.cluster.state import start_times, steady_clock, unwritable_files
from kvmha.cluster.state.cluster import gather_definitions
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S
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
    replicas,
    room_elsewhere,
    thin_pool_repairs,
    transition_loops,
)
from kvmha.features.reconcile.failed_fencings import retry_fencings
from kvmha.features.reconcile.failed_migrations import end_stays, free_guests
from kvmha.features.reconcile.failed_starts import retry_starts
from kvmha.features.reconcile.outdated_coordinator import update_coordinator
from kvmha.features.reconcile.paused_sources import unblock_paused_sources
from kvmha.features.reconcile.resync_order import order_resyncs
from kvmha.features.reconcile.retries import Retries
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy import disk_places
from kvmha.policy.disk_places import DiskRecord
from kvmha.resources.virtual_domain import start_time
from kvmha.storage import definition_copies
from kvmha.tools.linux import run_space
from kvmha.tools.pacemaker import consent, lost_nodes, node_clocks, rest
from kvmha.tools.pacemaker.cib import Element, disk_records, node_status
from kvmha.tools.pacemaker.quiet_edit import apply_when_quiet, is_quiet

SEEN = "/run/kvmha/watch.seen"
DONE = "/run/kvmha/watch.done"
LOCK = "/run/kvmha/watch.lock"

HISTORY_WAIT_S = 6.0
HISTORY_INTERVAL_S = 3.0


def remove_history_soon(host: Host) -> None:
    """Have ended migrations forgotten, or leave that to the timer if more migrates. Raises CommandError."""
    lock = host.lock(LOCK, timeout=HISTORY_WAIT_S)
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
        return host.lock(LOCK, timeout=0.0)
    except OSError:
        if not lost_nodes.has_any(host, timeout=QUERY_TIMEOUT_S):
            raise
    run_space.try_to_make_writable(host, say, timeout=QUERY_TIMEOUT_S)
    return host.lock(LOCK, timeout=0.0)


def _run_steps(host: Host, say: Callable[[str], None], repairs: Repairs) -> list[str]:
    """Return the errors. A step with the plain ``say`` only publishes what it sees, or opens a frame of its own."""
    context = MigrationContext(host)
    retries = Retries(host, say, repairs.saying("new attempt"))
    access = NodeAccess(host, context.here)
    end_restart = functools.partial(
        restart_maintenance.end_if_orphaned, access, context.cib, context.status, repairs.saying("maintenance mode")
    )
    if not context.status.has_majority:
        # In maintenance mode no lost node is fenced.
        end_restart()
        retry_fencings(context, retries)
        return []
    text = context.document.text
    nodes = tuple(node.replace(node=context.here) for node in gather_definitions(host, text))
    facts = facts_from_files(cib=text, nodes=nodes, now=host.wall_clock())
    steps: tuple[Callable[[], bool], ...] = (
        functools.partial(_compare_clocks, context),
        functools.partial(thin_pool_repairs.release_metadata_snapshots, host, repairs.saying("thin pool")),
        functools.partial(full_pools.guard_thin_pools, context, repairs.saying("thin pool")),
        functools.partial(thin_pool_repairs.switch_zeroing_on, context, repairs.saying("thin pool")),
        functools.partial(update_coordinator, context, repairs.saying("outdated DC")),
        functools.partial(definition_copies.renew, host, context.here, text),
        end_restart,
        functools.partial(transition_loops.break_loops, context, retries, repairs.saying("transition loop")),
        functools.partial(_note_standby, context),
        functools.partial(configurations.follow_configuration, context, say),
        functools.partial(configurations.publish_lost, context),
        functools.partial(configurations.share_left_disks, context, repairs.saying("lost disk move")),
        functools.partial(drbd_secret.require_secret, context, repairs.saying("secret of DRBD")),
        functools.partial(order_resyncs, context, repairs.saying("order of resyncs")),
        functools.partial(replicas.outdate_absent_peers, context, repairs.saying("absent replica")),
        functools.partial(replicas.remove_snapshots, context, repairs.saying("removed snapshot")),
        functools.partial(replicas.catch_up, context, say),
        functools.partial(apply_when_quiet, host, functools.partial(_record_disks, context, facts)),
        functools.partial(networks.publish_and_rank, context, facts, say),
        functools.partial(lost_redundancy.report_redundancy, context, facts.cut_networks, say),
        functools.partial(_publish_files, context, facts),
        functools.partial(_publish_starts, host),
        functools.partial(catch_up.start_if_due, host, context.document, context.here),
        functools.partial(unblock_paused_sources, context, repairs.saying("paused source")),
        functools.partial(dead_moves.remove_dead_moves, context, repairs.saying("left constraint")),
        functools.partial(dead_shutdowns.call_off_dead_shutdowns, context, repairs.saying("left shutdown")),
        functools.partial(closed_disks.untie_closed_disks, context, repairs.saying("closed disk")),
        functools.partial(old_forms.migrate_old_forms, context, repairs.saying("old form")),
        functools.partial(blocked_guests.resume_blocked_guests, context, repairs.saying("I/O error")),
        functools.partial(free_guests, context, facts, retries, say),
        functools.partial(end_stays, context, facts, retries),
        functools.partial(networks.move_guest_away, context, facts, say),
        functools.partial(room_elsewhere.move_paused_guest, context, say),
        functools.partial(addresses.record_addresses, context, say),
        functools.partial(answered_probes.record_answers, context),
        functools.partial(history.forget_migrations, context),
        functools.partial(history.clear_last_failures, host, context.here),
        functools.partial(retry_starts, context, facts, retries),
        functools.partial(_forget_retries, context, retries),
        functools.partial(double_runs.report_double_runs, context, facts, say),
    )
    errors = []
    # After an action there may be more to do.
    is_done = not node_status.has_pending_action(context.document.root)
    for step in steps:
        try:
            is_done = step() and is_done
        except (CommandError, UserError, OSError) as error:
            errors.append(str(error))
    if is_done and not errors:
        with contextlib.suppress(FileNotFoundError):
            host.rename(SEEN, DONE)
    return errors


def _forget_retries(context: MigrationContext, retries: Retries) -> bool:
    if retries.list_ended() and not rest.is_at_rest(context.host, context.document):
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
    if not is_quiet(context.host):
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
