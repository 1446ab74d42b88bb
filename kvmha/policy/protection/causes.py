"""The causes behind the points of a status: what is broken, what that costs, and the one thing to do.

Invariant: a cause is a fact that a node has reported, and never a guess from its symptoms.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import get_args

from kvmha.policy.cluster.absent_nodes import describe_node
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drbd.redundancy import Redundancy
from kvmha.policy.guests import run_state
from kvmha.policy.guests.guest_state import HANGS, STUCK
from kvmha.policy.maintenance import cold_start
from kvmha.policy.protection.broken_parts import BrokenParts, DiskHome
from kvmha.policy.protection.data_points import advise_new_disk
from kvmha.policy.protection.records import NOT_BACK, Cause, GuestProtection, ProtectionStatus
from kvmha.policy.protection.resource_points import advise_after_failure
from kvmha.policy.values.formats import format_first, format_list
from kvmha.problem import Part, Problem
from kvmha.remedy import advise

MOST_NAMED = 3

COST_FAILOVER: tuple[Part, ...] = ("host", "disk", "link", "libvirt")


def diagnose(
    status: ProtectionStatus,
    snapshot: ClusterSnapshot,
    local: Sequence[Redundancy],
    homes: Mapping[str, DiskHome],
    here: str,
) -> ProtectionStatus:
    """Return a status with its causes, and with the points marked that they explain.

    ``local`` is DRBD on the node ``here``, and ``homes`` are by DRBD resource.
    """
    broken = BrokenParts(status, snapshot, local, homes, here)
    waiting = _find_suspended(snapshot, local, here)
    status = status.replace(guests=tuple(_with_standstill(guest, guest.name in waiting) for guest in status.guests))
    points = [point.replace(is_explained=point.is_explained or broken.explains(point)) for point in status.points]
    named = [point for point in points if point.part and not point.is_explained]
    causes = [
        *_describe_lost_quorum(snapshot, broken.unseen),
        *(_describe_host(status, snapshot, node, named) for node in sorted(broken.hosts)),
        *_describe_disks(snapshot, broken, homes),
        *_describe_replication(broken),
        *_describe_named(snapshot, [point for point in named if not _is_of_host(point, broken.hosts)]),
        *_describe_guests(status, snapshot, broken),
    ]
    # A node that a person has drained is not broken.
    drained = {(node.name,) for node in snapshot.members if node.is_standby and node.is_online and not node.is_unclean}
    causes.sort(key=lambda each: (each.part == "host" and each.subjects in drained, get_args(Part).index(each.part)))
    first = next((index for index, cause in enumerate(causes) if cause.part in COST_FAILOVER), None)
    if first is not None:
        causes[first] = causes[first].replace(effects=(*causes[first].effects, *_describe_risks(status.guests)))
    explained = (point.replace(is_explained=True) if point.part else point for point in points)
    return status.replace(points=tuple(explained), causes=tuple(causes))


def _find_suspended(snapshot: ClusterSnapshot, local: Sequence[Redundancy], here: str) -> set[str]:
    suspended = {each.resource for each in local if each.is_suspended}
    return {guest.name for guest in snapshot.on(here) if suspended.intersection(guest.disks)}


def find_stalled(
    status: ProtectionStatus, snapshot: ClusterSnapshot, local: Sequence[Redundancy], here: str
) -> set[str]:
    """Return the guests that wait for DRBD or for a share. That they do not answer is not their fault."""
    failing = (point for point in status.points if point.part == "share" and not point.node)
    return _find_suspended(snapshot, local, here).union(*(point.guests for point in failing))


def _with_standstill(guest: GuestProtection, waits_for_disk: bool) -> GuestProtection:
    """libvirt calls a guest running that hangs, or whose writes DRBD holds back."""
    if guest.run_state != run_state.RUNNING:
        return guest
    if waits_for_disk:
        return guest.replace(run_state=run_state.FROZEN, remark=f"{guest.name} waits for its disk, which is suspended")
    return guest.replace(run_state=run_state.FROZEN) if HANGS in guest.remark or STUCK in guest.remark else guest


def _is_of_host(point: Problem, hosts: set[str]) -> bool:
    return point.part == "host" and hosts.issuperset(point.subjects)


def _name(names: Iterable[str]) -> str:
    names = list(names)
    return format_first(names, MOST_NAMED) if len(names) > MOST_NAMED + 1 else format_list(names)


def _describe_lost_quorum(snapshot: ClusterSnapshot, unseen: Sequence[str]) -> Iterator[Cause]:
    """It blames neither the other hosts nor the network: from here both look the same."""
    if not unseen:
        return
    online = [node.name for node in snapshot.members if node.is_online]
    missing = ", ".join(unseen)
    effects = [f"{format_list(unseen)} may be down, or only cut off"]
    if snapshot.is_device_alive is False:
        effects.append("the quorum device does not vote")
    if snapshot.quorum_policy != "ignore":
        effects.append(f"the cluster waits for {missing}: until then this side starts and fences nothing")
    yield Cause(
        part="quorum",
        subjects=tuple(unseen),
        said=f"no quorum: {format_list(online)} {'do' if online[1:] else 'does'} not see {missing}",
        remedy="repair the network, or " + cold_start.format_remedy(unseen),
        effects=tuple(effects),
    )


def _describe_host(status: ProtectionStatus, snapshot: ClusterSnapshot, name: str, named: Sequence[Problem]) -> Cause:
    (node,) = (each for each in snapshot.members if each.name == name)
    said, remedy = describe_node(snapshot, node)
    cause = Cause(part="host", subjects=(name,), said=said, remedy=remedy)
    # A node that is drained may have been fenced earlier.
    for loss in (each for each in status.losses if each.node == name and (node.is_unclean or not node.is_online)):
        said = loss.said if node.is_unclean else f"{name} is offline: it was fenced"
        cause = cause.replace(said=said, since=loss.fenced_at, effects=(loss.outcome,) if loss.outcome else ())
    if node.is_unclean:
        frozen = [guest.name for guest in status.guests if guest.run_state == run_state.FROZEN]
        writes = f", and {_name(frozen)} cannot write" if frozen else ""
        cause = cause.replace(effects=(*cause.effects, f"until {name} is known to be off, no guest starts{writes}"))
    for point in (each for each in named if each.part == "host" and name in each.subjects):
        cause = cause.replace(effects=(*cause.effects, point.said), remedy=point.remedy or cause.remedy)
    return cause


def _describe_disks(snapshot: ClusterSnapshot, broken: BrokenParts, homes: Mapping[str, DiskHome]) -> Iterator[Cause]:
    """Yield a cause for each pool of a node, and one for its DRBD resources outside the pools."""
    outside = DiskHome(pool="", devices={})
    for node, failed in sorted(broken.disks.items()):
        for pool in sorted({homes.get(disk, outside).pool for disk in failed}):
            disks = sorted(disk for disk in failed if homes.get(disk, outside).pool == pool)
            device = homes.get(disks[0], outside).devices.get(node)
            said = f"{node}: the disk of {f'pool {pool}' if pool else _name(disks)} has failed"
            staying = [guest.name for guest in snapshot.guests if node in guest.nodes and {*disks} & {*guest.disks}]
            moves = f"kvmha migrates {_name(staying)} if another node has the data"
            replicas = {replica.resource for replica in snapshot.replicas if replica.disk in disks}
            times = (each.at for each in snapshot.failures if each.node == node and each.resource in replicas)
            yield Cause(
                part="disk",
                subjects=(node,),
                said=said + (f" ({device})" if device else ""),
                remedy=advise_new_disk(node, pool) if pool else advise("kvmha drbd status", "shows it", node=node),
                effects=(moves if staying else f"no guest with data on that disk runs on {node}",),
                since=min(filter(None, times), default=None),
            )


def _describe_replication(broken: BrokenParts) -> Iterator[Cause]:
    if nodes := sorted({node for disk in broken.parted for node in broken.list_nodes(disk)}):
        yield Cause(
            part="link",
            subjects=tuple(nodes),
            said=f"DRBD has no connection between {format_list(nodes)}, which are online",
            effects=(f"{_name(sorted(broken.parted))}: the replicas catch up by themselves when it is back",),
            remedy="repair its cable, switch or firewall; " + advise("kvmha drbd status", "shows it"),
        )


def _describe_named(snapshot: ClusterSnapshot, points: Sequence[Problem]) -> Iterator[Cause]:
    """Yield the causes that points have named themselves."""
    titles = {"pool": "pool ", "clock": "the clock of ", "fence device": "the fence device "}
    for point in points:
        assert point.part, "the caller has chosen these"
        failures = (each for each in snapshot.failures if each.resource in point.subjects)
        times = [each.at for each in failures] if point.part == "fence device" else [point.at]
        yield Cause(
            part=point.part,
            subjects=point.subjects,
            said=titles.get(point.part, "") + point.said,
            remedy=point.remedy,
            effects=tuple(_describe_effects(snapshot, point)),
            since=min(filter(None, times), default=None),
        )


def _describe_effects(snapshot: ClusterSnapshot, point: Problem) -> Iterator[str]:
    if point.part == "fence device":
        fenced = [node.name for node in snapshot.members if any(each.name in point.subjects for each in node.fencing)]
        if fenced:
            yield f"if {format_list(fenced, 'or')} dies, its guests may have to wait for a person"
    elif point.part == "share":
        yield f"{_name(point.guests)} cannot {f'start on {point.node}' if point.node else 'write to it'}"


def _describe_guests(status: ProtectionStatus, snapshot: ClusterSnapshot, broken: BrokenParts) -> Iterator[Cause]:
    for guest in (each for each in status.guests if each.name in broken.guests):
        failure = broken.guests[guest.name]
        is_back = failure.rc not in DEGRADED and guest.run_state == run_state.RUNNING
        yield Cause(
            part="guest",
            subjects=(guest.name,),
            said=failure.reason,
            remedy=advise_after_failure(snapshot, guest.name),
            effects=(f"the cluster has started it again on {format_list(guest.nodes)}",) * is_back,
            since=failure.at or None,
        )


def _describe_risks(guests: Sequence[GuestProtection]) -> Iterator[str]:
    """Yield for each node the guests that have no failover."""
    exposed = [guest for guest in guests if guest.usual_s is None and guest.run_state != run_state.LOST and guest.said]
    for nodes in sorted({guest.nodes for guest in exposed if len(guest.nodes) == 1}):
        own = [guest for guest in exposed if guest.nodes == nodes]
        verb = "would" if all(guest.said.startswith(NOT_BACK) for guest in own) else "might"
        yield f"{_name(guest.name for guest in own)} {verb} not survive the loss of {nodes[0]}"
