"""A cluster as the standby: records in its configuration, and replicas on disks of a pool, which no guest has."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from xml.etree import ElementTree

from kvmha.actions.admission import definition, safety
from kvmha.actions.admission.author import find_author
from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.new_home import adapt_guest
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.actions.command_frame.progress import say_nothing
from kvmha.actions.guest_config import arrival_files, change
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.actions.pools import encryption, held_disks
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.live_pools import open_pools
from kvmha.actions.pools.storage import PoolStorage
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, advise_again
from kvmha.features.backup import last_backup
from kvmha.features.guests import remove
from kvmha.features.site import arrival
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.disks.pool_users import is_named
from kvmha.policy.disks.pools import DELETING, MADE, REPLICA_WORK, PoolDisk
from kvmha.policy.sites.site import RETURNING, TAKEN, Replica, ReplicaDisk, SiteState, list_disk_names
from kvmha.policy.sites.site_switch import STARTED
from kvmha.remedy import about, advise, join
from kvmha.tools.domain.disks import Disk, parse_hard_disks, read_disk
from kvmha.tools.pacemaker import cib, node_clocks
from kvmha.tools.pacemaker.cib import Cib, Document, Element, kept_stopped, pool_disks, site_records
from kvmha.tools.restic import Restic

NOTE = kept_stopped.SITE + RETURNING
"""Why a guest is kept stopped after its last backup."""

REPOSITORY_TIMEOUT_S = 30.0
"""For how long the start of the next guest waits for this site's repository."""


