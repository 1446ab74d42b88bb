"""One backup of one guest: from the picture of its disks to the repository."""

from __future__ import annotations

import functools
import json

import kvmha
from kvmha import gather, system_log
from kvmha.backup.catalog import find_backups
from kvmha.backup.disk_picture import URI, Base, PictureError, PictureInterruptedError, frozen_picture
from kvmha.backup.peer_backup import back_up_by_peer
from kvmha.backup.progress import say_nothing
from kvmha.backup.repository import open_repository, refuse_missing_programs
from kvmha.backup.schedule import InterruptedBackup
from kvmha.backup.stopped_disks import stopped_picture
from kvmha.backup.store import USUAL, store_picture
from kvmha.cluster.facts.records import GUEST_AGENTS, definition_path
from kvmha.errors import no_such
from kvmha.gather.guest_identity import effective_params
from kvmha.nodes import own_name
from kvmha.policy.backup_records import BackupRecord
from kvmha.policy.guest import GuestIdentity
from kvmha.tools import cib, qemu_process
from kvmha.tools.cib import guest_definitions, guest_part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from contextlib import AbstractContextManager
    from typing import Any as Element

    from kvmha.backup.picture import GuestPicture
    from kvmha.backup.progress import Say
    from kvmha.backup.store import BackupRequest
    from kvmha.host import Host
    from kvmha.policy.backup_plan import BackupSettings, GuestBackupSettings
    from kvmha.tools.restic import Restic

    OpenPicture = AbstractContextManager[tuple[GuestPicture, Callable[..., None]]]

FACTS_VERSION = 2

MIB = 1024 * 1024


def back_up_guest(
    host: Host, settings: BackupSettings, guest: str, request: BackupRequest = USUAL, say: Say = say_nothing
) -> BackupRecord:
    """Back up a guest that runs on this node, or on none, and return what the cluster is to know of it.

    The caller makes sure that this node makes no other backup meanwhile. Raises InterruptedBackup if the cluster needed
    the guest; UserError, CommandError.
    """
    root = cib.parse_tree(cib.query(host))
    own, repository = settings.of_guest(guest), open_repository(host, settings)
    refuse_missing_programs(host)
    begun = host.now()
    identity, result = find_running_guest(host, root, guest), None
    cluster_files = functools.partial(_cluster_files, host, root, guest, identity.name if identity else guest)
    if identity is not None:
        uri = find_params(root, guest).get("hypervisor") or URI
        result = back_up_by_peer(host, guest, identity, uri, own, cluster_files, request)
    if result is None:
        try:
            with _open_picture(host, root, repository, guest, identity, own) as (picture, check):
                picture = picture.replace(guest=guest, files={**picture.files, **cluster_files(picture.frozen)})
                confirm = functools.partial(check, is_last=True)
                made = store_picture(host, repository, picture, watch=check, confirm=confirm, request=request, say=say)
        except PictureInterruptedError as error:
            raise InterruptedBackup(str(error)) from None
        result = own_name(host), *made
    node, stored, cost = result
    read, added = (f"{-(-size // MIB)} MiB" for size in (cost.bytes_read, cost.bytes_stored))
    text = f"{guest}: backed up: {read} read, {added} stored, in {host.now() - begun:.0f} s, by {node}"
    fields = {"EVENT": "backup", "GUEST": guest, "NODE": own_name(host)}
    if cost.warning:
        system_log.write("kvmha", f"{guest}: {cost.warning}", priority=system_log.WARNING, fields=fields)
    system_log.write("kvmha", text, fields=fields)
    return BackupRecord(
        at=stored.at, id=stored.id, node=node, seconds=host.now() - begun, is_frozen=stored.is_frozen,
        warning=cost.warning,
    )  # fmt: skip


def _open_picture(
    host: Host, root: Element, repository: Restic, guest: str, identity: GuestIdentity | None, own: GuestBackupSettings
) -> OpenPicture:
    """Return the context with the guest's picture, from its QEMU if that runs here. Raises UserError, CommandError."""
    # Only the very last one can be a base; whether it counts is seen when the picture is stored.
    last, params = next(reversed(find_backups(repository, guest)), None), find_params(root, guest)
    if identity is None:
        definition = read_definition(host, root, guest)
        last_id = last.id if last is not None else None
        return stopped_picture(host, guest, definition, without=own.without, params=params, base=last_id)
    base = Base(id=last.id, checkpoint=last.checkpoint) if last is not None and last.checkpoint else None
    uri = params.get("hypervisor") or URI
    return frozen_picture(host, identity, uri=uri, base=base, without=own.without, freeze=own.freeze)


def find_running_guest(host: Host, root: Element, guest: str) -> GuestIdentity | None:
    """Return name and UUID of a guest's domain; None unless it runs on this node. Raises UserError."""
    params = find_params(root, guest)
    identity = qemu_process.find_marked_guest(host, guest)
    if identity is None:
        kept = gather.name_kept_definitions(guest_definitions.read(root))
        definition = gather.read_definition(host, definition_path(params), kept)
        identity = qemu_process.complete_identity(
            host, GuestIdentity(name=params.get("domain") or definition.name, uuid=definition.uuid.lower())
        )
    return None if qemu_process.read_status(host, identity) is None else identity


def find_params(root: Element, guest: str) -> Mapping[str, str]:
    """Return the parameters of a guest's resource. Raises UserError if there is no such guest."""
    live = cib.parse(cib.format_tree(root))
    guests = sorted(resource.id for resource in live.primitives() if resource.agent in GUEST_AGENTS)
    if guest not in guests:
        raise no_such("guest", guest, guests)
    return effective_params(live, guest)


def read_definition(host: Host, root: Element, guest: str) -> str:
    """Return the definition that a guest is started from. Raises UserError, PictureError."""
    path, kept = definition_path(find_params(root, guest)), gather.name_kept_definitions(guest_definitions.read(root))
    if path in kept:
        return kept[path].decode()
    try:
        return host.read_user_text(path)
    except OSError as error:
        raise PictureError(guest, f"cannot read its definition {path}: {error.strerror}") from None


def _cluster_files(host: Host, root: Element, guest: str, domain: str, is_frozen: bool) -> dict[str, bytes]:
    facts = {
        "version": FACTS_VERSION,
        "kvmha": kvmha.__version__,
        "node": own_name(host),
        "at": host.wall_clock(),
        "domain": domain,
        "frozen": is_frozen,
    }
    return {
        "resource.xml": guest_part.format_part(root, guest).encode(),
        "facts.json": json.dumps(facts, indent=2).encode(),
    }
