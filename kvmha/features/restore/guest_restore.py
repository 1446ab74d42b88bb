"""Make a guest of this cluster from a backup, on new disks of pools: the guest itself, or a second one.

Invariant: the guest is added, and the cluster goes on from its backups, in one transaction after all is written.
Until then there are only disks, with which the same command continues.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from kvmha.actions.admission import definition
from kvmha.actions.backup_store import restore_checks
from kvmha.actions.backup_store.catalog import find_pieces, protect_backup
from kvmha.actions.backup_store.new_home import AdaptedGuest, adapt_guest
from kvmha.actions.backup_store.store import name_cluster
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.actions.backup_store.stored_pieces import PieceReader, refuse_unreadable
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.command_frame.progress import Say, say_nothing
from kvmha.actions.guest_config import arrival_files, change, guest_fields, guest_networks
from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore, claim_guests
from kvmha.actions.guest_config.pool_guest import DiskRequest, PoolGuest, refuse_known_guest
from kvmha.actions.pools import encryption
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.errors import UserError
from kvmha.features.restore.stored_cluster import StoredCluster
from kvmha.features.site import watch
from kvmha.firmware.paths import TPM_STATES
from kvmha.host import CommandError
from kvmha.policy.backups import backup_records
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.disk_pieces import piece_size
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import REPLICA
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import layers
from kvmha.store.blocks import BACKUPS, UPKEEP
from kvmha.tools.domain import new_machine, parse_identity
from kvmha.tools.domain.disks import parse_disks, read_disk
from kvmha.tools.domain.moved_definition import ANY_NETWORK, NO_NETWORK, list_networks
from kvmha.tools.pacemaker.cib import Element, own_properties, site_records
from kvmha.tools.qemu import qemu_nbd

if TYPE_CHECKING:
    from kvmha.record import FieldOf

WORK = "restore"

RELATIONS = ("apart_from", "never_with")

NOT_OF_A_COPY = (
    "name",
    "priority",
    "prefers",
    "recovery_limit",
    "service",
    "options.service_probe",
    "options.monitor_scripts",
    "after",
    *RELATIONS,
)
"""The fields that are about the service which the guest itself gives."""

STILL_DESCRIBED = (
    advise(
        "kvmha cluster apply cluster.yaml", condition="remove the guest from cluster.yaml, run", blanks=["cluster.yaml"]
    )
    + ", and repeat this command"
)


class RestoreRequest(Record):
    """The arguments of a restore to new disks."""

    new_name: str = ""
    """That of a second guest, which gets an identity of its own."""
    pool: str = ""
    networks: Mapping[str, str] = {}
    fields: tuple[str, ...] = ()
    is_stopped: bool = False
    allows_plain: bool = False
    """Disks that libvirt encrypted may be written to storage that is not known to encrypt."""


class RestoredGuest(Record):
    """A guest that was restored; in a dry run, one that would be."""

    addition: Addition
    disks: Mapping[str, str] = {}
    """Their sources, by target."""
    notes: tuple[str, ...] = ()
    """What is not as it was."""


def parse_request(subject: str, arguments: Iterable[str], **more: FieldOf[RestoreRequest]) -> RestoreRequest:
    """Return the request of ``field=value`` arguments; ``subject`` is the name in messages. Raises UserError."""
    values, fields = guest_fields.split_arguments(subject, arguments, ("pool", "network"))
    networks = guest_networks.parse_networks(subject, values.get("network", ""))
    return RestoreRequest(pool=values.get("pool", ""), networks=networks, fields=fields).replace(**more)


def restore_guest(
    repository: StoredCluster,
    stored: StoredGuest,
    request: RestoreRequest,
    options: ChangeOptions,
    *,
    others: Sequence[StoredGuest] = (),
    confirm: Callable[[], None] = lambda: None,
    say: Say = say_nothing,
) -> RestoredGuest:
    """Restore a guest, or continue with that; ``others`` are all that are restored with it.

    ``confirm`` is called after all checks. Raises UserError if nothing was changed, CommandError.
    """
    with claim_guests(repository.host, options, request.new_name or stored.backup.guest) as (operation, store):
        guest = _NewGuest(operation, store, stored, request)
        guest.pools.storage(request.pool)
        added = guest.find_restored(is_one_of_all=bool(others))
        return (
            RestoredGuest(addition=added) if added else _Restore(guest, repository, request, others, say).run(confirm)
        )


class _NewGuest(PoolGuest):
    """A guest on new disks that keeps its identity, unless it gets a new name."""

    def __init__(self, operation: Operation, store: GuestStore, stored: StoredGuest, request: RestoreRequest) -> None:
        self.stored = stored
        self.is_copy = bool(request.new_name)
        self.keeps_identity = not self.is_copy
        # What a second guest is told decides about its UUID.
        own = (*request.fields, *map(":".join, request.networks.items())) if self.is_copy else ()
        backup = stored.backup
        arguments = (f"origin={backup.guest}", f"at={backup.at:.3f}", f"pool={request.pool}", *own)
        super().__init__(operation, store, request.new_name or backup.guest, WORK, arguments, ())
        self.set_source(f"the backup of {backup.guest}", f"{backup.at:.3f}")

    def find_restored(self, *, is_one_of_all: bool) -> Addition | None:
        """Return the guest if the cluster has it, and goes on from its backups. Raises UserError for another one."""
        live = self.store.live
        name = self.name
        resource = live.records.resource(name)
        if self.is_copy or resource is None:
            added = self.find_added()
            own = next((each for each in self.pools.storage().described.guests if each.name == name), None)
            if added is None and own is not None and (own.config or own.definition or own.disks):
                raise UserError(
                    about(name, "is still in cluster.yaml, with its old definition or disks"), STILL_DESCRIBED
                )
            domain = parse_identity(self.stored.definition.encode()).name
            if not self.is_copy and domain != name:
                refuse_known_guest(self.host, live.document, domain)
            return added
        kept = change.read_definitions(live.root).get(resource.params.get("domain", ""))
        uuid = parse_identity(self.stored.definition.encode()).uuid
        if resource.agent not in GUEST_AGENTS or (kept and definition.parse(kept.xml, name).uuid != uuid):
            raise UserError(
                about(
                    name, "the cluster has another guest of that name (give --new NAME to restore under another name)"
                )
            )
        records, _proofs = backup_records.parse_records(own_properties.read(live.records, BACKUPS))
        record = records.get(name, BackupRecord())
        # A record without a node is that of a restore.
        if not is_one_of_all and (record.node or not record.at):
            remedy = (
                "to overwrite its disks, leave out --add and --new; for a second guest, give --new with another name"
            )
            raise UserError(about(name, "the cluster has it already"), remedy)
        if not record.at:
            remedy = (
                STILL_DESCRIBED + "; or, to overwrite its present disks, run " + advise(f"kvmha backup restore {name}")
            )
            raise UserError(
                about(name, "the cluster has this guest already, and it was not restored from this backup"), remedy
            )
        if not is_one_of_all:
            self.refuse_other_request(trusts_unknown=True)
        return self.wait_for_added()


class _Restore:
    """A restore that has passed all checks. Raises UserError for any other."""

    def __init__(
        self, guest: _NewGuest, source: StoredCluster, request: RestoreRequest, others: Sequence[StoredGuest], say: Say
    ) -> None:
        self._guest = guest
        self._repository = source
        self._request = request
        self._say = say
        self._host = guest.host
        self._restic = source.restic
        self._stored = guest.stored
        self._backup = guest.stored.backup
        self._options = guest.options
        self._refuse_replica()
        self._refuse_unusable()
        requests = self._list_new_disks()
        self._refuse_unencrypted(requests)
        guest.plan(requests)
        adapted = self._adapt(requests, others)
        self._machine = new_machine.as_clone(adapted.xml, guest.name) if guest.is_copy else adapted.xml
        guest.fields = self._choose_fields(adapted.fields, others)
        self._refuse_running(guest.check(self._machine))
        self._why_stopped = self._find_reason_to_stay_stopped()
        self._notes = (*adapted.notes, *self._describe_copy(), *filter(None, (self._why_stopped,)))

    def _refuse_running(self, planned: change.GuestChange) -> None:
        """The cluster would stop such a domain, or take it over and give it the restored disks at its next start."""
        if not self._guest.is_copy and (nodes := self._guest.store.list_running(planned)):
            remedy = "shut it down; or, to keep it as it is, run " + advise(
                ("kvmha", "guest", "add", planned.definition.name), node=nodes[0], place="there"
            )
            raise UserError(about(planned.name, f"runs on {nodes[0]}, but the cluster does not know that"), remedy)

    def _refuse_replica(self) -> None:
        name = self._guest.name
        try:
            replica = site_records.read(self._guest.store.live.records).replicas.get(name)
        except ValueError as error:
            raise UserError(about(name, f"cannot tell whether it runs at another site: {error}")) from None
        if replica is not None and replica.state == REPLICA:
            remedy = (
                "to take it over, run "
                + advise(f"kvmha site switch {name}")
                + "; for a second guest, give --new with another name"
            )
            raise UserError(
                about(name, "this cluster has its site replica, and the guest may run at its home site"), remedy
            )

    def _refuse_unusable(self) -> None:
        name = self._guest.name
        backup = self._backup
        encrypted = self._stored.encrypted
        if not backup.disks:
            raise UserError(about(name, f"backup {backup.id} has no disks (--as FOLDER writes its definition)"))
        if encrypted and not self._stored.is_as_guest_sees:
            restore_checks.refuse_encrypted_bytes(self._restic, backup, encrypted)
        refuse_unreadable(self._host, self._restic, backup, backup.disks)
        # While old backups are removed, this is refused before a disk is made.
        self._restic.can_lock()

    def _refuse_unencrypted(self, requests: Sequence[DiskRequest]) -> None:
        encrypted = () if self._request.allows_plain else self._stored.encrypted
        for pool in sorted({request.pool for request in requests if request.target in encrypted}):
            if place := encryption.find_unencrypted(self._guest.pools.storage(pool)):
                raise UserError(about(self._guest.name, encryption.format_refusal(encrypted, place, "--unencrypted")))

    def _list_new_disks(self) -> list[DiskRequest]:
        backup = self._backup
        names = self._guest.pools.names
        files = {} if backup.data else self._restic.list_files(backup.id)
        old_pools = {target: pool for target, pool in self._stored.pools.items() if pool in names}
        return [
            DiskRequest(
                target=target,
                size=size,
                pool=self._request.pool or old_pools.get(target, ""),
                needed=backup.data.get(target, len(find_pieces(files, target)) * piece_size(size)),
            )
            for target, size in sorted(backup.disks.items())
        ]

    def _list_guests(self) -> set[str]:
        return {each.id for each in self._guest.store.live.records.primitives() if each.agent in GUEST_AGENTS}

    def _adapt(self, requests: Sequence[DiskRequest], others: Sequence[StoredGuest]) -> AdaptedGuest:
        guest = self._guest
        stored = self._stored
        storages = [guest.pools.storage(request.pool) for request in requests]
        in_use = change.read_definitions(guest.store.live.root).values()
        media = {disk.image.label for each in in_use for disk in parse_disks(each.xml) if disk.is_drive}
        if guest.is_copy:
            stored = stored.replace(fields=_without_places(stored.fields, NOT_OF_A_COPY))
        site = storages[0].described.site
        is_trusted = not (self._backup.pulled_at and site is not None and site.of)
        # The disks are final only once they are reserved.
        unknown = ElementTree.fromstring("<disk><driver/></disk>")
        return adapt_guest(
            stored,
            disks=dict.fromkeys(self._backup.disks, unknown),
            networks=self._request.networks,
            is_trusted=is_trusted,
            nodes=[node for node in storages[0].nodes if all(node in storage.nodes for storage in storages)],
            guests=self._list_guests(),
            coming=[other.backup.guest for other in others],
            has_file=lambda name: self._host.exists(name) if name.startswith("/") else name in media,
        )

    def _choose_fields(self, adapted: Sequence[str], others: Sequence[StoredGuest]) -> tuple[str, ...]:
        """Return the guest's fields. Of two guests that are kept apart, the second to be restored names the first."""
        name = self._guest.name
        there = self._list_guests()
        fields = list(_without_places(adapted, RELATIONS))
        for place in RELATIONS:
            named = _list_related(adapted, place)
            named += [other.backup.guest for other in others if name in _list_related(other.fields, place)]
            if kept := [other for other in dict.fromkeys(named) if other in there]:
                fields.append(f"{place}={','.join(kept)}")
        given = [".".join(place) for place in guest_fields.assigned_places(self._request.fields)]
        # Without a network it would be restarted for a service that cannot answer.
        is_cut_off = self._request.networks.get(ANY_NETWORK) == NO_NETWORK and not list_networks(self._machine)
        dropped = (
            *given,
            *(["service"] if is_cut_off else []),
            *(["name"] if self._guest.is_copy else []),
            *(["prefers"] if "nodes" in given else []),
        )
        return (*_without_places(fields, dropped), *self._request.fields)

    def _find_reason_to_stay_stopped(self) -> str:
        name = self._guest.name
        origin = self._backup.guest
        shared = [disk for disk in parse_disks(self._stored.definition) if disk.is_shareable and not disk.is_drive]
        if self._request.is_stopped:
            return ""
        described = self._guest.pools.storage().described
        uuid = parse_identity(self._stored.definition.encode()).uuid
        if not self._guest.is_copy and (why := watch.find_reason_to_stay_stopped(self._host, described, name, uuid)):
            return why
        if self._guest.is_copy and origin in self._list_guests():
            networks = self._request.networks
            return guest_networks.find_reason_to_stay_stopped(name, origin, self._stored.definition, networks)
        if not self._guest.is_copy and any(disk.is_written for disk in shared):
            return with_remedy(
                "stays stopped, as it has only a copy of a shared disk",
                "share the disk again with "
                + advise(f"kvmha guest edit {name}")
                + ", then run "
                + advise(f"kvmha guest start {name}"),
            )
        return ""

    def _describe_copy(self) -> list[str]:
        if not self._guest.is_copy:
            return []
        origin = self._backup.guest
        notes = [f"shares the folder {path} with {origin}" for path in new_machine.list_shared_folders(self._machine)]
        if self._stored.files.keys() & TPM_STATES.keys():
            notes.append(f"its TPM is a copy of that of {origin}, with the same keys")
        return notes

    def run(self, confirm: Callable[[], None]) -> RestoredGuest:
        """Restore the guest, or in a dry run report how."""
        guest = self._guest
        for note in self._notes:
            self._options.report(f"{guest.name}: {note}")
        confirm()
        if not guest.operation.proceed(by_transaction=True):
            guest.report_disks()
            return self._describe(Addition(guest=guest.name, result="added"))
        guest.reserve()
        is_filled = guest.is_filled
        guest.make()
        if not is_filled:
            self._write_disks()
            guest.mark_filled()
        xml = guest.define(self._machine)
        planned = guest.plan_addition(xml)
        for note in arrival_files.install_firmware(self._host, planned, self._stored.files).list_all():
            self._options.report(f"{guest.name}: {note}")
        also = () if guest.is_copy else (self._prepare_record(),)
        is_stopped = self._request.is_stopped or bool(self._why_stopped)
        return self._describe(guest.add(xml, is_stopped=is_stopped, also=also))

    def _describe(self, addition: Addition) -> RestoredGuest:
        disks = {disk.target: disk.source for disk in self._guest.disks}
        return RestoredGuest(addition=addition, disks=disks, notes=self._notes)

    def _write_disks(self) -> None:
        """Write the pieces that the backup has; the rest of a new disk is zeros."""
        for disk in self._guest.disks:
            into = read_disk(self._guest.pools.storage(disk.pool).make_element(disk))
            reader = PieceReader(self._host, self._restic, self._backup, disk.target, say=self._say)
            with layers.reach(self._host, into, write=True) as access, qemu_nbd.open_image(self._host, access) as image:
                reader.read(image.write_if_other)

    def _prepare_record(self) -> Callable[[Element], None]:
        """Protect the old cluster's last backup of the guest, and return the edit by which this one goes on from it."""
        last = self._repository.catalog.of_guest(self._backup.guest)[-1]
        if last.cluster != name_cluster(self._host) or last.id != self._backup.id:
            # The repository may be read-only.
            with contextlib.suppress(CommandError):
                protect_backup(self._restic, last)
        return functools.partial(_record_backup, last, self._host.wall_clock())


def _record_backup(last: Backup, now: float, root: Element) -> None:
    """Make a backup the last one that the cluster knows of its guest."""
    tasks = backup_records.parse_upkeep(own_properties.read(root, UPKEEP))
    # The first removal of old backups would be due at once, and lock out the restore of the other guests.
    tasks = tasks.replace(first_at=tasks.first_at or now, pruned_at=tasks.pruned_at or now)
    record = BackupRecord(at=last.at, id=last.id, is_frozen=last.is_frozen)
    own_properties.put(root, UPKEEP, "", backup_records.format_record(tasks))
    own_properties.put(root, BACKUPS, last.guest, backup_records.format_record(record))


def _without_places(fields: Iterable[str], places: Sequence[str]) -> tuple[str, ...]:
    """Return the fields that are not in these places, nor in their groups."""
    prefixes = tuple(f"{place}{sign}" for place in places for sign in "=.")
    return tuple(field for field in fields if not field.startswith(prefixes))


def _list_related(fields: Iterable[str], place: str) -> list[str]:
    return [name for field in fields if field.startswith(f"{place}=") for name in field.partition("=")[2].split(",")]