class ClusterStandby(Standby):
    """A cluster that stands by for another."""

    _has_repository = True
    _checked: object = None
    """The addition that ``prepare_start`` has checked last."""

    # ----------------------------------------------------------------- records

    def read_state(self) -> SiteState:
        """Return the records of the cluster's configuration."""
        return _read_records(LiveCluster(self.host).require().records)

    def change_state(self, change: Callable[[SiteState], SiteState]) -> None:
        """Change them. Raises UserError without the majority, whose configuration would replace this one."""
        safety.refuse_without_majority(LiveCluster(self.host))

        def edit(root: Element) -> None:
            live = cib.read_records(root)
            before = _read_records(live)
            after = change(before)
            site_records.write(root, after)
            # They have data, and so must not be taken for new ones.
            dropped = list_disk_names(before) - list_disk_names(after)
            for disk in pool_disks.read(live).values():
                if disk.name in dropped and disk.work == REPLICA_WORK:
                    since = round(node_clocks.read_latest(self.host))
                    pool_disks.write(root, disk.replace(work="", unused_since=since))

        LiveCluster(self.host).edit(edit)
        safety.confirm_majority(self.host)

    def list_nodes(self) -> tuple[str, tuple[str, ...]]:
        """Return them as the cluster calls them."""
        live = LiveCluster(self.host)
        online = live.list_online()
        return live.here, online

    def choose_node(self) -> str:
        """Return the first node that can write to the pool."""
        pools = self._open_pools()
        safety.refuse_without_majority(pools.live)
        storage = pools.storage(self.settings.pool or "")
        for node in filter(None, map(pools.live.status.node, storage.nodes)):
            if node.is_online and not node.is_standby and not node.is_maintenance:
                return "" if node.name == pools.access.here else node.name
        raise UserError(f"pool {storage.pool.name}: none of its nodes is in service", "see " + advise("kvmha status"))

    def create_repository(self, restic: Restic, like: Restic) -> None:
        """Make it, unless this cluster has backed up its own guests into it."""
        if not repository.is_first_backup(cluster_records.read_known(self.host)):
            raise CommandError((f"{restic.repository}:",), "the repository is gone (mount its storage)")
        repository.create(self.host, restic, like=like)

    def has_name(self, name: str) -> bool:
        """Tell whether the cluster has such a resource."""
        return LiveCluster(self.host).require().records.resource(name) is not None

    # ------------------------------------------------------------------- disks

    def _open_pools(self) -> ClusterPools:
        return open_pools(self.host, self.report)

    def refuse_no_room(self, needed: int) -> None:
        """Refuse by the pool's use; a node may be away, as long as no disk is made."""
        self._open_pools().refuse_full(self.settings.pool or "", needed)

    def find_unencrypted(self, replica: Replica) -> str:
        """Ask the nodes of its pools; after the first pull, a node that is away holds up no other."""
        pools = self._open_pools()
        names = {self.settings.pool or ""}
        names.update(pools.disks[disk.name].pool for disk in replica.disks.values() if disk.name in pools.disks)
        storages = map(pools.storage, sorted(names))
        places = (encryption.find_unencrypted(each, is_online_enough=bool(replica.backup)) for each in storages)
        return next(filter(None, places), "")

    def make_disk(self, guest: str, target: str, size: int) -> ReplicaDisk:
        """Return a new disk of the pool. One on DRBD has whole extents, and so may be a little larger."""
        pools = self._open_pools()
        storage = pools.storage(self.settings.pool or "")
        here = pools.access.here
        if here not in storage.nodes:
            raise UserError(
                f"pool {storage.pool.name}: is not on {here}",
                advise_again(f"run the command on {storage.nodes[0]}", node=storage.nodes[0]),
            )
        recorded = list_disk_names(_read_records(pools.live.records))
        storage.refuse_unready()
        real_size = storage.round_size(size) if storage.pool.drbd else size
        unfinished = [
            disk
            for disk in pools.find_unfinished(guest, REPLICA_WORK)
            if disk.name not in recorded
            and disk.state != DELETING
            and (disk.pool, disk.target, disk.size) == (storage.pool.name, target, real_size)
        ]
        if not unfinished:
            pools.disks = {}
            planned = pools.plan(guest, target, size, work=REPLICA_WORK, pool=storage.pool.name)
            unfinished = [planned.replace(size=real_size)]
        return ReplicaDisk(name=pools.make(pools.reserve(unfinished[0]), here).name, size=size)

    def grow_disk(self, disk: ReplicaDisk, size: int) -> ReplicaDisk:
        """Grow a disk of the pool."""
        pools = self._open_pools()
        own = _find_disk(pools, disk)
        storage = pools.storage(own.pool)
        if size > own.size:
            storage.refuse_unready()
            storage.refuse_out_of_step(own)
            storage.grow(own, size, is_open=False)
            pools.update(own, size=storage.round_size(size) if storage.pool.drbd else size)
        return disk.replace(size=size)

    def delete_disk(self, disk: ReplicaDisk) -> None:
        """Delete a disk of the pool, unless it has become a guest's."""
        pools = self._open_pools()
        own = pools.disks.get(disk.name)
        if own is not None:
            _refuse_used(LiveCluster(self.host).require().document, own)
            pools.storage(own.pool).refuse_unready()
            held_disks.release([own.name])
            pools.delete(own)

    def open_disk(self, disk: ReplicaDisk) -> Disk:
        """Return a disk of the pool; on DRBD this node is its Primary for as long as the replica is held."""
        pools = self._open_pools()
        own = _find_disk(pools, disk)
        _refuse_used(LiveCluster(self.host).require().document, own)
        storage = pools.storage(own.pool)
        storage.bring(own, pools.access.here)
        held_disks.keep(self.host, [own.name] if own.kind == "drbd" else [])
        return read_disk(storage.make_element(own))

    def describe_disks(self, disks: Mapping[str, ReplicaDisk]) -> dict[str, Disk]:
        """Return disks of the pool."""
        pools = self._open_pools()
        found = {target: pools.disks[disk.name] for target, disk in disks.items() if disk.name in pools.disks}
        return {target: read_disk(pools.storage(own.pool).make_element(own)) for target, own in found.items()}

    # ------------------------------------------------------------------ guests

    def read_definition(self, replica: Replica) -> str:
        """Return that of the cluster's resource of that name, if it has the replica's UUID."""
        return _find_definition(LiveCluster(self.host).require().document, replica)

    def is_active(self, replica: Replica) -> bool:
        """Tell whether it is a guest without the stop of its last backup, which any start cancels."""
        live = LiveCluster(self.host).require().document
        return bool(_find_definition(live, replica)) and not kept_stopped.read_last_backup(
            live.root, replica.guest, NOTE
        )

    def check_start(self, replica: Replica, stored: StoredGuest, *, needs_place: bool = False) -> tuple[str, ...]:
        """Make the checks of ``guest add``, without the disks, which only one node may be able to open."""
        live = LiveCluster(self.host).require().document
        if _find_definition(live, replica):
            return ()
        store = _Trial(LiveCluster(self.host, live), self._options(is_dry_run=True))
        store.needs_place = needs_place
        pools = self._open_pools()
        storage = pools.storage(self.settings.pool or "")
        planned, lost = self._plan(store, replica, stored, dict.fromkeys(replica.disks), storage)
        store.check(planned)
        larger = (
            (
                f"{target} is {more} bytes larger here, as DRBD disks are rounded up (before kvmha site back, grow the "
                "disk at the home site to that size)"
            )
            for target, disk in replica.disks.items()
            if (more := _find_disk(pools, disk).size - disk.size) > 0
        )
        return (*lost, *larger, *store.capacity_objections)

    def _options(self, *, is_dry_run: bool = False) -> ChangeOptions:
        return ChangeOptions(
            command="site switch",
            author=find_author(self.host),
            report=say_nothing,
            warn=say_nothing if is_dry_run else self.report,
            is_dry_run=is_dry_run,
        )

    def _plan(
        self,
        store: GuestStore,
        replica: Replica,
        stored: StoredGuest,
        disks: Mapping[str, ElementTree.Element | None],
        storage: PoolStorage,
    ) -> tuple[GuestChange, tuple[str, ...]]:
        """Return the addition of a replica, and what the guest loses by it."""
        guest = replica.guest
        if store.live.records.resource(guest) is not None:
            raise UserError(
                about(guest, "this cluster has another resource of that name"),
                advise(f"kvmha guest rename {guest} NEW", condition="if that is a guest, run", blanks=["NEW"]),
            )
        others = [each.id for each in store.live.records.primitives() if each.agent in GUEST_AGENTS]
        adapted = adapt_guest(
            stored, disks=disks, networks=self.settings.networks, nodes=storage.nodes, is_trusted=False, guests=others
        )
        fields = {field.partition("=")[0]: field for field in adapted.fields}
        fields["name"] = f"name={guest}"
        if guest in self.settings.services:
            fields["service.probe"] = f"service.probe={self.settings.services[guest]}"
        if len(storage.nodes) < len(storage.described.nodes):
            fields.setdefault("nodes", f"nodes={','.join(storage.nodes)}")
        planned = change.plan_addition(
            self.host,
            store.live.document,
            store.described,
            adapted.xml,
            tuple(fields.values()),
            source=guest,
            author=store.options.author,
        )
        return planned, tuple(adapted.notes)

    def start(self, replica: Replica, stored: StoredGuest) -> None:
        """Add the guest, and give it its disks in the same transaction."""
        host = self.host
        guest = replica.guest
        live = LiveCluster(self.host).require().document
        held_disks.release(disk.name for disk in replica.disks.values())
        if _find_definition(live, replica):
            last_backup.give_back(host, guest)
        else:
            self._add(live, replica, stored)
        self._go_on_from(guest, stored.backup)

    def _go_on_from(self, guest: str, backup: Backup) -> None:
        """Have the guest's backups here go on from those that were pulled, also while the repository is away."""
        host = self.host
        if self._has_repository:
            try:
                restic = open_repository(host, self.backup)
                restic.deadline = host.now() + REPOSITORY_TIMEOUT_S
                repository.record_restore(host, restic, guest)
                return
            except (UserError, CommandError) as error:
                self._has_repository = False
                self.report(f"{self.backup.repository}: no guest is backed up until it answers: {error}")
        if cluster_records.read_known(host).backups.get(guest, BackupRecord()).at < backup.at:
            cluster_records.record_backup(host, guest, backup.make_record())

    def prepare_start(self, replica: Replica, stored: StoredGuest) -> None:
        """Make the checks of the addition, which ask all nodes and the scheduler. What fails is left to ``start``."""
        with contextlib.suppress(UserError, CommandError):
            self._plan_checked(LiveCluster(self.host).require().document, replica, stored)

    def _add(self, live: Document, replica: Replica, stored: StoredGuest) -> None:
        planned = self._plan_checked(live, replica, stored)
        for note in arrival_files.install_firmware(self.host, planned, stored.files).list_all():
            self.report(f"{replica.guest}: {note}")
        LiveCluster(self.host).edit(planned.apply)

    def _plan_checked(self, live: Document, replica: Replica, stored: StoredGuest) -> GuestChange:
        """Return the addition; it is not checked twice while it, the nodes and the guests are the same."""
        pools = self._open_pools()
        disks = {target: _find_disk(pools, disk) for target, disk in replica.disks.items()}
        elements = {target: pools.storage(disk.pool).make_element(disk) for target, disk in disks.items()}
        # The guest is down at home by now: what check_start has not found must not keep it down.
        store = GuestStore(LiveCluster(self.host, live), self._options().replace(is_overridden=True))
        planned, _lost = self._plan(store, replica, stored, elements, pools.storage(self.settings.pool or ""))

        def hand_over(root: Element) -> None:
            for disk in disks.values():
                pools.hand_over(root, disk)
                pools.edit(root, disk, guest=replica.guest)
            state = _read_records(cib.read_records(root))
            started = state.replicas[replica.guest].replace(state=TAKEN, stage=STARTED)
            site_records.write(root, state.with_replica(started))

        planned = planned.replace(also=(hand_over,))
        subject = (planned.stored.xml, planned.fields, store.describe_load())
        if subject != self._checked:
            store.check(planned)
            self._checked = subject
        return planned

    def wait_for_start(self, guest: str) -> str:
        """Return the guest's node, without waiting for what else the cluster does."""
        return arrival.wait_in_cluster(self.host, self.name, guest)

    def back_up(self, guest: str, *, is_last: bool = False, hear: Callable[[str], None] | None = None) -> Backup:
        """Have the node that can read the guest's disks back it up."""
        if is_last:
            say = hear or self.report
            return last_backup.back_up_last(self.host, self.backup, guest, NOTE, say, sends_changes=hear is not None)
        return last_backup.back_up_anywhere(self.host, self.backup, guest, self.report)

    def withdraw(self, replica: Replica) -> None:
        """Remove the guest. If its disks are no longer those of the record, the replica begins anew."""
        live = LiveCluster(self.host).require().document
        pools = self._open_pools()
        xml = _find_definition(live, replica)
        if xml:
            found = {
                target: pools.find_by_source(disk.path or disk.image.name)
                for target, disk in parse_hard_disks(xml).items()
            }
            if any(getattr(found.get(target), "name", "") != disk.name for target, disk in replica.disks.items()):
                self.update(replica.guest, disks={}, backup="", at=0.0)
            remove.remove_guest(self.host, replica.guest, self._options())
        LiveCluster(self.host).edit(functools.partial(_mark_disks, guest=replica.guest))


