"""Give a node all that it needs of the pools: a new host, one that has lost its disks, or one that was absent."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.pools import disk_users, drbd_resources, new_replica, replica_bans
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.pool_resources import data_volume
from kvmha.cluster.description.resource_ids import drbd_clone_id
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.cluster_snapshot import parse_score
from kvmha.policy.cluster.holds import MISSING, POOL_FULL, TOO_SMALL
from kvmha.policy.disks import pool_users, repair_plan
from kvmha.policy.disks.pools import DELETING, MADE, READY, PoolDisk
from kvmha.policy.disks.repair_plan import MAKE, NO_ROOM, WAIT, LackingReplica, RepairVerdict
from kvmha.policy.drbd.replica import DISKLESS
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about, advise, join, with_remedy
from kvmha.tools.block.lvm import Volume
from kvmha.tools.pacemaker import crm_resource
from kvmha.tools.pacemaker.cib import Element

MOST_PERCENT = 95
"""How full a repair may leave a thin pool."""


class Repair(Record):
    """What a repair has done, or would do."""

    disks: tuple[str, ...]
    """Those whose replica is made or extended."""
    waiting: tuple[str, ...]
    """Those whose replica kvmha cluster watch makes later."""
    problems: tuple[str, ...]


def repair_node(
    pools: ClusterPools, node: str, *, only: Collection[str] = (), is_dry_run: bool = False, is_background: bool = False
) -> Repair:
    """Make the replicas that a node lacks and has room for. Raises UserError, CommandError.

    DRBD copies their data once the cluster runs there. The data of a replica that the node has are never touched. In
    the background only banned replicas are made: of any other, a person has to say that it is lost. There, a pool or a
    disk that fails holds up no other. ``only`` names the pools, if not all are meant.
    """
    nodes = [each.name for each in pools.described.nodes] if pools.described else []
    if pools.names and node not in nodes:
        raise no_such("node", node, nodes)
    with operate(
        pools.host, "pool repair", details=node, is_dry_run=is_dry_run, is_background=is_background
    ) as operation:
        errors: list[str] | None = [] if is_background else None
        try:
            storages = [pools.storage(name) for name in only or pools.names]
            repairs = []
            for each in (each for each in storages if isinstance(each, DrbdStorage)):
                with _noting(errors):
                    repairs.append(_PoolRepair(pools, each, node, is_background=is_background))
            leftovers = [disk for disk in _list_leftovers(pools, node) if not only or disk.pool in only]
            is_idle = is_background and not (leftovers or any(each.list_names(MAKE) for each in repairs))
            if not is_idle and operation.proceed():
                for disk in leftovers:
                    with _noting(errors), pools.hold(disk.guest):
                        pools.delete(disk)
                        pools.report(f"{disk.name}: deleted on {node} too")
                if not is_background:
                    for storage in storages:
                        storage.prepare_node(node)
                for repair in repairs:
                    repair.run(errors)
            if errors:
                raise UserError(join("; ", errors))
        finally:
            if is_background and not operation.has_changed:
                operation.drop_task()
        made = tuple(name for each in repairs for name in each.list_names(MAKE))
        waiting = tuple(name for each in repairs for name in each.list_names(WAIT))
        if is_dry_run:
            for name in made:
                pools.report(f"{name}: would get a replica on {node}")
        sourceless = {name for each in repairs for name in each.sourceless}
        if not is_background:
            for name in (name for name in waiting if name not in sourceless):
                pools.report(f"{name}: gets its replica on {node} automatically, after other disks have been copied")
        problems = tuple(problem for each in repairs for problem in each.list_problems())
        operation.end(int(bool(problems) and not is_background))
    return Repair(disks=made, waiting=waiting, problems=problems)


@contextlib.contextmanager
def _noting(errors: list[str] | None) -> Iterator[None]:
    """Add an error to a list, and go on; without a list, raise it."""
    try:
        yield
    except (CommandError, UserError) as error:
        if errors is None:
            raise
        errors.append(str(error))


def _list_leftovers(pools: ClusterPools, node: str) -> list[PoolDisk]:
    """Return the disks that were deleted without a node, if nothing there names them either."""
    own = [disk for disk in pools.disks.values() if disk.is_left_over and disk.nodes == (node,)]
    seen = pools.live.status.node(node)
    if not own or seen is None or not seen.is_online:
        return []
    found = disk_users.query_users(pools, LiveCluster(pools.host).document)
    return [disk for disk in own if pool_users.judge_disk(disk, found) == pool_users.DELETE]


class _PoolRepair:
    """The repair of one node's part of a pool. It is planned when it is made, which raises UserError."""

    def __init__(self, pools: ClusterPools, storage: DrbdStorage, node: str, *, is_background: bool) -> None:
        self._pools = pools
        self._storage = storage
        self._node = node
        self._part = storage.parts[node]
        self._is_background = is_background
        own = (each for each in pools.disks.values() if each.pool == storage.pool.name and each.state in (MADE, READY))
        self._disks = {disk.name: disk for disk in own if node in (*disk.nodes, *disk.diskless)}
        self._bans = {name: self._read_ban(disk) for name, disk in self._disks.items()}
        self._verdicts: dict[str, str] = {}
        self._lacking: dict[str, LackingReplica] = {}
        self.sourceless: list[str] = []
        """The disks that wait for a node with their data."""
        if any(self._bans.values()) if is_background else self._disks:
            try:
                if lack := storage.on_each([node], storage.find_lack)[0]:
                    raise UserError(f"pool {storage.pool.name}: " + lack)
                self._plan()
            except CommandError as error:
                remedy = advise(
                    f"kvmha pool repair {node} --device DEVICE",
                    condition=f"if the disk of {node} is dead, run",
                    blanks=["DEVICE"],
                )
                raise UserError(f"pool {storage.pool.name}: {error}", remedy) from None

    def list_names(self, verdict: RepairVerdict) -> list[str]:
        """Return the disks with a verdict, in the order of the plan."""
        return [name for name, its in self._verdicts.items() if its == verdict]

    def list_problems(self) -> Iterator[str]:
        """Yield which replicas have no source, or do not fit."""
        if self.sourceless:
            problem = f"no other node that is online has current data of {', '.join(self.sourceless)}"
            remedy = f"bring a node with the data online; {self._node} then catches up by itself"
            yield with_remedy(f"pool {self._storage.pool.name}: {problem}", remedy)
        if names := self.list_names(NO_ROOM):
            size = format_bytes(sum(self._lacking[name].used for name in names))
            node = self._node
            remedy = advise(
                f"kvmha pool repair {node}",
                condition=f"run lvextend --size +SIZE {self._storage.thin_pool} there, then",
            )
            yield (
                with_remedy(
                    f"pool {self._storage.pool.name}: {node} has no free space for {', '.join(names)}: up to {size} "
                    "needed",
                    remedy,
                )
            )

    # -------------------------------------------------------------------- plan

    def _read_ban(self, disk: PoolDisk) -> str:
        return replica_bans.read(self._pools.live.records, disk).get(self._node, "")

    def _needs_data(self, disk: PoolDisk) -> bool:
        return self._node in disk.nodes and (self._bans[disk.name] == MISSING or not self._part.has_metadata(disk))

    def _plan(self) -> None:
        part = self._part
        online = {each.name for each in self._storage.status.nodes if each.is_online}
        self._replicas = part.query_replicas()
        others = sorted({node for disk in self._disks.values() for node in disk.nodes} & online - {self._node})
        self._sources = {
            name: self._storage.parts[other].volumes[data_volume(self._disks[name])]
            for other in others
            for name, replica in self._storage.parts[other].query_replicas().items()
            if name in self._disks and replica.is_up_to_date
        }
        usable = (name for name, ban in self._bans.items() if not ban and name in self._replicas)
        self._current = {name for name in usable if self._replicas[name].is_up_to_date}
        priorities = self._read_priorities()
        copying = 0
        for name, disk in self._disks.items():
            source = self._sources.get(name)
            ban = self._bans[name]
            if ban == POOL_FULL and source is not None and not self._needs_data(disk):
                missed = max(source.used - part.volumes[data_volume(disk)].used, 1)
                self._lacking[name] = LackingReplica(name=name, used=missed, priority=priorities.get(name, 0.0))
            elif not self._needs_data(disk):
                if ban or (name not in part.survey.resources and not self._is_background):
                    self._verdicts[name] = MAKE
                if source is not None and name not in self._current and self._node in disk.nodes:
                    own = part.volumes[data_volume(disk)]
                    # What it shares with its base may all be overwritten.
                    copying += max(source.used - (0 if own.origin else own.used), 0)
            elif source is None and not ban and not self._is_background:
                raise UserError(about(name, "no other node has current data"), "see " + advise("kvmha drbd status"))
            elif source is None and ban:
                self._verdicts[name] = WAIT
                self.sourceless.append(name)
            elif source is not None and (ban or not self._is_background):
                self._lacking[name] = self._describe(disk, source).replace(priority=priorities.get(name, float("-inf")))
        if self._lacking:
            self._storage.check_layouts([self._node, *others])
            thin_pool = part.volumes[self._storage.thin_pool]
            room = thin_pool.size * MOST_PERCENT / 100 - thin_pool.used - copying
            lacking = list(self._lacking.values())
            self._verdicts |= repair_plan.plan_repair(lacking, room=room, current=self._current, is_copying=copying > 0)
        if self._is_background:
            # Nothing tells the timer when there is room, so it keeps looking.
            self._verdicts |= {name: WAIT for name in self.list_names(NO_ROOM) if self._bans[name] == POOL_FULL}

    def _describe(self, disk: PoolDisk, source: Volume) -> LackingReplica:
        base = repair_plan.find_base(disk, [self._disks[name] for name in self._sources])
        # Nothing would continue with one that is up without its disk, as it cannot be banned.
        if base is None or (disk.name in self._replicas and base.name not in self._current):
            return LackingReplica(name=disk.name, used=source.used)
        return LackingReplica(name=disk.name, used=max(source.used, self._sources[base.name].used), base=base.name)

    def _read_priorities(self) -> dict[str, float]:
        """Return the priority of the guest of each disk that has one."""
        live = self._pools.live.records
        priorities = {}
        for name, disks in primary_role.list_ties(live).items():
            guest = live.resource(name)
            priority = parse_score(live.effective(guest).meta.get("priority", "0")) if guest is not None else 0
            priorities.update(dict.fromkeys(disks, float(priority or 0)))
        return priorities

    # --------------------------------------------------------------------- steps

    def run(self, errors: list[str] | None) -> None:
        """Ban the replicas that have to wait, and make the others."""
        pools = self._pools
        # A guest may run on a replica that is up without its disk.
        unmade = (name for name in self._lacking if self._verdicts[name] != MAKE and name not in self._replicas)
        # A ban that has ended since the plan must not come back: another repair has made that replica.
        later = [name for name in unmade if self._bans[name] not in (MISSING, POOL_FULL)]

        def ban(root: Element) -> None:
            for name in later:
                replica_bans.write(root, self._disks[name], self._node, MISSING)

        if later:
            pools.live.edit(ban)
        for name in self.list_names(MAKE):
            disk = self._disks[name]
            self._verdicts[name] = WAIT
            with (
                _noting(errors),
                contextlib.suppress(*((HeldError,) if self._is_background else ())),
                pools.hold(disk.guest),
            ):
                # Another repair may have made it since the plan, and a command may have grown or deleted it.
                now = pools.disks.get(name)
                if now and now.id == disk.id and now.state != DELETING and self._read_ban(now) == self._bans[name]:
                    self._make_replica(now)
                    self._verdicts[name] = MAKE
        if not self._is_background:
            self._start_replicas()

    def _make_replica(self, disk: PoolDisk) -> None:
        pools = self._pools
        ban = self._bans[disk.name]
        source = self._sources.get(disk.name)
        steps = {} if self._needs_data(disk) else {TOO_SMALL: "extending its", POOL_FULL: "starting its"}
        pools.report(f"{disk.name}: {steps.get(ban, 'making a')} replica on {self._node}")
        size = max(disk.size, disk.work_size, source.size if source else 0)
        rendered = self._storage.render_resource(disk)
        self._storage.on_each([self._node], lambda _part: self._make_volumes(disk, size, rendered))
        if ban:
            pools.live.edit(lambda root: replica_bans.remove(root, disk, self._node))

    def _make_volumes(self, disk: PoolDisk, size: int, rendered: str) -> None:
        part = self._part
        ban = self._bans[disk.name]
        if ban == MISSING:
            # An interrupted command may have left one that calls itself UpToDate.
            part.remove(disk, has_volumes=True)
        part.write_resource(disk, rendered)
        part.query_volumes()
        if not self._needs_data(disk):
            if ban:
                part.make_volumes(disk, size)
            return
        replica = part.query_replica(disk)
        if replica is not None and replica.volumes[0].disk != DISKLESS:
            # An interrupted repair has written them, and the cluster has attached them since.
            part.mark_metadata(disk)
        else:
            base = self._lacking[disk.name].base if disk.name in self._lacking else ""
            part.make_volumes(disk, size, base=self._disks[base] if base in self._current else None)
            part.create_metadata(disk)
            others = [self._storage.parts[node] for node in disk.nodes if node != self._node]
            if len(others) == 1:
                # Without this, DRBD compares the whole disk.
                new_replica.limit_first_resync(self._storage.access, disk, part, *others)

    def _start_replicas(self) -> None:
        """Have a node that is online use its replicas, also those that an interrupted repair has made."""
        pools = self._pools
        node = self._node
        part = self._part
        status = self._storage.status.node(node)
        if status is None or not status.is_online:
            return
        unmade = (*self.list_names(WAIT), *self.list_names(NO_ROOM))
        for disk in self._disks.values():
            replica = part.query_replica(disk)
            if replica is None:
                # Its probe may have answered "not installed", which no cleanup forgets.
                if clone := pools.live.records.resource(drbd_clone_id(disk.name)):
                    crm_resource.refresh(pools.host, clone.id, node=node, timeout=drbd_resources.TIMEOUT_S)
            elif node in disk.nodes and replica.volumes[0].disk == DISKLESS and disk.name not in unmade:
                part.bring_up(disk)
