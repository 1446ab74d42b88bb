"""The last backup of a guest that leaves this cluster for another site, and backups from whichever node asks.

Invariant: a backup counts as the last once the cluster has stopped the guest, keeps it stopped, and nothing has touched
its disks since they were read. Its id is then kept beside the stop's note, and goes with that. Until the note is
written the guest is an ordinary one: if its node dies, another node starts it.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.repository import open_repository, refuse_unwritable
from kvmha.actions.backup_store.store import BY_HAND, prepare_backup
from kvmha.actions.command_frame import guest_watch, unfinished
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data import live_cluster
from kvmha.actions.guest_data.guest_view import ViewError
from kvmha.actions.pools import held_disks
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.backup import manual_run, node_work, run, schedule
from kvmha.features.backup.backup_job import URI
from kvmha.features.backup.leaving_guest import SHUTTING_DOWN as SHUTTING_DOWN
from kvmha.features.backup.leaving_guest import LeavingGuest
from kvmha.features.backup.schedule import BackupOutcome, MakeBackup
from kvmha.host import Host
from kvmha.host.interruption import Interruptible
from kvmha.nodes import calls, lock, own_name
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Named, Nothing
from kvmha.ocf import state_file
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.claims import CHANGE, READ, ClaimKind
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.policy.guests.guest_state import LAST_BACKUP_LOCK
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, without_subject
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker import cib, node_clocks
from kvmha.tools.pacemaker.cib import Document, Element, kept_stopped, move_constraint, node_status

WAIT_LIMIT_S = 1800.0
"""For another backup of the node to end, and for the cluster to stop a guest and what needs it."""

# For a start or a stop of the guest to end, and for nodes to join, as after a boot.
SETTLE_LIMIT_S = 180.0
SETTLE_POLL_S = 1.0


class LastBackup(Record):
    """The arguments of ``leave``."""

    guest: str
    note: str
    sends_changes: bool = False


WHEN_IDLE = Call("backup-when-idle", Named, BackupOutcome)
LAST = Call("backup-last", LastBackup, BackupOutcome)
GIVE_BACK = Call("backup-give-back", Named, Nothing)


def back_up_anywhere(host: Host, settings: BackupSettings, guest: str, say: Say) -> Backup:
    """Have the node that can read a guest's disks back it up, running or stopped. Raises UserError, CommandError."""
    access = NodeAccess(host)
    node = _choose_node(host, _gather_settled(host, guest), guest)
    if node == access.here:
        outcome = back_up_when_idle(host, guest, say)
    else:
        outcome = manual_run.back_up_on_node(access, guest, node, WHEN_IDLE, Named(name=guest), say)
    return _find_backup(host, settings, guest, _require_record(outcome))


def back_up_last(
    host: Host, settings: BackupSettings, guest: str, note: str, say: Say, *, sends_changes: bool = False
) -> Backup:
    """Do what ``leave`` does, and return the backup as the repository has it."""
    record = leave(host, guest, note, say, sends_changes=sends_changes)
    return _find_backup(host, settings, guest, record)


def leave(host: Host, guest: str, note: str, say: Say, *, sends_changes: bool = False) -> BackupRecord:
    """Shut a guest down, back it up, and have the cluster keep it stopped with a note that begins with ``site:``.

    With ``sends_changes``, ``say`` may also get the lines of ``sent_changes``. Called again, it continues, or returns
    the same backup. Raises UserError if nothing was changed; after a CommandError the guest runs, or ``give_back`` has
    it run.
    """
    access = NodeAccess(host)
    node = check_last(host, guest)
    if node == access.here:
        return _require_record(back_up_last_here(host, guest, note, say, sends_changes=sends_changes))
    request = LastBackup(guest=guest, note=note, sends_changes=sends_changes)
    return _require_record(manual_run.back_up_on_node(access, guest, node, LAST, request, say))


