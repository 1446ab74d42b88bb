"""The parts of a cluster that are known to be broken, and which of the status's points say no more than that.

Invariant: a point is explained only if each fault in it follows from a broken part. In doubt it keeps its line.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.policy.cluster import holds, stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, GUEST, ClusterSnapshot, FailedOperation
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.drbd.redundancy import Redundancy
from kvmha.policy.guests.guest_state import ENDED, HANGS, STUCK
from kvmha.policy.networks import cut_networks
from kvmha.policy.protection.data_points import find_failed_disks
from kvmha.policy.protection.node_points import list_awaited_nodes
from kvmha.policy.protection.records import ROOM, ProtectionStatus
from kvmha.policy.protection.shares import FAULTY_PATH
from kvmha.problem import REDUCED, WELL, Problem
from kvmha.record import Record


class DiskHome(Record):
    """Where a DRBD resource lies."""

    pool: str
    devices: Mapping[str, str]
    """By node, as cluster.yaml names them."""


class BrokenParts:
    """What one node knows to be broken; ``local`` is DRBD on that node, which is ``here``."""

    def __init__(
        self,
        status: ProtectionStatus,
        snapshot: ClusterSnapshot,
        local: Sequence[Redundancy],
        homes: Mapping[str, DiskHome],
        here: str,
    ) -> None:
        self._here = here
        self._status = status
        self._snapshot = snapshot
        self._split = {each.resource for each in local if each.is_split}
        self._disk_of = {replica.resource: replica.disk for replica in snapshot.replicas}
        absent = (node for node in snapshot.members if node.is_unclean or not node.is_online or node.is_standby)
        # A node without quorum cannot tell the others' fault from its own.
        self.hosts = {node.name for node in absent if snapshot.is_quorate and not node.is_pending}
        """Those that are lost, off, or drained."""
        self.unseen = list_awaited_nodes(snapshot)
        """The nodes that it lacks then."""
        self._away = self.hosts.union(self.unseen)
        failed = find_failed_disks(snapshot)
        self.disks = {
            node.name: failed[node.name] for node in snapshot.members if node.is_online and node.name in failed
        }
        """By node, the DRBD resources on its dead disks."""
        self._pools = {homes[disk].pool for disks in self.disks.values() for disk in disks if disk in homes}
        self.parted = {each.resource for each in local if each.is_waiting and self._is_up_on_all(each.resource)}
        """The DRBD resources whose sides all run, and do not reach each other."""
        self.guests = {each.resource: each for each in snapshot.failures if self._is_guests_own(each)}
        """By guest that has crashed or hangs, its monitor's last word."""
        self._cut = cut_networks.parse_node_reports({node.name: node.attributes for node in snapshot.members}).keys()
        self._devices = {name for point in status.points if point.part == "fence device" for name in point.subjects}
        self._shares = [point for point in status.points if point.part == "share"]
        self._on_shares = {name for share in self._shares for name in share.guests}

    def list_nodes(self, disk: str) -> set[str]:
        """Return the nodes that run a replica of a DRBD resource."""
        replicas = (each for each in self._snapshot.resources if self._disk_of.get(each.name) == disk)
        return {node for replica in replicas for node in replica.nodes}

    def _is_up_on_all(self, disk: str) -> bool:
        """A monitor on each side has found it reduced: a replica that has just been started is still connecting."""
        nodes = self.list_nodes(disk)
        reduced = {each.node for each in self._snapshot.failures if self._disk_of.get(each.resource) == disk}
        is_sound = disk not in self._split and not any(disk in disks for disks in self.disks.values())
        return is_sound and len(nodes) > 1 and nodes <= reduced and not self._away

    def _is_guests_own(self, failure: FailedOperation) -> bool:
        """A failed start or migration, and a pause, may have their cause outside the guest."""
        resource = self._snapshot.resource(failure.resource)
        if resource is None or resource.kind != GUEST or resource.is_blocked or failure.operation != "monitor":
            return False
        return HANGS in failure.reason or STUCK in failure.reason or ENDED in failure.reason

    def explains(self, point: Problem) -> bool:
        """Tell whether a point is a symptom."""
        if point.level == WELL:
            return False
        snapshot = self._snapshot
        is_reduced = point.level == REDUCED
        tests = {
            "nodes": lambda: all(node.is_usable or node.name in self._away for node in snapshot.nodes),
            "quorum": lambda: is_reduced and bool(self._list_lost()) and snapshot.is_device_alive is not False,
            "fencing": lambda: is_reduced and self._is_last_nodes(point.subjects) and not point.remedy,
            # With a remedy a node is too full already, or a person has banned a guest.
            ROOM: lambda: not point.remedy and self._cost_failover(point.guests),
            "recovery": lambda: self._cost_failover(point.guests),
            "disks": lambda: is_reduced and all(map(self._explains_disk, set(self._disk_of.values()))),
            "drbd here": lambda: is_reduced and bool(point.subjects) and self._is_disk_hit(point.subjects[0]),
            "pools": lambda: (
                not point.part and (not self._pools.isdisjoint(point.subjects) or self._names_share(point))
            ),
            "actions": lambda: is_reduced and self._explains_actions(),
            "constraints": lambda: all(map(self._explains_hold, snapshot.own_constraints)),
            "resources": lambda: all(map(self._explains_stop, stopped_resources.find_stopped(snapshot))),
            "libvirt": lambda: self._are_cut_off(point.subjects) or self._are_ill(point.guests),
            "guests": lambda: self._are_ill(point.guests),
            "firmware": lambda: self._list_lost().issuperset(point.subjects),
        }
        if self.unseen:
            # Pacemaker starts nothing then: no guest, no replica, and no fence device.
            tests["quorum"] = tests["disks"] = lambda: True
            tests["fencing"] = lambda: is_reduced and bool(point.subjects) and not point.remedy
        return self._has_any() and point.code in tests and tests[point.code]()

    def _has_any(self) -> bool:
        return any((self._away, self.disks, self.parted, self.guests, self._cut, self._devices, self._shares))

    def _names_share(self, point: Problem) -> bool:
        return any(share.subject and f" {share.subject}/" in point.said for share in self._shares)

    def _list_lost(self) -> set[str]:
        return {node.name for node in self._snapshot.members if node.name in self._away and not node.is_online}

    def _is_last_nodes(self, devices: Sequence[str]) -> bool:
        """Tell whether these fence devices are those of the only node that is left, on which they may not run."""
        left = [node for node in self._snapshot.members if node.name not in self._away]
        return bool(devices) and len(left) == 1 and {*devices} <= {device.name for device in left[0].fencing}

    def _are_cut_off(self, nodes: Sequence[str]) -> bool:
        """Tell whether a dead uplink may lie between this node and each of these others."""
        return bool(nodes) and self._here not in nodes and (self._here in self._cut or self._cut >= {*nodes})

    def _are_ill(self, guests: Sequence[str]) -> bool:
        return bool(guests) and self.guests.keys() >= {*guests} and not self._status.double_runs

    def _cost_failover(self, names: Sequence[str]) -> bool:
        guests = (guest for guest in self._snapshot.guests if guest.name in names)
        ill = self._on_shares.union(self.guests)
        is_hit = (guest.name in ill or any(map(self._is_disk_hit, guest.disks)) for guest in guests)
        return bool(names) and (bool(self._away) or all(is_hit))

    def _is_disk_hit(self, disk: str) -> bool:
        """Tell whether a DRBD resource lacks a copy for a known cause."""
        is_away = any(replica.disk == disk and replica.node in self._away for replica in self._snapshot.replicas)
        is_dead = any(disk in disks for disks in self.disks.values())
        return disk not in self._split and (is_away or is_dead or disk in self.parted)

    def _explains_disk(self, disk: str) -> bool:
        return self._is_disk_hit(disk) or len(self.list_nodes(disk) & {*self._snapshot.up_to_date_nodes(disk)}) > 1

    def _explains_actions(self) -> bool:
        resources = self._snapshot.resources
        failures = (failure for failure in self._snapshot.failures if not failure.is_pause)
        return not any(each.is_blocked for each in resources) and all(map(self._explains_failure, failures))

    def _explains_failure(self, failure: FailedOperation) -> bool:
        name = failure.resource
        if name in self._disk_of:
            is_on_dead_disk = self._disk_of[name] in self.disks.get(failure.node, ())
            return is_on_dead_disk or (failure.rc in DEGRADED and self._is_disk_hit(self._disk_of[name]))
        is_of_part = name in self._devices or self._is_of_share(failure)
        return is_of_part or self._is_guests_own(failure) or self._is_cut_address(name, failure.node)

    def _is_of_share(self, failure: FailedOperation) -> bool:
        """Tell whether a start has lacked a share, or a monitor has found that one fails."""
        nodes = {share.node for share in self._shares if failure.resource in share.guests}
        if failure.operation == "start":
            return failure.node in nodes
        return "" in nodes and bool(FAULTY_PATH.search(failure.reason))

    def _is_cut_address(self, name: str, node: str) -> bool:
        resource = self._snapshot.resource(name)
        return resource is not None and resource.kind == ADDRESS and node in self._cut

    def _explains_hold(self, hold: holds.Hold) -> bool:
        resource = self._snapshot.resource(hold.resource)
        is_hit = hold.node in self._away or (resource is not None and any(map(self._is_disk_hit, resource.disks)))
        return hold.is_over(self._snapshot.at) or (hold.kind == holds.EXCLUSION and is_hit)

    def _explains_stop(self, stopped: stopped_resources.StoppedResource) -> bool:
        if self.unseen and stopped.code == stopped_resources.DOWN:
            return True
        resource = self._snapshot.resource(stopped.name)
        disk = self._disk_of.get(stopped.name, "")
        if dead := {node for node, disks in self.disks.items() if disk in disks}:
            # After a reboot, a replica does not start on its dead disk.
            holders = {replica.node for replica in self._snapshot.replicas if replica.disk == disk}
            return holders - self.list_nodes(disk) <= dead | self._away and bool(self.list_nodes(disk))
        if resource is not None and resource.nodes:
            return self._away.issuperset(resource.nodes)
        failures = [each for each in self._snapshot.failures if each.resource == stopped.name]
        return bool(failures) and all(self._is_cut_address(each.resource, each.node) for each in failures)
