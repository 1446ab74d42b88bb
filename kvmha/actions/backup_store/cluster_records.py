"""What the cluster has about backups: the settings, and the records of the last ones and of the maintenance."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.backups import backup_records
from kvmha.policy.backups.backup_plan import ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord, ProofRecord, UpkeepRecord
from kvmha.remedy import advise, with_remedy
from kvmha.store.blocks import BACKUPS, PROOFS, UPKEEP
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, own_properties, stopped_backups
from kvmha.tools.pacemaker.pacemaker_errors import no_answer_error

if TYPE_CHECKING:
    from kvmha.record import FieldOf


CLUSTER_TIMEOUT_S = 20.0

CREATION_LIMIT_S = 900.0
"""Seconds after which nobody makes a repository any more, whatever has become of the node that began."""

CREATION_INTERVAL_S = 2.0

PROOF_LIMIT_S = 1800.0
"""The same for a node that starts a guest from its backup; and how long none is started after an error, or
after the cluster has ended one."""

# What one node does at a time, by the field of the maintenance's record that has since when.
CREATING = "creating_at"
PROVING = "proving_at"

NOT_SET_UP = with_remedy(
    "no backups are set up",
    advise(
        "kvmha cluster apply cluster.yaml",
        condition="add the section backup to cluster.yaml, then run",
        blanks=["cluster.yaml"],
    ),
)


def read(host: Host) -> ClusterBackups | None:
    """Return what the cluster knows of its backups; None if none are set up. Raises UserError, CommandError."""
    return cluster_source.read_backups(*_read_cluster(host))


def read_description(host: Host) -> ClusterDescription | None:
    """Return the cluster's description; None if it has none. Raises CommandError."""
    return _read_cluster(host)[1]


def _read_cluster(host: Host) -> tuple[cib.Document, ClusterDescription | None]:
    document = LiveCluster(host, timeout=CLUSTER_TIMEOUT_S).document
    described, _problems = cluster_source.read_applied_description(document.records)
    if described is None:
        described, _problems = cluster_source.read_node_description(host, document.root)
    return document, described


def read_known(host: Host) -> ClusterBackups:
    """Return what the cluster knows of its backups. Raises UserError if none are set up, or no cluster answers."""
    try:
        known = read(host)
    except CommandError as error:
        raise no_answer_error(error) from None
    if known is None:
        raise UserError(NOT_SET_UP)
    return known


def record_backup(host: Host, guest: str, record: BackupRecord) -> None:
    """Have the cluster keep the last backup of a guest. Raises CommandError."""
    _write(host, guest, lambda _before: record)


def record_failure(host: Host, guest: str, reason: str) -> None:
    """Have the cluster keep why a backup failed, beside the last one that did not. Raises CommandError."""
    at = host.wall_clock()
    node = own_name(host)
    _write(host, guest, lambda before: before.replace(failed_at=at, failure=reason, failed_on=node))


def record_change(host: Host, guest: str) -> None:
    """Have the cluster keep that the last backup is no longer what a stopped guest has. Raises CommandError."""
    LiveCluster(host).edit(lambda root: stopped_backups.mark_changed(root, guest), timeout=CLUSTER_TIMEOUT_S)


def record_proof(host: Host, guest: str, proof: ProofRecord) -> None:
    """Have the cluster keep what came of starting a guest from its backup. Raises CommandError."""
    _edit(host, lambda values: {**values, PROOFS.name_of(guest): backup_records.format_record(proof)})


def record_maintenance(host: Host, **fields: FieldOf[UpkeepRecord]) -> None:
    """Have the cluster keep when the repositories were last looked after; other fields stay. Raises CommandError."""
    _edit(host, lambda values: _with_maintenance(values, **fields))


@contextlib.contextmanager
def only_creator(host: Host) -> Iterator[None]:
    """Keep the other nodes from making a repository for as long as the context lasts; wait while one does.

    The cluster takes the note of one node alone. Raises CommandError.
    """
    # The note of another node is void after CREATION_LIMIT_S.
    for _ in host.poll(float("inf"), CREATION_INTERVAL_S):
        if take_task(host, CREATING, CREATION_LIMIT_S):
            break
    try:
        yield
    finally:
        release_task(host, CREATING)


def take_task(host: Host, what: str, limit_s: float) -> bool:
    """Have the cluster note that this node does something alone; return False if another one does.

    The note is void after ``limit_s`` seconds. Raises CommandError.
    """
    now = host.wall_clock()
    is_free = False
    claimed: dict[str, Any] = {what: now}

    def change(values: dict[str, str]) -> dict[str, str]:
        nonlocal is_free
        is_free = abs(now - getattr(backup_records.parse_upkeep(values), what)) > limit_s
        return _with_maintenance(values, **claimed) if is_free else values

    _edit(host, change)
    return is_free


def release_task(host: Host, what: str) -> None:
    """Remove the note. Where that fails, it is void after a while."""
    released: dict[str, Any] = {what: 0.0}
    with contextlib.suppress(CommandError):
        record_maintenance(host, **released)


def _with_maintenance(values: dict[str, str], **fields: FieldOf[UpkeepRecord]) -> dict[str, str]:
    return {**values, UPKEEP.name: backup_records.format_record(backup_records.parse_upkeep(values).replace(**fields))}


def _write(host: Host, guest: str, change: Callable[[BackupRecord], BackupRecord]) -> None:
    def edit(values: dict[str, str]) -> dict[str, str]:
        before = backup_records.parse_records(values)[0].get(guest, BackupRecord())
        record = change(before)
        if record.at and not backup_records.parse_upkeep(values).first_at:
            values = _with_maintenance(values, first_at=host.wall_clock())
        return {**values, BACKUPS.name_of(guest): backup_records.format_record(record)}

    _edit(host, edit)


def _edit(host: Host, change: Callable[[dict[str, str]], dict[str, str]]) -> None:
    """Change the records; those of guests that are no longer there go."""

    def edit(root: Element) -> None:
        guests = [resource.id for resource in cib.read_records(root).primitives()]
        kept = {UPKEEP.name, *map(BACKUPS.name_of, guests), *map(PROOFS.name_of, guests)}
        values = change(dict(own_properties.read(root, BACKUPS)))
        own_properties.write(root, BACKUPS, {name: text for name, text in values.items() if name in kept})

    LiveCluster(host).edit(edit, timeout=CLUSTER_TIMEOUT_S)
