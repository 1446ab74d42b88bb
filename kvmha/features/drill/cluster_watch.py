"""Observe the cluster while a drill runs: what the nodes see of themselves, the cluster's status, and the invariants.

Invariants that hold at every moment: no guest executes on two nodes, no MAC address and no floating IP is in two
places, and no replicated disk may be written on two nodes but while a guest moves between them. What must hold at the
end is checked by ``find_final_breaches``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.nodes.observer_streams import ObserverStreams
from kvmha.policy.cluster.cluster_snapshot import REDUCED
from kvmha.policy.drills.duplicates import Duplicate, DuplicateFinder
from kvmha.policy.values.formats import format_list
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import node_status
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus

STATUS_INTERVAL_S = 1.0
STATUS_TIMEOUT_S = 15.0

TWICE = "twice"
LEFT_FAILED = "failed"
LEFT_UNMANAGED = "unmanaged"
AWAY = "away"
DISTURBED = "disturbed"
ACKNOWLEDGED = "acknowledged"


class ClusterNames(Record):
    """The guests and addresses of the cluster, as they are recognized on a node."""

    guests: Mapping[str, str]
    """By UUID, the cluster's name."""
    names: Mapping[str, str]
    """By libvirt's name, the cluster's: for a guest whose definition could not be read."""
    addresses: Mapping[str, str]
    """By address, the cluster's name."""

    def guest_name(self, uuid: str, name: str) -> str:
        """Return what the cluster calls a guest; nothing for one that is none of its own."""
        return self.guests.get(uuid) or self.names.get(name, "")


class SecondDomains:
    """Finds a domain with another UUID that has the name or a disk of a guest of the cluster."""

    def __init__(self) -> None:
        self._overlaps = DuplicateFinder()
        self._holders: dict[str, set[str]] = {}
        self._uuids: dict[str, str] = {}
        self._guest_uuids: set[str] = set()

    def take(self, node: str, guests: Mapping[str, Any], at: float, since: float) -> list[Duplicate]:
        """Take the domains of a node by UUID; return what two of them have."""
        executing = {f"{node} ({guest.get('name')})": uuid for uuid, guest in guests.items() if guest.get("executes")}
        for holder in self._holders.get(node, set()) - executing.keys():
            self._overlaps.gone(holder)
        self._holders[node] = set(executing)
        self._uuids.update(executing)
        self._guest_uuids.update(uuid for uuid, guest in guests.items() if guest.get("in_cluster"))
        duplicates: list[Duplicate] = []
        for holder, uuid in executing.items():
            held = {f"guest {guests[uuid].get('name')}", *(f"disk {disk}" for disk in guests[uuid].get("disks", ()))}
            duplicates += filter(self._is_second_domain, self._overlaps.take(holder, frozenset(held), at, since))
        return list({duplicate.holders: duplicate for duplicate in duplicates}.values())

    def forget_node(self, node: str) -> None:
        """Forget what a dead node had."""
        for holder in self._holders.pop(node, ()):
            self._overlaps.gone(holder)

    def _is_second_domain(self, duplicate: Duplicate) -> bool:
        uuids = {self._uuids[holder] for holder in duplicate.holders}
        return len(uuids) > 1 and not uuids.isdisjoint(self._guest_uuids)


