"""Backups of a persistent domain on a machine with libvirt alone, where no cluster starts or stops it."""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Callable, Iterator

import kvmha
from kvmha.actions.backup_store.catalog import Catalog, find_backups
from kvmha.actions.backup_store.cluster_files import FACTS, FACTS_VERSION
from kvmha.actions.backup_store.repository import open_repository, refuse_missing_programs, refuse_unwritable
from kvmha.actions.backup_store.store import BY_HAND, Preparation, prepare_backup, store_view
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data import stopped_disks
from kvmha.actions.guest_data.disk_identity import identify_stopped
from kvmha.actions.guest_data.guest_files import read_guest_files
from kvmha.actions.guest_data.guest_view import GuestView, ViewError, ViewInterruptedError
from kvmha.cluster.description import site_yaml
from kvmha.cluster.state import site_state
from kvmha.errors import UserError, no_such
from kvmha.features.backup import node_work, schedule
from kvmha.features.backup.backup_job import URI, Base, check_running_view, open_running_view
from kvmha.features.backup.leaving_guest import LeavingGuest
from kvmha.host import Host
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.remedy import about, advise
from kvmha.storage import layers
from kvmha.store.files import LAST_BACKUPS
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.libvirt.definitions import Definitions, KeptDomain
from kvmha.tools.qemu import qemu_process

SHUTDOWN_LIMIT_S = 300.0
"""As libvirt-guests waits."""

WAIT_LIMIT_S = 1800.0
CALL_LIMIT_S = 120.0


def back_up_domain(
    host: Host, settings: BackupSettings, name: str, *, is_last: bool, say: Say, sends_changes: bool = False
) -> Backup:
    """Back up a guest's domain, running or not. Raises UserError if nothing was changed, and CommandError.

    For the last backup it shuts down; afterwards it is shut off, and has no autostart. Called again, that continues, or
    returns the same backup. If it fails, the guest runs. ``sends_changes`` is as for ``last_backup.leave``.
    """
    refuse_missing_programs(host)
    with node_work.only_work(host, name, wait_s=WAIT_LIMIT_S):
        domain = _DomainBackup(host, settings, name, say)
        return domain.make_last(sends_changes=sends_changes) if is_last else domain.make()


def is_due(host: Host, settings: BackupSettings, name: str) -> bool:
    """Tell whether a guest's next backup is due; one that was pulled does not count. Raises UserError, CommandError."""
    last = Catalog(host, open_repository(host, settings), name).newest(name)
    now = host.wall_clock()
    record = BackupRecord(at=last.at) if last is not None and not last.pulled_at else BackupRecord()
    known = ClusterBackups(settings=settings, backups={name: record})
    return backup_plan.next_time(known, name, now=now, utc_offset_s=schedule.local_offset_s(now)) <= now


def resume_domain(host: Host, name: str, uuid: str) -> None:
    """Have a guest boot that a killed ``back_up_domain`` has left paused. Raises UserError, CommandError."""
    with node_work.only_work(host, name, wait_s=WAIT_LIMIT_S):
        identity = qemu_process.complete_identity(host, GuestIdentity(name="", uuid=uuid))
        LeavingGuest(host, name, identity, URI).resume()


def _find_home(host: Host, uuid: str) -> dict[str, str]:
    """Return the fact whose guest it is, if this machine stands by for a cluster."""
    try:
        home = site_yaml.read(host).site.of or ""
        replicas = site_state.read_machine_state(host).replicas
    except UserError:
        return {}
    return {"home": home if any(replica.uuid == uuid for replica in replicas.values()) else ""}


