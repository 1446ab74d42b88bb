"""Put a new device in the place of a node's dead one, and fill its replicas, while all guests run.

Invariant: a volume group is removed only if none of its pools works, it holds nothing but kvmha's, and another node has
the current data of each disk. Nothing is noted: the same command finds out from the node how far an earlier one came.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.pools import drbd_resources
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.actions.pools.live_pools import open_pools
from kvmha.actions.pools.repair import Repair, repair_node
from kvmha.errors import UserError, no_such
from kvmha.features.apply import dead_groups, new_thin_pools
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.new_thin_pools import NewPool, PoolFinding
from kvmha.features.apply.root_shell import RootShell
from kvmha.policy.disks.pool_state import name_first
from kvmha.policy.disks.pools import MADE, READY
from kvmha.policy.drbd.replica import DISKLESS
from kvmha.remedy import about, advise
from kvmha.store import decision_journal
from kvmha.tools.block import lvm, thin_pools
from kvmha.tools.drbd import commands


def replace_disk(pools: ClusterPools, node: str, device: str, *, pool: str = "", is_dry_run: bool = False) -> Repair:
    """Make a node's dead volume group anew on a device, with its replicas. Raises UserError, CommandError.

    ``pool`` names one of its pools, where several groups are dead.
    """
    if not os.path.isabs(device):
        raise UserError(f"--device: not an absolute path: {device!r} (expected one below /dev/disk)")
    with operate(pools.host, "pool repair", details=f"{node} {device}", is_dry_run=is_dry_run) as operation:
        operation.hold_lock(f"device-{node}", [node], about(node, "another command replaces its disk"))
        try:
            group = _choose_group(pools, node, device, pool)
            new = group.plan()

            def announce(step: str) -> bool:
                pools.report(f"would {step}" if is_dry_run else step)
                return operation.proceed()

            if group.is_dead and announce(f"remove what is left of the volume group {group.name} on {node}"):
                group.remove()
            for each in new:
                if announce(new_thin_pools.describe(each)):
                    for warning in new_thin_pools.make_pool(group.shell, each):
                        pools.report(warning)
        except ApplyError as error:
            raise UserError(str(error)) from None
        group.report_rest()
        if is_dry_run and new:
            for disk in group.disks:
                pools.report(f"{disk.name}: would get a replica on {node}")
            return Repair(disks=tuple(disk.name for disk in group.disks), waiting=(), problems=())
        names = [storage.pool.name for storage in group.storages]
        done = repair_node(open_pools(pools.host, pools.report), node, only=names, is_dry_run=is_dry_run)
        operation.end(int(bool(done.problems)))
        return done


def _choose_group(pools: ClusterPools, node: str, device: str, pool: str) -> _Group:
    """Return the volume group that is dead, or that an interrupted command has begun on the device."""
    storages = [each for each in map(pools.storage, pools.names) if isinstance(each, DrbdStorage)]
    by_group: dict[str, list[DrbdStorage]] = {}
    for storage in (each for each in storages if node in each.nodes):
        by_group.setdefault(storage.thin_pool.partition("/")[0], []).append(storage)
    by_pool = {storage.pool.name: own for own in by_group.values() for storage in own}
    if not by_pool:
        raise UserError(about(node, "has replicas in no pool of DRBD (leave out --device)"))
    if pool and pool not in by_pool:
        raise no_such("pool", pool, by_pool)
    groups = [_Group(pools, own, node, device) for own in ([by_pool[pool]] if pool else by_group.values())]
    chosen = [group for group in groups if group.survey.has_device] or [group for group in groups if group.is_dead]
    if not chosen:
        problem = f"its volume group {' and '.join(group.name for group in groups)} still works"
        remedy = advise(f"kvmha pool repair {node}", "attaches its replicas again")
        raise UserError(about(node, problem), remedy, "to replace a disk that still answers, take it out first")
    if len(chosen) > 1:
        names = [group.storages[0].pool.name for group in chosen]
        remedy = advise(("kvmha", "pool", "repair", node, "--device", device, "--pool", names[0]))
        raise UserError(about(node, f"the pools {' and '.join(names)} each need a device"), remedy)
    return chosen[0]


class _Group:
    """A node's volume group with pools of the cluster. Methods raise UserError, ApplyError, CommandError."""

    def __init__(self, pools: ClusterPools, storages: Sequence[DrbdStorage], node: str, device: str) -> None:
        self.storages = storages
        self.shell = RootShell(pools.host, storages[0].described)
        self._report = pools.report
        self._status = pools.live.status
        self._node = node
        self._device = device
        self._parts = storages[0].parts
        self._part = self._parts[node]
        self._thin_pools = list(dict.fromkeys(storage.thin_pool for storage in storages))
        self.name = self._thin_pools[0].partition("/")[0]
        own = (disk for disk in pools.disks.values() if disk.place in self._thin_pools and node in disk.nodes)
        self._all_disks = list(own)
        self.disks = [disk for disk in self._all_disks if disk.state in (MADE, READY)]
        online = {each.name for each in pools.live.status.nodes if each.is_online}
        self._others = sorted({other for storage in storages for other in storage.nodes} & online - {node})
        self.survey = dead_groups.survey_group(self.shell, node, self._thin_pools, device)
        self._is_listed = self.name in thin_pools.query_groups(self._part.host)
        self.is_dead = bool(self.survey.failed) or not (self._is_listed or self.survey.working)

    def plan(self) -> list[NewPool]:
        """Return the thin pools that are to be made."""
        if self.is_dead:
            self._refuse_what_works()
            self._refuse_only_data()
            found = new_thin_pools.inspect_device(self.shell, self._node, self._thin_pools[0], self._device)
        else:
            pool = self.storages[0].pool.replace(device=self._device, devices={})
            found = new_thin_pools.inspect_pool(self.shell, pool, self._node)
        if found.problem:
            raise UserError(about(self._node, found.problem))
        lacking = [name for name in self._thin_pools if name not in self.survey.working]
        if not lacking:
            return []
        self._refuse_other_sectors(found)
        size = found.new.size if found.new else thin_pools.query_groups(self._part.host)[self.name].free
        first = found.new or NewPool(node=self._node, thin_pool="", path=self._device, device="", size=size)
        shares = self._choose_shares()
        return [
            first.replace(thin_pool=name, share=shares[name], is_first=name == self._thin_pools[0]) for name in lacking
        ]

    def _refuse_what_works(self) -> None:
        """Refuse a group of which more than the dead pools would be lost."""
        volumes = self._part.query_volumes().values() if self._is_listed else ()
        foreign = (each.name for each in volumes if not any(tag.startswith("kvmha-") for tag in each.tags))
        others = [*self.survey.working, *(name for name in foreign if name not in self._thin_pools)]
        if others:
            problem = f"the volume group {self.name} also holds {name_first(others)}, which would be lost"
            remedy = advise(
                f"kvmha pool repair {self._node}", condition="make the dead thin pool again with LVM, then run"
            )
            raise UserError(about(self._node, problem), remedy)

    def _refuse_only_data(self) -> None:
        """Refuse unless another node has the current data of each disk: an expert may still read the old device."""
        own = self._part.query_replicas()
        current = {
            name
            for other in self._others
            for name, replica in self._parts[other].query_replicas().items()
            if replica.is_up_to_date and drbd_resources.is_usable(self._status, name, other)
        }
        current -= {name for name, each in own.items() if each.is_promoted and not any(p.agrees for p in each.peers)}
        if names := [disk.name for disk in self.disks if disk.name not in current]:
            problem = f"no other node has current data of {name_first(names)}, so its old disk may have the only copy"
            raise UserError(about(self._node, problem), "see " + advise("kvmha drbd status"))

    def _refuse_other_sectors(self, found: PoolFinding) -> None:
        findings = {self._node: found}
        for other in self._others:
            layouts = thin_pools.query_layouts(self._parts[other].host)
            findings[other] = PoolFinding(layout=layouts.get(self._thin_pools[0]))
        if error := new_thin_pools.find_sector_error(findings):
            raise UserError(about(self._device, error))

    def _choose_shares(self) -> dict[str, float]:
        """Return the share of the device for each thin pool: as on another node, or else the same for all."""
        sizes = dict.fromkeys(self._thin_pools, 1)
        for other in self._others if len(sizes) > 1 else ():
            host = self._parts[other].host
            volumes = lvm.query_volumes(host, self.name) if self.name in thin_pools.query_groups(host) else {}
            if sizes.keys() <= volumes.keys():
                sizes = {name: volumes[name].size for name in sizes}
        return {name: size / sum(sizes.values()) for name, size in sizes.items()}

    def remove(self) -> None:
        """Remove what is left of the group. DRBD keeps a dead disk for as long as nothing reads or writes it."""
        replicas = self._part.query_replicas()
        for disk in self._all_disks:
            if disk.name in replicas and replicas[disk.name].volumes[0].disk != DISKLESS:
                self._part.run(*commands.detach_argv(disk.name))
        dead_groups.remove_group(self.shell, self._node, self._thin_pools)
        decision_journal.log_warning(f"{self._node}: removed the dead volume group {self.name}, for {self._device}")

    def report_rest(self) -> None:
        """Say what the new device does not get, and what is left to do."""
        if self.is_dead:
            self._report(f"{self._node}: gets no earlier snapshots; those of the other nodes stay")
        for pool in (storage.pool for storage in self.storages):
            if (old := pool.find_device(self._node)) not in ("", self._device):
                self._report(f"pool {pool.name}: in cluster.yaml, replace {old} with {self._device} for {self._node}")