class NodeWatch:
    """Collects what the nodes see of themselves, and finds what is in two places."""

    def __init__(self, streams: ObserverStreams, names: ClusterNames) -> None:
        self._streams = streams
        self._names = names
        self._overlaps = DuplicateFinder()
        self._kernel_overlaps = DuplicateFinder()
        self._card_overlaps = DuplicateFinder()
        self._card_holders: dict[str, set[str]] = {}
        self._second_copies = SecondDomains()
        self._last_seen: dict[str, float] = {}
        self._pids: dict[tuple[str, str], int] = {}
        self._primaries: dict[str, frozenset[str]] = {}
        self._outdated_disks: dict[str, frozenset[str]] = {}
        self.processes: dict[tuple[str, str], float] = {}
        """When a guest was first seen to execute in a new process on a node, by name and node."""
        self.running: dict[tuple[str, str], float] = {}
        """When libvirt first said of that process that the guest runs."""
        self.agents: dict[tuple[str, str], float] = {}
        """When the guest agent in that process was first there."""
        self.migrated: set[tuple[str, str]] = set()
        """Where that process got its memory by a migration. Pacemaker's history has a stop and a start instead, if the
        cluster has changed meanwhile."""
        self.promoted: dict[tuple[str, str], float] = {}
        """When a replicated disk was first seen to be writable on a node, by DRBD's name of it and node."""
        self.observations = 0
        self.longest_pause = 0.0

    def tick(self, seconds: float) -> tuple[Problem, ...]:
        """Observe for some seconds; return what was in two places."""
        return tuple(
            breach
            for node, observation in self._streams.read(seconds)
            for breach in self._process_observation(node, observation)
        )

    def forget_node(self, node: str) -> None:
        """Forget what a dead node had, so that it may start elsewhere."""
        self._overlaps.gone(node)
        self._kernel_overlaps.gone(node)
        self._second_copies.forget_node(node)
        for holder in self._card_holders.pop(node, ()):
            self._card_overlaps.gone(holder)
        self._last_seen.pop(node, None)
        self._primaries.pop(node, None)
        self._outdated_disks.pop(node, None)

    def last_seen(self, node: str) -> float:
        """Return when a node looked at itself last, on this node's clock; 0 for one that has not."""
        return self._last_seen.get(node, 0.0)

    def guest_pid(self, guest: str, node: str) -> int | None:
        """Return the process of a guest on a node, as last seen."""
        return self._pids.get((guest, node))

    def outdated_disks(self) -> frozenset[str]:
        """Return the replicated disks of which not all copies are current, as any node saw it last."""
        return frozenset(disk for disks in self._outdated_disks.values() for disk in disks)

    def _process_observation(self, node: str, observation: Mapping[str, Any]) -> list[Problem]:
        ahead = self._streams.offsets.get(node, 0.0)
        at = float(observation["at"]) - ahead
        since = float(observation.get("since", observation["at"])) - ahead
        if node in self._last_seen:
            self.longest_pause = max(self.longest_pause, at - self._last_seen[node])
        self._last_seen[node] = at
        self.observations += 1
        held = set()
        cards: dict[str, frozenset[str]] = {}
        for uuid, guest in observation.get("guests", {}).items():
            name = self._names.guest_name(uuid, str(guest.get("name", "")))
            if not guest.get("executes"):
                continue
            label = name or guest.get("name", "")
            held.add(f"guest {label} ({uuid})")
            cards[f"{label} on {node}"] = frozenset(f"MAC address {mac}" for mac in guest.get("macs", ()))
            if name:
                self._track_guest(name, node, guest, at)
        overlaps = list(self._overlaps.take(node, frozenset(held), at, since))
        overlaps += self._process_cards(node, cards, at, since)
        overlaps += self._second_copies.take(node, observation.get("guests", {}), at, since)
        if "asked" in observation:
            overlaps += self._process_kernel_state(node, observation["asked"], ahead)
        return [
            Problem(
                code=TWICE,
                subject=twice.thing,
                at=twice.at,
                said=f"{twice.thing} was on {format_list(twice.holders)} at the same time",
            )
            for twice in overlaps
        ]

    def _process_cards(
        self, node: str, cards: Mapping[str, frozenset[str]], at: float, since: float
    ) -> list[Duplicate]:
        """Take the network cards of the guests that execute on a node."""
        for holder in self._card_holders.get(node, set()) - set(cards):
            self._card_overlaps.gone(holder)
        self._card_holders[node] = set(cards)
        return [twice for holder, macs in cards.items() for twice in self._card_overlaps.take(holder, macs, at, since)]

    def _process_kernel_state(self, node: str, kernel_state: Mapping[str, Any], ahead: float) -> tuple[Duplicate, ...]:
        """Take what a node found by asking its kernel, which it does less often: its addresses, and DRBD."""
        at = float(kernel_state["at"]) - ahead
        since = float(kernel_state["since"]) - ahead
        held = {
            f"address {address}" for address in kernel_state.get("addresses", ()) if address in self._names.addresses
        }
        # Missing if drbdsetup did not answer in time: that is neither a demotion nor the end of a resync.
        if "primaries" in kernel_state:
            self._outdated_disks[node] = frozenset(kernel_state.get("behind", ()))
            held |= self._writable_disks(node, kernel_state["primaries"], at)
        return self._kernel_overlaps.take(node, frozenset(held), at, since)

    def _track_guest(self, name: str, node: str, guest: Mapping[str, Any], at: float) -> None:
        """Note when a guest came up in a new process, and how far it has come there."""
        place = (name, node)
        pid = int(guest.get("pid", 0))
        if self._pids.get(place) != pid:
            self._pids[place] = pid
            self.processes[place] = at
            self.running.pop(place, None)
            self.agents.pop(place, None)
            self.migrated.discard(place)
        if guest.get("migrated"):
            self.migrated.add(place)
        for key, first_times in (("runs", self.running), ("agent", self.agents)):
            if guest.get(key):
                first_times.setdefault(place, at)

    def _writable_disks(self, node: str, primaries: Mapping[str, Any], at: float) -> set[str]:
        """Return the disks that a node may write, those left out of which it allows two primaries just now."""
        for disk in set(primaries) - self._primaries.get(node, frozenset()):
            self.promoted[disk, node] = at
        self._primaries[node] = frozenset(primaries)
        return {f"the primary role of {disk} (DRBD)" for disk, is_window in primaries.items() if not is_window}