class _Trial(GuestStore):
    """The cluster, which would take a guest even if the loss of a node then left too little memory."""

    capacity_objections: tuple[str, ...] = ()

    def find_capacity_objections(self, name: str, after: Document, future_files: Collection[str]) -> Iterable[str]:
        self.capacity_objections = tuple(super().find_capacity_objections(name, after, future_files))
        return ()

    def refuse(self, objections: Sequence[str]) -> None:
        if objections:
            raise UserError(join("\n", objections))


def _read_records(live: Cib) -> SiteState:
    try:
        return site_records.read(live)
    except ValueError as error:
        raise UserError(f"{error} (this entry is in the CIB; /var/lib/pacemaker/cib has earlier versions)") from None


def _find_disk(pools: ClusterPools, disk: ReplicaDisk) -> PoolDisk:
    own = pools.disks.get(disk.name)
    if own is None or own.state == DELETING:
        raise UserError(
            about(disk.name, "this disk of a site replica is no longer in any pool"),
            "run " + advise("kvmha site forget GUEST", blanks=["GUEST"]) + " to start over",
        )
    return own


def _refuse_used(live: Document, disk: PoolDisk) -> None:
    for name, stored in change.read_definitions(live.root).items():
        if is_named(disk, stored.xml):
            raise UserError(about(disk.name, f"cannot be used for a site replica: it is a disk of the guest {name}"))


def _find_definition(live: Document, replica: Replica) -> str:
    """Return the definition by which the cluster runs a replica as a guest; nothing if it does not."""
    resource = live.records.resource(replica.guest)
    own = (
        None
        if resource is None
        else change.read_definitions(live.root).get(resource.params.get("domain") or resource.id)
    )
    return own.xml if own is not None and definition.parse(own.xml, replica.guest).uuid == replica.uuid else ""


def _mark_disks(root: Element, guest: str) -> None:
    """Make the disks of a guest that was removed those of a replica again."""
    live = cib.read_records(root)
    disks = pool_disks.read(live)
    for name in (disk.name for disk in _read_records(live).replicas[guest].disks.values()):
        if name in disks and disks[name].state != DELETING:
            pool_disks.write(root, disks[name].replace(state=MADE, work=REPLICA_WORK, unused_since=0.0))