def give_back(host: Host, guest: str) -> None:
    """Undo ``back_up_last``, finished or not, without waiting for the guest's start. Raises UserError, CommandError.

    A guest that was stopped before stays so.
    """
    access = NodeAccess(host)
    nodes = _find_resource(cluster_source.gather_live_snapshot(host), guest).nodes
    if nodes and nodes[0] != access.here:
        launcher = manual_run.format_launcher()
        GIVE_BACK.call(access, nodes[0], Named(name=guest), timeout=WAIT_LIMIT_S + 60.0, launcher=launcher)
    else:
        give_back_here(host, guest)


def check_last(host: Host, guest: str) -> str:
    """Return the node that would make the last backup. Raises UserError for what the cluster has against it."""
    snapshot = _gather_settled(host, guest)
    document = LiveCluster(host).document
    resource = _find_resource(snapshot, guest)
    root = document.root
    unfinished.refuse(document, "site switch", guest)
    is_left = kept_stopped.is_at_other_site(root, guest)
    obstacles = {
        "not managed by the cluster (end its maintenance first)": resource.nodes and not resource.is_managed,
        "is being moved by kvmha migrate or drain (wait for the end of that)": (
            move_constraint.moving_until(root, guest) > node_clocks.read_latest(host)
        ),
        "its memory is saved at each stop, and backups do not include saved memory (remove its parameter snapshot)": (
            live_cluster.find_params(document, guest).get("snapshot")
        ),
    }
    for obstacle in filter(obstacles.get, obstacles):
        raise UserError(about(guest, obstacle))
    return resource.nodes[0] if is_left and resource.nodes else _choose_node(host, snapshot, guest)


def list_left_out(host: Host, settings: BackupSettings, guest: str) -> tuple[str, ...]:
    """Return the targets of the disks that a guest's backups leave out. Raises UserError, CommandError."""
    disks = parse_hard_disks(live_cluster.read_definition(host, LiveCluster(host).document, guest))
    return tuple(target for target in disks if target in settings.of_guest(guest).without)


def _gather_settled(host: Host, guest: str) -> ClusterSnapshot:
    """Return the cluster once it does not start, stop or probe the guest, and no node joins; or at the deadline."""
    for _ in host.poll(SETTLE_LIMIT_S, SETTLE_POLL_S):
        snapshot = guest_watch.gather_snapshot(host, guest)
        is_busy = _find_resource(snapshot, guest).pending.lower() not in ("", "migrating")
        if not is_busy and not any(node.is_pending for node in snapshot.nodes):
            break
    return snapshot


def _find_resource(snapshot: ClusterSnapshot, guest: str) -> Resource:
    resource = next((each for each in snapshot.guests if each.name == guest), None)
    if resource is None:
        raise no_such("guest", guest, [each.name for each in snapshot.guests])
    return resource


def _choose_node(host: Host, snapshot: ClusterSnapshot, guest: str) -> str:
    """Return the guest's node; for a stopped guest one that can open its disks, best where it has run last.

    Raises UserError.
    """
    resource = _find_resource(snapshot, guest)
    if resource.nodes:
        node, obstacle = backup_plan.choose_node(snapshot, resource)
    else:
        obstacle = guest_watch.obstacle(snapshot, guest)
        below = (each for each in snapshot.resources if {each.name, each.parent} & {*resource.requires_promoted})
        results = sorted(node_status.operation_results(LiveCluster(host).root), key=lambda each: -each.at)
        nodes = [node for each in below for node in each.promoted]
        nodes += [each.node for each in results if (each.resource, each.operation, each.rc) == (guest, "stop", 0)]
        if held := held_disks.choose_held(host, resource.disks):
            current = [each.name for each in snapshot.nodes if held_disks.is_current_on(each.attributes, held)]
            nodes = [name for name in (*nodes, own_name(host), *current) if name in current]
        node = next((name for name in nodes if not backup_plan.node_obstacle(snapshot, name)), own_name(host))
    if obstacle:
        raise UserError(about(guest, "cannot be backed up now: " + obstacle))
    return node


def _require_record(outcome: BackupOutcome) -> BackupRecord:
    if outcome.record is None:
        raise ViewError(outcome.guest, f"not backed up: {_without_name(outcome).failure}")
    return outcome.record


