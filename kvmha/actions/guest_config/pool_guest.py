"""A guest that is being made on new disks of pools, by ``guest create``, ``guest clone`` or a restore.

Invariant: the records of its disks are all that the command needs to continue, so it continues on any node. A disk
that may be half written is made again, as only a new disk is known to be zeros. They also keep digests of the
request, so that an import of last week's source is not taken for the one that is asked for today.
"""

from __future__ import annotations

import functools
import hashlib
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import NoReturn

from kvmha.actions.admission import conflicts, definition, libvirt_access, safety
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_config import change, guest_fields
from kvmha.actions.guest_config.addition import Addition, add_planned
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.actions.pools import held_disks
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.errors import UserError, advise_again
from kvmha.host import Host, dates
from kvmha.policy.disks.pool_users import is_named
from kvmha.policy.disks.pools import DELETING, MADE, MAKING, PoolDisk
from kvmha.policy.values.formats import format_bytes, format_list
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools.domain import new_machine
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element

FILLED = "filled:"
"""What the origin of a disk begins with that only waits for its guest to be added; a digest of the command follows."""


class DiskRequest(Record):
    """A disk that a new guest needs."""

    target: str
    size: int
    pool: str = ""
    origin: str = ""
    needed: int = 0
    """The bytes that will be written to it."""


def refuse_known_guest(host: Host, live: cib.Document, name: str) -> None:
    """Raise UserError if the cluster, or this node's libvirt, has something of that name."""
    if live.records.resource(name) is not None or name in change.read_definitions(live.root):
        raise UserError(about(name, "the cluster has it already"), "choose a new name", _advise_removal(name))
    if libvirt_access.domains_at(host).kept_domain(name) is not None:
        remedy = "choose a new name; " + advise(
            f"kvmha guest add {name}", condition="if the cluster is to take over that domain, run"
        )
        raise UserError(about(name, f"libvirt on {host.name()} has a domain of that name"), remedy)


def _advise_removal(name: str) -> str:
    return "to replace it and lose all that it has written, run " + advise(f"kvmha guest remove {name}") + " first"


def _digest(words: Iterable[str]) -> str:
    return hashlib.sha256("\0".join(words).encode(errors="surrogateescape")).hexdigest()[:8]