class ClusterWatch(NodeWatch):
    """The same, with the cluster's own status."""

    def __init__(self, host: Host, streams: ObserverStreams, names: ClusterNames) -> None:
        super().__init__(streams, names)
        self._host = host
        self._status_read_at = float("-inf")
        self.status: ClusterStatus | None = None

    def tick(self, seconds: float) -> tuple[Problem, ...]:
        """Observe for some seconds; return the broken invariants."""
        breaches = super().tick(seconds)
        if self._host.now() - self._status_read_at >= STATUS_INTERVAL_S:
            # While the cluster forms again nothing may answer.
            self.status = LiveCluster(self._host, timeout=STATUS_TIMEOUT_S).try_status() or self.status
            self._status_read_at = self._host.now()
        return breaches


def find_recovery_obstacle(before: ClusterStatus, now: ClusterStatus | None) -> str:
    """Return what is not yet as well as before the drill; empty if everything is."""
    if now is None:
        return "the cluster does not answer"
    for node in before.nodes:
        member = now.node(node.name)
        if member is None or not member.is_online or member.is_unclean or member.is_pending:
            return f"{node.name} is not back"
        if member.is_standby and not node.is_standby:
            return f"{node.name} is in standby"
    for resource in (resource for resource in before.resources if resource.nodes):
        found_resource = _nodes_of(now, resource)
        if len(found_resource) < len(_nodes_of(before, resource)):
            return f"{resource.name} does not run on as many nodes as before"
    for resource in now.resources:
        problem = "failed" if resource.is_failed else resource.pending.lower() if resource.pending else ""
        if problem:
            return f"{resource.name} is {problem}"
        # Between the two halves of a migration nothing is pending.
        if len(resource.nodes) > 1:
            return f"{resource.name} is active on {format_list(resource.nodes)}"
    return "" if now.is_quorate else "no quorum"


def _nodes_of(status: ClusterStatus, wanted: ResourceStatus) -> list[str]:
    return [node for resource in status.resources if resource.name == wanted.name for node in resource.nodes]


def gather_failures(host: Host) -> set[tuple[str, str, str, int]]:
    """Return what has failed and was not cleaned up: resource, node, operation, when. Raises CommandError.

    A replica whose peer was away for a while has not failed.
    """
    operations = node_status.failed_operations(LiveCluster(host).root)
    return {
        (operation.resource, operation.node, operation.operation, operation.at)
        for operation in operations
        if operation.rc not in REDUCED
    }


def find_final_breaches(
    before: ClusterStatus, now: ClusterStatus | None, failures: set[tuple[str, str, str, int]], *, at: float
) -> tuple[Problem, ...]:
    """Return the invariants that do not hold at the end; ``failures`` are those since the drill began."""
    breaches = [
        Problem(code=LEFT_FAILED, subject=resource, said=f"{operation} of {resource} failed on {node}", at=at)
        for resource, node, operation, _ in sorted(failures)
    ]
    managed = {resource.name for resource in before.resources if resource.is_managed}
    resources_now = now.resources if now is not None else ()
    loose = [resource.name for resource in resources_now if not resource.is_managed]
    breaches += [
        Problem(code=LEFT_UNMANAGED, subject=name, said=f"{name} is unmanaged", at=at)
        for name in loose
        if name in managed
    ]
    for resource in (resource for resource in before.resources if resource.nodes):
        if now is None or not _nodes_of(now, resource):
            message = f"{resource.name} ran before the drill, and does not run now"
            breaches.append(Problem(code=AWAY, subject=resource.name, said=message, at=at))
    return tuple(breaches)