def _find_backup(host: Host, settings: BackupSettings, guest: str, record: BackupRecord) -> Backup:
    backup = next((each for each in find_backups(open_repository(host, settings), guest) if each.id == record.id), None)
    if backup is None:
        raise ViewError(
            guest, f"{settings.repository} lacks its backup {record.id} (expected the same repository on all nodes)"
        )
    return backup


# ------------------------------------------------------------- on the guest's node


@WHEN_IDLE.answered_by
def _answer_when_idle(host: Host, guest: Named) -> BackupOutcome:
    with Interruptible():
        return _without_name(back_up_when_idle(host, guest.name, calls.say))


@LAST.answered_by
def _answer_last(host: Host, last: LastBackup) -> BackupOutcome:
    with Interruptible():
        return _without_name(
            back_up_last_here(host, last.guest, last.note, calls.say, sends_changes=last.sends_changes)
        )


@GIVE_BACK.answered_by
def _answer_give_back(host: Host, guest: Named) -> Nothing:
    with Interruptible():
        give_back_here(host, guest.name)
    return Nothing()


def _without_name(outcome: BackupOutcome) -> BackupOutcome:
    return outcome.replace(failure=without_subject(outcome.guest, outcome.failure))


def back_up_when_idle(host: Host, guest: str, say: Say) -> BackupOutcome:
    """Back up a guest on this node, after the backup that the node is making. Raises UserError, CommandError."""
    return _make_when_idle(host, guest, functools.partial(run.back_up_guest, request=BY_HAND, say=say), READ, say)


def back_up_last_here(host: Host, guest: str, note: str, say: Say, *, sends_changes: bool = False) -> BackupOutcome:
    """Do the work of ``leave`` on this node. Raises UserError, CommandError."""
    if not note.startswith(kept_stopped.SITE):
        raise UserError(about(guest, f"not a valid site note: {note} (expected {kept_stopped.SITE} at its beginning)"))
    # A command that has lost its caller may still be making it.
    with _hold(host, guest):
        document = LiveCluster(host).document
    last_id = kept_stopped.read_last_backup(document.root, guest, note)
    if last_id and not guest_watch.obstacle(guest_watch.gather_snapshot(host, guest), guest):
        for backup in find_backups(open_repository(host, cluster_records.read_known(host).settings), guest):
            if backup.id == last_id:
                return BackupOutcome(guest=guest, record=BackupRecord(at=backup.at, id=backup.id))
    leaving = _find_leaving(host, document, guest)
    if leaving is not None and not kept_stopped.is_kept_stopped(document.root, guest):
        leaving.refuse_asleep()
    make = functools.partial(_make_last, note=note, say=say, sends_changes=sends_changes)
    return _make_when_idle(host, guest, make, CHANGE, say)


def give_back_here(host: Host, guest: str) -> None:
    """Do the work of ``give_back`` on this node, after a last backup that is still being made. Raises as that."""

    def edit(root: Element) -> None:
        if kept_stopped.is_at_other_site(root, guest):
            kept_stopped.cancel_stop(root, [guest])

    with _hold(host, guest):
        LiveCluster(host).edit(edit)
        leaving = _find_leaving(host, LiveCluster(host).document, guest)
        if leaving is not None:
            leaving.resume()


def _make_when_idle(host: Host, guest: str, make: MakeBackup, kind: ClaimKind, say: Say) -> BackupOutcome:
    if not node_work.is_idle(host):
        say(f"{guest}: waiting for the end of other backup work on {own_name(host)}")
    return schedule.make_backup(host, guest, schedule.RunRequest(make=make, kind=kind, wait_s=WAIT_LIMIT_S), say)


@contextlib.contextmanager
def _hold(host: Host, guest: str) -> Iterator[None]:
    """Hold the lock by which the guest's monitor knows that its silence and its pause are no failures."""
    with lock.try_to_hold(host, state_file.path(LAST_BACKUP_LOCK, guest), timeout=WAIT_LIMIT_S) as is_free:
        if not is_free:
            raise UserError(
                about(guest, "its final backup for a switch is still being made (run the command again later)")
            )
        yield


