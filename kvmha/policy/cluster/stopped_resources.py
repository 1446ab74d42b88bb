"""Resources that should run and do not, with the reasons.

Invariant: what the configuration keeps stopped is not a fault: a disabled resource, one whose ticket is elsewhere,
and whatever cannot run without such a one. A resource on a node that is lost and not fenced does not count as running.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import islice

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import (
    FENCING,
    GUEST,
    REDUCED,
    ClusterSnapshot,
    FailedOperation,
    Node,
    Resource,
    add_scores,
    parse_score,
)
from kvmha.policy.cluster.holds import EXCLUSION, Hold
from kvmha.policy.placement.host_fit import CPUS, HUGE_PAGES, MEMORY, UTILIZATION
from kvmha.policy.placement.hosts_and_guests import MEMORY_UNKNOWN
from kvmha.record import Record
from kvmha.remedy import with_remedy

DOWN = "down"
STARTING = "starting"
UNMANAGED = "unmanaged"

# Where a node would run it but for its room, and in all other cases.
NO_PLACE = "Pacemaker has no node for it"
NOT_STARTED = "Pacemaker starts it on no node"

ROOM_CODES = (MEMORY, CPUS, HUGE_PAGES, UTILIZATION)

MOST_NODES = 4
"""For how many nodes it is said what speaks against each."""

AFTER_DELAY = "when all nodes are back or fenced:"
"""The condition of a remedy that is refused while ``is_start_delayed``."""


class StoppedResource(Record):
    """A resource that should run and does not, or an instance of it that lacks."""

    name: str
    code: str
    """down; starting, where Pacemaker is about to start it; unmanaged, where it leaves that to people."""
    said: str

    def __str__(self) -> str:
        return f"{self.name}: {self.said}"


def find_stopped(snapshot: ClusterSnapshot, starting: Collection[str] = ()) -> tuple[StoppedResource, ...]:
    """Return what should run and does not; ``starting`` is what the scheduler would start at this moment.

    Fence devices are left out: they serve whether they have started or not.
    """
    kept = find_kept_stopped(snapshot)
    stopped = []
    for resource in snapshot.resources:
        if resource.kind == FENCING or resource.is_orphaned or resource.name in kept or resource.pending:
            continue
        why = _why_not_running(snapshot, resource)
        if why is None:
            continue
        code = DOWN if resource.is_managed else UNMANAGED
        if code == DOWN and resource.name in starting and not is_start_delayed(snapshot):
            code = STARTING
            why = "Pacemaker is about to start it"
        elif code == UNMANAGED:
            why = "stopped and not managed: Pacemaker does not start it"
        stopped.append(StoppedResource(name=resource.name, code=code, said=why))
    return tuple(stopped)


def is_start_delayed(snapshot: ClusterSnapshot) -> bool:
    """Tell whether planned starts wait for something: for quorum, or for a fencing that may never succeed."""
    return snapshot.is_quorate is False or any(node.is_unclean for node in snapshot.nodes)


def find_kept_stopped(snapshot: ClusterSnapshot) -> Mapping[str, str]:
    """Return what the configuration keeps stopped, and why: by itself, or by something that it cannot run without."""
    reasons = {
        disabled.name: "stopped on purpose" if disabled.kind == GUEST else "disabled"
        for disabled in snapshot.resources
        if not disabled.is_wanted
    }
    for resource in snapshot.resources:
        if resource.is_at_other_site and not resource.is_wanted:
            reasons[resource.name] = "has left for another site"
        if resource.lacks_ticket:
            reasons.setdefault(resource.name, f"the ticket {resource.lacks_ticket} is not granted here")
    unpromoted = {unpromotable.name for unpromotable in snapshot.resources if unpromotable.is_kept_unpromoted}
    waiting = [candidate for candidate in snapshot.resources if candidate.name not in reasons]
    while True:
        more = {}
        for resource in waiting:
            lacking = next((name for name in resource.requires if name in reasons), "")
            idle = next((name for name in resource.requires_promoted if name in reasons or name in unpromoted), "")
            if lacking or idle:
                more[resource.name] = f"{lacking} is kept stopped" if lacking else f"{idle} is kept from being promoted"
        if not more:
            return reasons
        reasons.update(more)
        waiting = [candidate for candidate in waiting if candidate.name not in more]


def _why_not_running(snapshot: ClusterSnapshot, resource: Resource) -> str | None:
    """Return why a resource, or an instance of it, does not run; None where all of it does."""
    running = [name for name in resource.nodes if is_running_on(snapshot, name)]
    lost = [name for name in resource.nodes if name not in running]
    if not resource.is_clone:
        if running:
            return None
        if lost:
            return f"{lost[0]} is lost and not fenced: it may still run there, and is started nowhere else"
        return why_not_started(snapshot, resource)
    places = [node.name for node in snapshot.members if node.is_usable and may_run(snapshot, resource.name, node.name)]
    most = len(snapshot.members) if resource.clone_max is None else resource.clone_max
    idle = [name for name in places if name not in running]
    if len(running) >= min(most, len({*places, *running})):
        # One that may run nowhere at all is down, unless its nodes were emptied or are gone.
        return why_not_started(snapshot, resource) if not running and most and _has_usable(snapshot) else None
    return f"it does not run on {', '.join(idle)}: " + why_not_started(snapshot, resource)


def find_recovery_obstacle(snapshot: ClusterSnapshot, guest: Resource) -> str:
    """Return a setting that would keep Pacemaker from starting a running guest elsewhere; nothing if there is none."""
    if not guest.is_managed or snapshot.is_property_true("maintenance-mode"):
        return "the cluster does not manage it"
    if snapshot.is_property_true("stop-all-resources"):
        return "stop-all-resources is set"
    if not guest.is_wanted:
        return "it is disabled"
    if snapshot.is_quorate is False and snapshot.quorum_policy != "ignore":
        return "without quorum"
    others = [node for node in snapshot.members if node.name not in guest.nodes and node.is_online]
    if others and not any(node.is_usable and may_run(snapshot, guest.name, node.name) for node in others):
        return "the other nodes are in standby or maintenance, or ban it"
    return ""


def _has_usable(snapshot: ClusterSnapshot) -> bool:
    return any(node.is_usable for node in snapshot.members)


def is_running_on(snapshot: ClusterSnapshot, name: str) -> bool:
    """Tell whether what the cluster counts as running on a node does; on one that is lost nobody knows."""
    node = snapshot.node(name)
    return node is None or node.is_online


def may_run(snapshot: ClusterSnapshot, name: str, node: str) -> bool:
    """Tell whether location constraints allow it; those of promoted instances and of replicas do not count."""
    scores = [
        0 if preference.disk else preference.score
        for preference in snapshot.preferences
        if preference.resource == name and preference.node == node and preference.role in ("", "Started")
    ]
    if not scores and not snapshot.is_symmetric:
        return False
    return add_scores(*scores) >= 0


def why_not_started(snapshot: ClusterSnapshot, resource: Resource) -> str:
    """Return why Pacemaker does not start something that should run."""
    if snapshot.is_quorate is False:
        return "the cluster has no quorum, and starts nothing"
    if snapshot.is_property_true("stop-all-resources"):
        return "stop-all-resources is set"
    if hold := find_hold(snapshot, resource.name):
        return with_remedy(hold.describe(snapshot.at), hold.remedy)
    unclean = [node.name for node in snapshot.nodes if node.is_unclean]
    if unclean and snapshot.is_fencing_on and not any(_judge_nodes(snapshot, resource.name)):
        return f"it waits until {', '.join(unclean)} is fenced"
    by_name = {other.name: other for other in snapshot.resources}
    for name in resource.requires:
        if name in by_name and not by_name[name].nodes:
            return f"it cannot run without {name}, which is stopped"
    for name in resource.requires_promoted:
        if name in by_name and not by_name[name].promoted:
            return f"it cannot run without {name}, which is promoted nowhere"
    head, obstacles = explain_no_start(snapshot, resource.name)
    return f"{head} ({obstacles})" if obstacles else head


def find_hold(snapshot: ClusterSnapshot, name: str) -> Hold | None:
    """Return the constraint of kvmha that lets a resource run on no node now, if there is one."""
    own = (each for each in snapshot.own_constraints if each.resource == name)
    return next((each for each in own if each.is_stopping(snapshot.at)), None)


def explain_no_start(snapshot: ClusterSnapshot, name: str) -> tuple[str, str]:
    """Return NO_PLACE or NOT_STARTED for a resource that no node takes, and what speaks against the first nodes."""
    obstacles = list(islice(_judge_nodes(snapshot, name), MOST_NODES))
    if not _has_usable(snapshot):
        return NOT_STARTED, "no node is online and may run it"
    return NO_PLACE if any(is_room for _, is_room in obstacles) else NOT_STARTED, "; ".join(t for t, _ in obstacles)


def _judge_nodes(snapshot: ClusterSnapshot, name: str) -> Iterator[tuple[str, bool]]:
    """Yield the first reason against each node, or else a wish not to be with what runs there, and whether it is room.

    A wish with a score below 0 is as good as a ban to Pacemaker while any other node may be had, full or not.
    """
    resource = snapshot.resource(name)
    if resource is None:
        return
    there = placement.cluster_from_snapshot(snapshot) if resource.kind == GUEST else None
    for node in (member for member in snapshot.members if member.is_usable):
        failed = [failure for failure in snapshot.failures if _is_failure_of(failure, name, node.name)]
        fatal = [
            failure for failure in failed if failure.operation in FATAL_OPERATIONS or failure.rc in HARD_EXIT_CODES
        ]
        reasons = [(f"{node.name}: {_format_failure(failure)}", False) for failure in fatal]
        reasons += _scheduler_obstacles(snapshot, resource, node)
        if there is not None:
            # What nobody here knows does not keep Pacemaker from a start.
            reasons += [
                (reason.said, reason.code in ROOM_CODES)
                for reason in placement.reasons_against(there, name, node.name)
                if reason.code != MEMORY_UNKNOWN
            ]
        reasons += [
            (f"{node.name}: {other} runs there, from which it is kept apart by a score of {score}", False)
            for other, score in _avoided_neighbours(snapshot, name, node.name)
        ]
        reasons += [(f"{node.name}: {_format_failure(failure)}", False) for failure in failed]
        reasons += [
            (f"{node.name}: its fail count there is {count}", False)
            for attribute, count in node.attributes.items()
            if attribute.startswith(f"fail-count-{name}#") and (parse_score(count) or 0) > 0
        ]
        yield from reasons[:1]


FATAL_OPERATIONS = ("start", "migrate_from")
"""Operations of which one failure keeps a resource from a node (start-failure-is-fatal)."""

HARD_EXIT_CODES = (2, 3, 4, 5, 6)
"""Exit codes after which Pacemaker does not try again on that node (Pacemaker Explained, OCF return codes)."""


def _is_failure_of(failure: FailedOperation, name: str, node: str) -> bool:
    return failure.node == node and failure.resource.partition(":")[0] == name and failure.rc not in REDUCED


def _format_failure(failure: FailedOperation) -> str:
    return f"{failure.operation} failed" + (f" ({failure.reason})" if failure.reason else "")


def _scheduler_obstacles(snapshot: ClusterSnapshot, resource: Resource, node: Node) -> Iterator[tuple[str, bool]]:
    """Yield what the scheduler itself has against a node: a location rule, or utilization that is not left there."""
    if stale := [disk for disk in resource.disks if snapshot.replica_scores(disk).get(node.name) is None]:
        yield f"{node.name}: its replica of {', '.join(stale)} is without a promotion score", False
    if not may_run(snapshot, resource.name, node.name):
        own = (each for each in snapshot.own_constraints if each.resource == resource.name and each.until is None)
        ban = next((each for each in own if (each.node == node.name) == (each.kind == EXCLUSION)), None)
        yield f"{node.name}: {ban.describe(None) if ban else f'a location constraint bans {resource.name}'}", False
    if snapshot.properties.get("placement-strategy", "default") in placement.COUNTING_STRATEGIES:
        for name, amount in sorted(resource.utilization.items()):
            used = sum(
                other.utilization.get(name, 0) for other in snapshot.on(node.name) if other.name != resource.name
            )
            short = amount - node.utilization.get(name, 0) + used
            if amount > 0 and short > 0:
                yield f"{node.name}: short of {short} of the utilization {name} for {resource.name}", True


def _avoided_neighbours(snapshot: ClusterSnapshot, guest: str, node: str) -> Iterator[tuple[str, int]]:
    """Yield what runs on a node that a guest is kept apart from, and by which score."""
    running = {resource.name for resource in snapshot.on(node)}
    for pairing in snapshot.pairings:
        if (
            pairing.score < 0
            and guest in (pairing.resource, pairing.with_resource)
            and pairing.resource != pairing.with_resource
        ):
            (other,) = {pairing.resource, pairing.with_resource} - {guest}
            if other in running:
                yield other, pairing.score
