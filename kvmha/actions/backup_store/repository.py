"""The repositories of a cluster's backups, opened with what this node has for them."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Mapping, Sequence

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import Catalog, find_backups, protect_backup
from kvmha.actions.backup_store.store import name_cluster
from kvmha.cluster.state import steady_clock
from kvmha.cluster.state.backup_programs import find_missing_programs
from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host
from kvmha.policy.backups import stored_backups
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.restic import QUERY_LIMIT, RepositoryMissingError, Restic, ResticError
from kvmha.tools.restic.process import STALE_S

WORD_PART = r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\]"""
VALUE = re.compile(rf"((?:{WORD_PART})*(?:\s+(?!#|\w+=)(?:{WORD_PART})+)*)(?:\s+#.*)?")
"""A value as a shell reads it, then a comment. systemd also takes several words, but no second variable."""


class StoredState(Record):
    """What a repository has of some guests."""

    last: Mapping[str, BackupRecord]
    """By guest, the last backup that counts."""
    ahead: tuple[Backup, ...] = ()
    foreign: tuple[Backup, ...] = ()
    """The newest of each guest whose backups this cluster did not make."""


def open_repository(
    host: Host, settings: BackupSettings, *, is_offsite: bool = False, is_read_only: bool = False
) -> Restic:
    """Return the repository, or the second one. Raises UserError if this node lacks a file for it."""
    if not host.exists(settings.password_file):
        raise UserError(
            about(
                settings.password_file,
                "no such file (copy the password of the repository from another node, with mode 600)",
            )
        )
    environment = _read_environment(host, settings.environment_file) if settings.environment_file else {}
    address = settings.offsite if is_offsite else settings.repository
    earliest = functools.partial(steady_clock.read_earliest, host, STALE_S)
    return Restic(host, address, settings.password_file, environment, is_read_only=is_read_only, read_earliest=earliest)


def refuse_missing_programs(host: Host) -> None:
    """Raise UserError if this node lacks a program or library for backups."""
    missing = find_missing_programs(host)
    if missing:
        raise UserError(f"not installed on this node: {', '.join(missing)}")


def list_backups(host: Host, settings: BackupSettings, guest: str = "", *, timeout: float) -> tuple[Backup, ...]:
    """Return the backups of a guest, or of all, that the repository has, the oldest first.

    Raises UserError, and CommandError if it does not answer in that many seconds.
    """
    return find_backups(open_repository(host, settings), guest, timeout=timeout)


def read_state(host: Host, known: ClusterBackups, guests: Sequence[str], *, timeout: float) -> StoredState:
    """Return what the repository has of these guests. Raises as ``list_backups``."""
    recorded = [record.id for record in known.backups.values()]
    catalog = Catalog(host, open_repository(host, known.settings), timeout=timeout, whole=recorded)
    newest = filter(None, map(catalog.newest, guests))
    return StoredState(
        last={each.guest: each.make_record() for each in newest},
        ahead=tuple(backup for guest in guests for backup in catalog.dated_ahead(guest)),
        foreign=tuple(filter(None, (find_foreign(host, catalog, known, guest) for guest in guests))),
    )


def find_foreign(host: Host, catalog: Catalog, known: ClusterBackups, guest: str) -> Backup | None:
    """Return the newest backup of a guest if this cluster did not make it, and was not told to go on from it."""
    record = known.backups.get(guest, BackupRecord())
    return stored_backups.find_foreign(catalog.of_guest(guest), record, name_cluster(host))


def format_foreign(backup: Backup) -> str:
    """Return why a guest with such a backup is not backed up."""
    remedy = "if that backup has the right data, restore it; " + advise(
        f"kvmha backup run {backup.guest} --override", condition="if not, run"
    )
    return with_remedy(f"this cluster did not make its backup {backup.id}", remedy)


