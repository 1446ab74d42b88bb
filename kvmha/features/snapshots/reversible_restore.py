"""Restores in place that can be taken back: restore a snapshot, and give up any restore that has not ended.

Invariant: from before the first write until after the last, the note that keeps the guest stopped names the snapshot
of its old state. So whoever finds that note without its command can take the restore back.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator

from kvmha.actions.admission import safety
from kvmha.actions.command_frame.frame import Operation, UnfinishedError, operate
from kvmha.actions.guest_config import generation_id
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data import overwritten_disks
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.snapshots.cluster_snapshots import ClusterSnapshots, ListedSnapshot
from kvmha.features.snapshots.new_snapshot import log_snapshot
from kvmha.features.snapshots.restored_definition import RestoredDefinition, describe_changes
from kvmha.features.snapshots.snapshot_restore import WITH_DEFINITION, SnapshotRestore, choose_snapshot
from kvmha.features.snapshots.undo_snapshot import KeptState, Replaced, UndoSnapshot
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.backups.disk_snapshots import UNDO
from kvmha.record import Record
from kvmha.remedy import about, advise, join, without_subject
from kvmha.tools.pacemaker.cib import Document, kept_stopped

ABORT = "--abort"

TAKEN_BACK_LATER = "the cluster keeps it stopped, and gives it its old data again as soon as it can"


class RestoredSnapshot(Record):
    """What a restore has done; in a dry run, what it would do."""

    sizes: dict[str, int]
    """By target, the bytes that may differ."""
    kept: KeptState | None = None


def restore_snapshot(
    host: Host, listed: ListedSnapshot, options: ChangeOptions, *, with_definition: bool = False
) -> RestoredSnapshot:
    """Have the cluster stop the guest, restore its disks on this node, and let the cluster start it again.

    Raises UserError, CommandError.
    """
    snapshot = listed.snapshot
    guest = listed.snapshot.guest
    say = options.report
    is_dry_run = options.is_dry_run
    if with_definition and listed.record is None:
        cause = "a backup or an older kvmha made it, or the node that has the definition is away"
        raise UserError(
            about(guest, f"snapshot {snapshot.id} has no definition: {cause} (leave {WITH_DEFINITION} out)")
        )
    option = WITH_DEFINITION if with_definition else ""
    again = advise(f"kvmha snapshot restore {guest} {snapshot.id} {option}", node=own_name(host))
    remedy = "its disks may be half written, and the cluster keeps it stopped; " + again
    with operate(
        host, "snapshot restore", guest, details=snapshot.id, remedy=remedy, is_dry_run=is_dry_run
    ) as operation:
        document = operation.check_unfinished(LiveCluster(host).document)
        earlier = _find_earlier(host, document, listed, options, is_wanted=with_definition)
        restore = SnapshotRestore(host, operation, document, snapshot, earlier)
        if listed.record is not None and earlier is None and describe_changes(document, guest, listed.record):
            say(
                f"{guest}: its definition has changed since the snapshot, and is not restored ({WITH_DEFINITION} "
                "brings it back too)"
            )
        sizes = restore.plan()
        if not operation.proceed(by_transaction=True):
            return RestoredSnapshot(sizes=sizes)
        replaced = Replaced(definition=earlier.is_kept, firmware=True, xml=earlier.xml) if earlier else Replaced()
        undo = UndoSnapshot(host, guest, f"snapshot {snapshot.id}", replaced, options)
        with taken_back_on_failure(host, operation, guest, options):
            sizes = restore.run(say, undo.keep, functools.partial(generation_id.renew, host, guest, options))
        log_snapshot(host, guest, f"restored to snapshot {snapshot.id}")
        return RestoredSnapshot(sizes=sizes, kept=undo.kept)


def _find_earlier(
    host: Host, document: Document, listed: ListedSnapshot, options: ChangeOptions, *, is_wanted: bool = False
) -> RestoredDefinition | None:
    """Return what comes back beside the disks; with the state before a restore, all that this has replaced."""
    record = listed.record
    is_undo = listed.snapshot.kind == UNDO
    if record is None or not (bool(record.definition or record.firmware) if is_undo else is_wanted):
        return None
    return RestoredDefinition(host, document, listed.snapshot, record, options)


@contextlib.contextmanager
def taken_back_on_failure(host: Host, operation: Operation, guest: str, options: ChangeOptions) -> Iterator[None]:
    """Give a guest its old state again if its restore fails. What Ctrl-C or a kill leaves is the timer's work."""
    try:
        yield
    except KeyboardInterrupt:
        if _is_to_take_back(host, operation, guest):
            operation.remedy = TAKEN_BACK_LATER
        raise
    except (CommandError, UserError, OSError) as error:
        if not _is_to_take_back(host, operation, guest):
            raise
        try:
            _take_back(host, operation, guest, options)
        except (CommandError, UserError, OSError) as second:
            options.warn(about(guest, f"cannot take the restore back now: {without_subject(guest, second)}"))
            operation.remedy = TAKEN_BACK_LATER
            raise error from None
        operation.note_reverted()
        raise UnfinishedError(
            join("\n", (str(error), about(guest, "not restored, and its data are as they were")))
        ) from None


def _is_to_take_back(host: Host, operation: Operation, guest: str) -> bool:
    with contextlib.suppress(CommandError):
        return operation.has_changed and kept_stopped.read_undo(LiveCluster(host).root, guest) is not None
    return False


def abort_restore(host: Host, guest: str, options: ChangeOptions) -> None:
    """Give a guest the state that it had before a restore whose command has died. Raises UserError, CommandError."""
    with operate(
        host, "snapshot restore", guest, details=ABORT, remedy=TAKEN_BACK_LATER, is_dry_run=options.is_dry_run
    ) as operation:
        safety.refuse_without_majority(LiveCluster(host))
        _take_back(host, operation, guest, options)


def _take_back(host: Host, operation: Operation, guest: str, options: ChangeOptions) -> None:
    document = operation.check_unfinished(LiveCluster(host).document)
    undo = kept_stopped.read_undo(document.root, guest)
    if undo is None:
        raise UserError(about(guest, "has no unfinished restore that has kept its old state"))
    if not undo.snapshot:
        if operation.proceed(by_transaction=True):
            overwritten_disks.keep_stopped(host, guest, "")
        return
    cluster = cluster_source.gather_live_snapshot(host)
    listed = choose_snapshot(host, cluster, ClusterSnapshots(host, cluster, guest), guest, undo.snapshot)
    restore = SnapshotRestore(
        host, operation, document, listed.snapshot, _find_earlier(host, document, listed, options)
    )
    # It writes only where the failed restore has, and so needs no room.
    if operation.proceed(by_transaction=True):
        options.report(f"{guest}: taking the restore back")
        restore.run(options.report, lambda earlier: earlier)
        log_snapshot(host, guest, f"unfinished restore taken back, to snapshot {undo.snapshot}")