class PoolGuest:
    """One run of such a command. Its methods are called in their order here, within the guest's claim."""

    keeps_identity = False
    """Whether the guest has a UUID and MAC addresses already; else they follow from its first disk."""

    def __init__(
        self,
        operation: Operation,
        store: GuestStore,
        name: str,
        work: str,
        arguments: Iterable[str],
        fields: Sequence[str],
    ) -> None:
        """``arguments`` tell this command from others; ``fields`` are those of them that cluster.yaml has."""
        self.operation = operation
        self.store = store
        self.host = store.host
        self.options = store.options
        self.name = name
        self._work = work
        self._arguments = sorted(arguments)
        self.fields = fields
        self._requests: Sequence[DiskRequest] = ()
        self._filled = FILLED + _digest(self._arguments)
        self._source = self._digests = ""
        self._admitted: object = None
        self.disks: tuple[PoolDisk, ...] = ()
        self._open_pools()
        operation.remedy = (
            advise_again("the same command continues it") + "; " + advise("kvmha pool list", "shows its disks")
        )

    def _open_pools(self) -> None:
        store = self.store
        self.pools = ClusterPools(store.live, store.described, self.options.report)

    def read_cluster(self) -> None:
        """Read the configuration and the pools again."""
        self.store.read()
        self._open_pools()

    def _uuid(self, disk: PoolDisk) -> str:
        return str(uuid.uuid5(uuid.NAMESPACE_URL, "\0".join(("kvmha:guest", disk.id, *self._arguments))))

    def set_source(self, source: str, stamp: str, options: Iterable[str] = ()) -> None:
        """Note what the guest is made from, and the options that decide how.

        ``stamp`` is another one once the source has changed, and empty if that cannot be told.
        """
        self._source = source
        self._digests = f"{_digest((*self._arguments, *sorted(options)))}:{_digest([stamp]) if stamp else ''}"

    def _find_first_disk(self) -> PoolDisk | None:
        """Return a disk that was made with the guest: only its record has the digests of that request."""
        live = self.store.live
        domain = change.find_guest(live.records, self.name).params.get("domain", "")
        kept = change.read_definitions(live.root).get(domain)
        disks = (disk for disk in self.pools.disks.values() if disk.order and kept and is_named(disk, kept.xml))
        return next(disks, None)

    def _has_other_arguments(self, disk: PoolDisk | None) -> bool:
        return disk is not None and disk.order.partition(":")[0] != self._digests.partition(":")[0]

    def _describe_source_change(self, disk: PoolDisk | None) -> str:
        """Return that the source has changed since the disk was made, or may have; nothing if it is the same."""
        stamp = disk.order.partition(":")[2] if disk else ""
        now = self._digests.partition(":")[2]
        if not (stamp and now):
            return f"{self._source} may have changed since"
        return f"{self._source} has changed since" if stamp != now else ""

    def _refuse_existing(self, disk: PoolDisk | None, problem: str) -> NoReturn:
        since = f" since {dates.format_local(disk.made_at, dates.MINUTE)}" if disk else ""
        raise UserError(about(self.name, f"exists already{since}, and {problem}"), _advise_removal(self.name))

    def refuse_other_request(self, *, trusts_unknown: bool = False, other: str = "with other arguments") -> None:
        """Refuse a guest that is there already, unless the same request has made it from the source as it is now.

        With ``trusts_unknown`` it may be on disks that do not tell, as after a move.
        """
        disk = self._find_first_disk()
        if disk is None and trusts_unknown:
            return
        if self._has_other_arguments(disk):
            self._refuse_existing(disk, f"was made {other}")
        if problem := self._describe_source_change(disk):
            self._refuse_existing(disk, problem)

    def find_added(self, *, has_seed_as_options: bool = False) -> Addition | None:
        """Return the guest if the same command has added it already. Raises UserError if its name is taken.

        A changed source is only reported: the guest has data of its own by now. ``has_seed_as_options`` says that the
        options of ``set_source`` are the texts for cloud-init, which count as a source then.
        """
        kept = change.read_definitions(self.store.live.root).get(self.name)
        own = [self._uuid(disk) for disk in self.pools.disks.values() if disk.guest == self.name]
        is_known = kept is not None and definition.parse(kept.xml, self.name).uuid in own
        if not is_known or self.store.live.records.resource(self.name) is None:
            refuse_known_guest(self.host, self.store.live.document, self.name)
            return None
        disk = self._find_first_disk()
        if not self._has_other_arguments(disk):
            source_change = self._describe_source_change(disk) if disk else ""
        elif has_seed_as_options:
            source_change = "a file for cloud-init has changed since"
        else:
            self._refuse_existing(disk, "was made with other arguments")
        self.options.report(f"{self.name}: exists already, made by the same command")
        if source_change:
            self.options.report(f"{self.name}: {source_change}; the guest stays as it is")
        return self.wait_for_added()

    def wait_for_added(self) -> Addition:
        """Return a guest that an earlier run has added, once it runs if it should."""
        node, reason = self.store.wait_for_start(self.name) if self.operation.proceed(by_transaction=True) else ("", "")
        self.operation.end(bool(reason))
        return Addition(guest=self.name, result="unchanged", node=node, error=reason)

    def plan(self, requests: Sequence[DiskRequest]) -> None:
        """Choose the disks: new ones, or those of an earlier run."""
        self._requests = requests
        unfinished = self.pools.find_unfinished(self.name, self._work)
        is_filled = any((disk.state, disk.origin) == (MADE, self._filled) for disk in unfinished)
        disks = []
        needed = dict[str, int]()
        for new in requests:
            storage = self.pools.storage(new.pool)
            pool = storage.pool.name
            here = self.pools.access.here
            if here not in storage.nodes:
                remedy = advise_again(f"run the command there: ssh {storage.nodes[0]}", node=storage.nodes[0])
                raise UserError(
                    about(self.name, f"pool {pool} is on {', '.join(storage.nodes)}, not on {here}"), remedy
                )
            needed[pool] = needed.get(pool, 0) + new.needed
            origin = self._filled if is_filled else new.origin
            disk = self.pools.plan(
                self.name, new.target, new.size, work=self._work, pool=pool, origin=origin, needed=needed[pool]
            )
            disks.append(disk.replace(needed=new.needed))
        self.disks = tuple(disks)

    @property
    def is_filled(self) -> bool:
        """Whether an earlier run has done all but to add the guest."""
        return all((disk.state, disk.origin) == (MADE, self._filled) for disk in self.disks)

    def define(self, machine: str) -> str:
        """Return a definition with the guest's identity and disks; they are final after ``reserve``."""
        elements = {disk.target: self.pools.storage(disk.pool).make_element(disk) for disk in self.disks}
        machine = machine if self.keeps_identity else new_machine.with_identity(machine, self._uuid(self.disks[0]))
        return new_machine.with_storage(machine, elements)

    def check(self, machine: str, objections: Iterable[str] = ()) -> GuestChange:
        """Make the checks of an addition, with the nodes of the pools in the place of disks. Raises UserError."""
        xml = self._without_disks(self.define(machine))
        planned = self.plan_addition(xml)
        allowed = planned.guest.nodes or tuple(node.name for node in planned.after.nodes)
        nodes = allowed
        for pool in dict.fromkeys(disk.pool for disk in self.disks):
            own = self.pools.storage(pool).nodes
            nodes = tuple(node for node in nodes if node in own)
            if not nodes or planned.guest.prefers not in (None, *own):
                field = f"prefers: {planned.guest.prefers}" if nodes else f"nodes: {', '.join(allowed)}"
                raise UserError(
                    about(self.name, f"{field}: no access to pool {pool} there (expected {format_list(own, 'or')})")
                )
        if nodes != allowed:
            others = [field for field in self.fields if guest_fields.assigned_places([field]) != [("nodes",)]]
            planned = self.store.plan_addition(xml, (*others, f"nodes={','.join(nodes)}"), source=self.name)
        self.store.check(planned, objections=objections)
        self._admitted = (xml, self.fields, self.store.describe_load())
        for disk in self.pools.find_unfinished(self.name, self._work):
            for user in conflicts.find_users(self.host, self.store.live.text, disk.source):
                problem = f"{disk.source}, which an interrupted command has left, is a disk of {user} now"
                raise UserError(about(self.name, f"{problem} (choose another name)"))
        return planned

    def _without_disks(self, xml: str) -> str:
        return new_machine.with_storage(xml, dict.fromkeys(disk.target for disk in self.disks))

    def plan_addition(self, xml: str) -> GuestChange:
        """Return what adding the guest with this definition changes. Raises UserError."""
        return self.store.plan_addition(xml, self.fields, source=self.name)

    def report_disks(self) -> None:
        """Report the disks that are made, or would be."""
        for disk in self.disks:
            where = f" on {', '.join(disk.nodes)}" if disk.nodes else ""
            verb = "would be made: " if self.options.is_dry_run else ""
            self.options.report(
                f"{self.name}: {verb}disk {disk.target}, {format_bytes(disk.size)} in {disk.pool}{where}"
            )

    def reserve(self) -> None:
        """Clear away what earlier runs have left and is of no use, and reserve the disks."""
        planned = {disk.id for disk in self.disks}
        is_changed = False
        for disk in self.pools.find_unfinished(self.name, self._work):
            # A copy that was not made yet may have captured an earlier moment.
            if disk.id in planned and (self.is_filled or (disk.state == MAKING and not disk.origin)):
                continue
            is_changed = True
            self.operation.note_change()
            if disk.id in planned or disk.state == DELETING:
                self.options.report(f"{self.name}: {disk.name} was left incomplete, and is created again")
                self.pools.delete(disk)
            else:
                self.options.report(
                    f"{self.name}: {disk.name} is left from an earlier attempt, and is kept for seven days"
                )
                self.store.live.edit(functools.partial(self._give_up, disk))
        if is_changed and not self.is_filled:
            self.read_cluster()
            self.plan(self._requests)
        self.reserve_planned()

    def reserve_planned(self) -> None:
        """Record the disks in the cluster before they are made."""
        self.disks = tuple(self.pools.reserve(disk) for disk in self.disks)
        self.operation.note_change()
        # Without their records the disks would stay for ever.
        safety.confirm_majority(self.host)
        self.report_disks()

    def _give_up(self, disk: PoolDisk, root: Element) -> None:
        if disk.pool in self.pools.names:
            self.pools.storage(disk.pool).settle(root, disk)
        self.pools.give_up(root, disk)

    def make(self) -> None:
        """Make the disks, or bring them to this node, and hold them until ``add``."""
        self.disks = tuple(self.pools.make(disk, self.pools.access.here) for disk in self.disks)
        # A clone is within its origin's frame now, which ends sooner.
        held_disks.keep(self.host, (disk.name for disk in self.disks if disk.kind == "drbd"), self.operation)

    def mark_filled(self) -> None:
        """Note that the disks are ready: an installation by hand is not made twice because the addition fails."""
        self._write_origin(self._filled, self.disks)

    def _write_origin(self, origin: str, disks: Sequence[PoolDisk]) -> None:
        def edit(root: Element) -> None:
            for disk in disks:
                self.pools.edit(root, disk, origin=origin)

        self.store.live.edit(edit)

    def add(self, xml: str, *, is_stopped: bool = False, also: Sequence[Callable[[Element], None]] = ()) -> Addition:
        """Add the guest, give it its disks and make the edits ``also`` in one transaction, and wait until it runs."""
        held_disks.release(disk.name for disk in self.disks)
        self.read_cluster()

        def hand_over(root: Element) -> None:
            for disk, new in zip(self.disks, self._requests):
                self.pools.hand_over(root, disk)
                self.pools.edit(root, disk, origin=new.origin, order=self._digests)

        planned = self.plan_addition(xml).replace(also=(hand_over, *also))
        is_admitted = self._admitted == (self._without_disks(xml), self.fields, self.store.describe_load())
        return add_planned(self.operation, self.store, planned, is_stopped=is_stopped, is_admitted=is_admitted)