def refuse_foreign(host: Host, known: ClusterBackups, guest: str, *, override: bool) -> list[tuple[Restic, Backup]]:
    """Raise UserError if a guest has backups that this cluster did not make, unless it is told to go on.

    Returns the last of those in each repository, which are to be protected then. Raises CommandError.
    """
    is_first = not known.backups.get(guest, BackupRecord()).at
    found = []
    for is_offsite in (False, True) if is_first and known.settings.offsite else (False,):
        restic = open_repository(host, known.settings, is_offsite=is_offsite)
        try:
            foreign = find_foreign(host, Catalog(host, restic, guest), known, guest)
        except CommandError as error:
            # The first backup makes the repository; and no guest goes without one because of the second repository.
            if is_offsite or (isinstance(error, RepositoryMissingError) and is_first_backup(known)):
                continue
            raise
        if foreign is not None and not override:
            raise UserError(format_foreign(foreign) + (f", in {restic.repository}" if is_offsite else ""))
        found += [(restic, foreign)] if foreign is not None else []
    return found


def is_first_backup(known: ClusterBackups) -> bool:
    """Tell whether no node of this cluster has made a backup yet, or pulled one."""
    return not known.pulled and not any(record.node for record in known.backups.values())


def refuse_unwritable(restic: Restic) -> None:
    """Raise ResticError if a repository does not take the lock that every change needs."""
    if not restic.can_lock(QUERY_LIMIT):
        raise ResticError(f"{restic.repository}: cannot be locked (it may be full or read-only)")


def create_missing(host: Host, settings: BackupSettings) -> None:
    """Make the repository if it is not there. Raises UserError, CommandError.

    That is only for the first backup of a cluster: later, the storage of a repository that is gone is not mounted, and
    the next backup would fill the disk below.
    """
    restic = open_repository(host, settings)
    try:
        restic.snapshots()
    except RepositoryMissingError:
        create(host, restic)


def create(host: Host, restic: Restic, *, like: Restic | None = None) -> None:
    """Make a repository, unless another node has just made it: if two do at a time, nobody can read it.

    Raises CommandError.
    """
    with cluster_records.only_creator(host):
        try:
            restic.snapshots()
        except RepositoryMissingError:
            restic.create(like)


def _read_environment(host: Host, path: str) -> dict[str, str]:
    """Return the variables of a file, which is written as for systemd or a shell. Its values are never told."""
    try:
        lines = host.read_user_text(path).splitlines()
    except OSError as error:
        raise cannot_read(path, error, "every node needs it for the backups") from error
    environment = {}
    for number, line in enumerate(lines, 1):
        text = line.strip().removeprefix("export ").strip()
        if not text or text.startswith("#"):
            continue
        name, sign, value = text.partition("=")
        if not sign or not name.isidentifier():
            raise UserError(f"{path}:{number}: not a variable (expected NAME=VALUE, without spaces around the =)")
        found = VALUE.fullmatch(value)
        if found is None:
            raise UserError(
                f"{path}:{number}: {name}: not one value (write one variable on each line, and put a value with "
                "spaces in quotes)"
            )
        if "\ufffd" in found[1]:
            raise UserError(f"{path}:{number}: {name}: not UTF-8 (save the file as UTF-8)")
        environment[name] = " ".join(
            re.sub(WORD_PART, _unquote, word) for word in re.findall(f"(?:{WORD_PART})+", found[1])
        )
    return environment


def _unquote(part: re.Match[str]) -> str:
    text = part[0]
    if text[0] == '"':
        return re.sub(r'\\([$`"\\])', r"\1", text[1:-1])
    return text[1:-1] if text[0] == "'" else text[-1]


def record_restore(host: Host, restic: Restic, guest: str) -> None:
    """Have a cluster that has restored a guest go on from its backups, whoever made them. Raises CommandError."""
    known = cluster_records.read(host)
    foreign = find_foreign(host, Catalog(host, restic, guest), known, guest) if known else None
    if foreign is not None:
        # It may be read-only.
        with contextlib.suppress(CommandError):
            protect_backup(restic, foreign)
        cluster_records.record_backup(host, guest, foreign.make_record())