class _DomainBackup:
    """One backup of one domain."""

    def __init__(self, host: Host, settings: BackupSettings, name: str, say: Say) -> None:
        self._host = host
        self._name = name
        self._say = say
        self._own = settings.of_guest(name)
        self._restic = open_repository(host, settings)
        self._definitions = Definitions(host, URI, lambda: CALL_LIMIT_S)
        self._prepared: Preparation = prepare_backup(host, self._restic, name)
        self._domain = self._find_domain()
        self._identity = self._domain.identity

    def _find_domain(self) -> KeptDomain:
        """Return the domain with the UUID of the guest's last backup, or else with its name."""
        last = self._prepared.last
        names = self._definitions.domain_names()
        domains = [each for each in map(self._definitions.kept_domain, names) if each and each.is_persistent]
        found = [each for each in domains if last is not None and each.identity.uuid == last.uuid]
        found += [each for each in domains if each.identity.name == self._name]
        if not found:
            raise no_such("persistent domain", self._name, [each.identity.name for each in domains])
        return found[0]

    def make(self, *, is_paused: bool = False) -> Backup:
        """Store the disks as they are."""
        host = self._host
        last = self._prepared.last
        own = self._own
        if self._is_active():
            base = Base(id=last.id, checkpoint=last.checkpoint) if last is not None and last.checkpoint else None
            freeze = own.freeze and not is_paused
            opened = open_running_view(host, self._identity, base=base, without=own.without, freeze=freeze)
        else:
            opened = self._open_stopped_view(last.id if last is not None else None)
        with opened as (view, check):
            view = view.replace(frozen=view.frozen or (is_paused and self._prepared.was_frozen))
            facts = {
                "version": FACTS_VERSION,
                "kvmha": kvmha.__version__,
                "node": host.name(),
                "at": host.wall_clock(),
                "domain": self._identity.name,
                "frozen": view.frozen,
                **_find_home(host, self._identity.uuid),
            }
            view = view.replace(guest=self._name, files={**view.files, FACTS: json.dumps(facts, indent=2).encode()})
            backup, cost = store_view(
                host,
                self._restic,
                view,
                watch=check,
                confirm=functools.partial(check, is_last=True),
                request=BY_HAND,
                say=self._say,
                prepared=self._prepared if is_paused else None,
            )
        if cost.warning:
            self._say(f"{self._name}: {cost.warning}")
        return backup

    def make_last(self, *, sends_changes: bool) -> Backup:
        """Shut the guest down, store its disks, and end its QEMU."""
        host = self._host
        name = self._name
        identity = self._identity
        if self._domain.is_saved:
            remedy = "run " + advise(("virsh", "start", identity.name)) + " first"
            raise UserError(about(name, "its memory is saved, and backups do not include saved memory"), remedy)
        if not self._is_active():
            backup = self._find_unchanged() or self.make()
            self._definitions.disable_autostart(identity.name)
        else:
            leaving = LeavingGuest(host, name, identity, URI)
            leaving.refuse_asleep()
            refuse_unwritable(self._restic)
            self._prepared = self._prepared.replace(send=self._say if sends_changes else None)
            check_running_view(host, identity, without=self._own.without)
            with leaving.shut_down(SHUTDOWN_LIMIT_S, self._say):
                backup = self.make(is_paused=True)
                leaving.require_shut_down()
                self._definitions.disable_autostart(identity.name)
                GuestBackup(host, URI, lambda: CALL_LIMIT_S).destroy(identity, CALL_LIMIT_S)
            leaving.forget()
        LAST_BACKUPS.entry(identity.uuid).write_text(host, self._describe(backup))
        return backup

    def _is_active(self) -> bool:
        return bool(qemu_process.find_processes(self._host, self._identity))

    def _describe(self, backup: Backup) -> str:
        """Return the text that says that the stopped domain is as in this backup; empty if nobody can tell."""
        disks = parse_hard_disks(self._domain.xml)
        words = [
            identify_stopped(self._host, layers.locate(self._host, disks[target])) if target in disks else ""
            for target in sorted(disks.keys() - set(self._own.without) | backup.disks.keys())
        ]
        return " ".join((backup.id, *words)) if all(words) else ""

    def _find_unchanged(self) -> Backup | None:
        text = LAST_BACKUPS.entry(self._identity.uuid).read_text(self._host)
        if not text:
            return None
        backups = (each for each in find_backups(self._restic, self._name) if each.id == text.partition(" ")[0])
        return next((backup for backup in backups if text == self._describe(backup)), None)

    @contextlib.contextmanager
    def _open_stopped_view(self, base: str | None) -> Iterator[tuple[GuestView, Callable[..., None]]]:
        host = self._host
        name = self._name
        xml = self._domain.xml

        def check(*, is_last: bool = False) -> None:
            if qemu_process.read_status(host, self._identity) or (is_last and self._is_active()):
                raise ViewInterruptedError(name, "backup interrupted: the guest was started (run the backup again)")

        at = host.wall_clock()
        with stopped_disks.serve_disks(host, name, xml, self._own.without) as disks:
            try:
                files = read_guest_files(host, xml, has_run=False)
            except OSError as error:
                raise ViewError(name, f"cannot read {error.filename}: {error.strerror}") from None
            yield GuestView(guest=name, uuid=self._identity.uuid, disks=disks, files=files, base=base, at=at), check