def _find_leaving(host: Host, document: Document, guest: str) -> LeavingGuest | None:
    identity = live_cluster.find_running_guest(host, document, guest)
    uri = live_cluster.find_params(document, guest).get("hypervisor")
    return None if identity is None else LeavingGuest(host, guest, identity, uri or URI)


def _make_last(
    host: Host, settings: BackupSettings, guest: str, *, note: str, say: Say, sends_changes: bool
) -> BackupRecord:
    with _hold(host, guest):
        # Another backup may have taken long.
        node = check_last(host, guest)
        document = LiveCluster(host).document
        leaving = _find_leaving(host, document, guest)
        record = None
        if leaving is not None and not kept_stopped.is_kept_stopped(document.root, guest):
            record = _back_up_paused(host, settings, document, guest, leaving, note, say, sends_changes)
        elif node != own_name(host):
            raise UserError(about(guest, f"has moved to {node} (run the command again)"))
        else:
            _keep_stopped(host, guest, note)
            _wait_for_stop(host, guest)
        if leaving is not None:
            leaving.forget()
        if record is None:
            say(f"{guest}: is stopped, so its backup may have to read all of its disks")
            record = run.back_up_guest(host, settings, guest, BY_HAND, say)
        last_id = record.id

        def edit(root: Element) -> None:
            if kept_stopped.read_stop_note(root, guest) != note:
                raise ViewError(
                    guest,
                    with_remedy(
                        "not switched: another command has cancelled its stop during the final backup",
                        "see " + advise("kvmha site status"),
                    ),
                )
            kept_stopped.write_last_backup(root, guest, note, last_id)

        LiveCluster(host).edit(edit)
        return record


def _back_up_paused(
    host: Host,
    settings: BackupSettings,
    document: Document,
    guest: str,
    leaving: LeavingGuest,
    note: str,
    say: Say,
    sends_changes: bool,
) -> BackupRecord | None:
    """Shut the guest down, back it up, and have the cluster stop it; None if it may have written after the backup."""
    # All that can be done or refused before the outage.
    restic = open_repository(host, settings)
    refuse_unwritable(restic)
    run.check_guest(host, settings, guest)
    prepared = prepare_backup(host, restic, guest).replace(send=say if sends_changes else None)
    timeout_s = _find_resource(cluster_source.gather_live_snapshot(host), guest).stop_timeout_s
    modes = live_cluster.find_params(document, guest).get("shutdown_mode") or "agent"
    here = own_name(host)
    watches: list[guest_watch.RunWatch] = []

    def check(root: Element) -> None:
        leaving.require_shut_down()
        watches.append(guest_watch.RunWatch(root, guest, stops_on=here))

    with leaving.shut_down(timeout_s, say, asks_agent="agent" in modes):
        record = run.back_up_guest(host, settings, guest, BY_HAND, say, paused=prepared)
        cluster_records.record_backup(host, guest, record)
        _keep_stopped(host, guest, note, check)
    was_awake = _wait_for_stop(host, guest, leaving.is_awake)
    return None if was_awake or watches[-1].has_run(LiveCluster(host).root) else record


def _keep_stopped(host: Host, guest: str, note: str, check: Callable[[Element], None] = lambda _root: None) -> None:
    def edit(root: Element) -> None:
        check(root)
        unfinished.refuse(cib.load(cib.format_tree(root)), "site switch", guest)
        kept_stopped.write_last_backup(root, guest, note, "")

    LiveCluster(host).edit(edit)


def _wait_for_stop(host: Host, guest: str, is_awake: Callable[[], bool] = lambda: False) -> bool:
    """Wait until no node can write to the guest's disks; tell whether it was seen awake. Raises ViewError."""
    looks = [is_awake()]
    obstacle = guest_watch.wait_until_stopped(
        host, guest, timeout=WAIT_LIMIT_S, for_disks=True, on_poll=lambda _seen: looks.append(is_awake())
    )
    if obstacle:
        raise ViewError(
            guest,
            with_remedy(
                "the cluster has not stopped it: " + obstacle, advise(f"kvmha log --guest {guest}", "shows why")
            ),
        )
    return any(looks)
