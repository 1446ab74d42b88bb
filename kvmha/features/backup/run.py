"""One backup of one guest: from the view of its disks to the repository."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable
from contextlib import AbstractContextManager

from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.cluster_files import make_files
from kvmha.actions.backup_store.repository import open_repository, refuse_missing_programs
from kvmha.actions.backup_store.store import USUAL, BackupRequest, Preparation, store_view
from kvmha.actions.command_frame.progress import Say, say_nothing
from kvmha.actions.guest_data import live_cluster
from kvmha.actions.guest_data.guest_view import GuestView
from kvmha.actions.guest_data.stopped_disks import open_stopped_view
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.backup.backup_job import URI, Base, open_running_view
from kvmha.features.backup.peer_backup import CHECKPOINT, back_up_by_peer
from kvmha.host import Host, system_log
from kvmha.nodes import own_name
from kvmha.policy.backups.backup_plan import BackupSettings, GuestBackupSettings
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.values.units import MIB
from kvmha.tools.pacemaker.cib import Document, stopped_backups

OpenView = AbstractContextManager[tuple[GuestView, Callable[..., None]]]


def back_up_guest(
    host: Host,
    settings: BackupSettings,
    guest: str,
    request: BackupRequest = USUAL,
    say: Say = say_nothing,
    *,
    paused: Preparation | None = None,
) -> BackupRecord:
    """Back up a guest that runs on this node, or on none, and return what the cluster is to know of it.

    The caller makes sure that this node makes no other backup meanwhile. ``paused`` is for a guest that waits for it,
    paused after its shutdown. Raises ViewInterruptedError or InterruptedBackup if the cluster needed the guest or the
    node that reads; UserError, CommandError.
    """
    return _back_up(host, settings, guest, request, say, paused)


def check_guest(host: Host, settings: BackupSettings, guest: str) -> None:
    """Run a backup until its first change, and raise what it raises until then."""
    with contextlib.suppress(_PlannedError):
        _back_up(host, settings, guest, USUAL, say_nothing, None, ends_after_plan=True)


class _PlannedError(Exception):
    """Ends a backup that has passed its checks."""


def _back_up(
    host: Host,
    settings: BackupSettings,
    guest: str,
    request: BackupRequest,
    say: Say,
    paused: Preparation | None,
    *,
    ends_after_plan: bool = False,
) -> BackupRecord:
    def on_planned() -> None:
        if ends_after_plan:
            raise _PlannedError

    document = LiveCluster(host).document
    own = settings.of_guest(guest)
    repository = open_repository(host, settings)
    refuse_missing_programs(host)
    begun = host.now()
    identity = live_cluster.find_running_guest(host, document, guest)
    result = None
    cluster_files = functools.partial(make_files, host, document, guest, identity.name if identity else guest)
    own = own if paused is None else own.replace(freeze=False)
    # Only the node that has read the backup before knows what has changed since.
    may_peer_read = paused is None or (paused.last is not None and paused.last.checkpoint.startswith(CHECKPOINT))
    if identity is not None and may_peer_read:
        uri = live_cluster.find_params(document, guest).get("hypervisor") or URI
        result = back_up_by_peer(
            host,
            guest,
            identity,
            uri,
            own,
            cluster_files,
            request,
            is_prepared=paused is not None,
            on_planned=on_planned,
        )
    if result is None:
        # Only the very last one can be a base; whether it counts is seen when the view is stored.
        last = paused.last if paused is not None else None
        # The first backup makes its repository only after the plan.
        if paused is None and not ends_after_plan:
            last = next(reversed(find_backups(repository, guest)), None)
        opened = _open_view(host, document, last, guest, identity, own, on_planned, is_awaited=paused is not None)
        with opened as (view, check):
            # The view of a stopped guest changes nothing.
            on_planned()
            is_frozen = view.frozen or (paused is not None and paused.was_frozen)
            view = view.replace(guest=guest, frozen=is_frozen, files={**view.files, **cluster_files(is_frozen)})
            confirm = functools.partial(check, is_last=True)
            made = store_view(
                host, repository, view, watch=check, confirm=confirm, request=request, say=say, prepared=paused
            )
        result = own_name(host), *made
    node, stored, cost = result
    read, added = (f"{-(-size // MIB)} MiB" for size in (cost.bytes_read, cost.bytes_stored))
    text = f"{guest}: backed up: {read} read, {added} stored, in {host.now() - begun:.0f} s, by {node}"
    fields = {"EVENT": "backup", "GUEST": guest, "NODE": own_name(host)}
    if cost.warning:
        system_log.write("kvmha", f"{guest}: {cost.warning}", priority=system_log.WARNING, fields=fields)
    system_log.write("kvmha", text, fields=fields)
    # By the CIB from before the view: a start since then shows as a change.
    words = stopped_backups.describe_guests(document.root, settings, [guest])[guest] if identity is None else ()
    return BackupRecord(
        at=stored.at,
        id=stored.id,
        node=node,
        seconds=host.now() - begun,
        is_frozen=stored.is_frozen,
        warning=cost.warning,
        was_stopped=identity is None,
        stopped_as=tuple(sorted(words)),
    )


def _open_view(
    host: Host,
    document: Document,
    last: Backup | None,
    guest: str,
    identity: GuestIdentity | None,
    own: GuestBackupSettings,
    on_planned: Callable[[], None],
    *,
    is_awaited: bool,
) -> OpenView:
    """Return the context with the guest's view, from its QEMU if that runs here. Raises UserError, CommandError."""
    params = live_cluster.find_params(document, guest)
    if identity is None:
        definition = live_cluster.read_definition(host, document, guest)
        last_id = last.id if last is not None else None
        return open_stopped_view(host, guest, definition, without=own.without, params=params, base=last_id)
    base = Base(id=last.id, checkpoint=last.checkpoint) if last is not None and last.checkpoint else None
    uri = params.get("hypervisor") or URI
    return open_running_view(
        host,
        identity,
        uri=uri,
        base=base,
        without=own.without,
        freeze=own.freeze,
        is_awaited=is_awaited,
        on_planned=on_planned,
    )
