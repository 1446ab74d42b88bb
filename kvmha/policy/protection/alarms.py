"""Which causes deserve an alert, after how long, and when one is over.

Invariant: what cannot be seen is not over, and what is planned waits, but not for ever.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from kvmha.policy.cluster.absent_nodes import describe_node
from kvmha.policy.cluster.booleans import is_true
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.protection.records import Cause, NodeLoss, ProtectionStatus
from kvmha.problem import BAD, Problem
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.store.attributes import SHUTTING_DOWN

HOST_DOWN = "host-down"
CLUSTER_DOWN = "cluster-down"
NETWORK_CUT = "network-cut"

KINDS = {
    "host": HOST_DOWN,
    "disk": "disk-failed",
    "link": "link-dead",
    "pool": "pool-full",
    "certificate": "certificate-ends",
}
"""By part. That of any other is its name and ``-failed``."""

NOT_FENCED = "not fenced"

SETTLE_S = 10.0
"""The next turn of the watch sees a cause again: by then all nodes have reported, and guests have started."""

OVER_S = 25.0

DOUBT_S = 55.0
"""For what may end by itself: a fencing, or the restart of a daemon."""

BOOT_S = 120.0
"""For what a guest's boot, or the cluster's start, looks like."""

PLANNED_S = 900.0
"""For a planned absence: a reboot, a drill, the shutdown of the cluster."""

SAME_FENCING_S = 10.0
"""Each node times a fencing itself."""

MOST_FENCINGS = 20

DOWN_POINTS = ("quorum", "resources")
"""Guests do not run while one of these is bad, so it is an alarm even without a known cause."""


class Alarm(Record):
    """A cause as an alert. The ledger keeps no remedy."""

    problem: Problem
    """Its code is the kind of the alert."""
    stage: str = ""
    """If it changes to another text, the alarm is sent again."""
    effects: tuple[str, ...] = ()
    patience_s: float = SETTLE_S
    """How long it lasts before it is sent."""

    _problem_keys = ("code", "subjects", "said")

    @property
    def kind(self) -> str:
        """The kind of its alert."""
        return self.problem.code

    @property
    def subjects(self) -> tuple[str, ...]:
        """The nodes, pools, devices or guests that it is about."""
        return self.problem.subjects


class Ledger(Record):
    """What the cluster has told people."""

    revision: int = 0
    alarms: tuple[Alarm, ...] = ()
    fencings: tuple[tuple[str, float], ...] = ()
    """Node and time of those that need no further alarm."""

    def covers(self, alarm: Alarm) -> bool:
        """Tell whether people know of an alarm."""
        alike = (each for each in self.alarms if each.kind == alarm.kind and alarm.stage in ("", each.stage))
        return {subject for each in alike for subject in each.subjects} >= set(alarm.subjects)

    def has_fencing(self, loss: NodeLoss) -> bool:
        """Tell whether a loss is no news; one that is not fenced yet has no time to know it by."""
        at = loss.fenced_at
        return at is None or any(node == loss.node and abs(at - then) <= SAME_FENCING_S for node, then in self.fencings)


class Drill(Record):
    """From when to when a drill breaks things."""

    begin: float
    end: float


def is_in_drill(drills: Sequence[Drill], at: float | None) -> bool:
    """Tell whether a moment lies within a drill."""
    return at is not None and any(drill.begin <= at <= drill.end for drill in drills)


def with_fencings(ledger: Ledger, losses: Sequence[NodeLoss], drills: Sequence[Drill]) -> Ledger:
    """Return the ledger with the fencings that a drill has caused, or whose node has its alarm."""
    down = {node for each in ledger.alarms if each.kind == HOST_DOWN for node in each.subjects}
    news = (loss for loss in losses if not ledger.has_fencing(loss))
    known = [
        (each.node, each.fenced_at or 0.0) for each in news if each.node in down or is_in_drill(drills, each.fenced_at)
    ]
    return ledger.replace(fencings=(*ledger.fencings, *known)[-MOST_FENCINGS:])


def list_alarms(
    status: ProtectionStatus, snapshot: ClusterSnapshot, ledger: Ledger, drills: Sequence[Drill]
) -> list[Alarm]:
    """Return all that deserves an alert now, also what was sent already."""
    news = {loss.node: loss for loss in status.losses if not ledger.has_fencing(loss)}
    hosts = {cause.subjects[0]: cause for cause in status.causes if cause.part == "host"}
    # A node whose Pacemaker is stopped stays pending, and the scheduler calls that a standby.
    for node in (each for each in snapshot.members if each.is_pending and snapshot.is_quorate):
        said, remedy = describe_node(snapshot, node)
        hosts.setdefault(node.name, Cause(part="host", subjects=(node.name,), said=said, remedy=remedy))
    of_hosts = (_judge_host(node, hosts.get(node.name), news.get(node.name)) for node in snapshot.members)
    # A guest that a drill has killed keeps its failure for a while.
    causes = (each for each in status.causes if each.part != "guest" or not is_in_drill(drills, each.since))
    # A host without mains takes its controller with it.
    lost = {
        device.name for node in snapshot.members if node.is_unclean or not node.is_online for device in node.fencing
    }
    causes = (each for each in causes if each.part != "fence device" or not lost.issuperset(each.subjects))
    alarms = [
        *filter(None, of_hosts),
        *(_judge_cause(cause, status.points, snapshot) for cause in causes if cause.part not in ("host", "quorum")),
        *_judge_outages(status, snapshot),
    ]
    is_shutdown = any(SHUTTING_DOWN.find(node.attributes) for node in snapshot.members if node.is_online)
    if is_shutdown or is_in_drill(drills, snapshot.at):
        return [alarm.replace(patience_s=PLANNED_S) for alarm in alarms]
    return alarms


def _make_alarm(kind: str, cause: Cause, stage: str = "") -> Alarm:
    problem = Problem(code=kind, subjects=cause.subjects or (cause.part,), said=cause.said, remedy=cause.remedy)
    return Alarm(problem=problem, stage=stage, effects=cause.effects)


def _is_in_repair(node: Node) -> bool:
    is_drained = is_true(node.attributes.get("standby", ""))
    return node.is_maintenance or (is_drained if node.is_pending else node.is_standby)


def _judge_host(node: Node, cause: Cause | None, loss: NodeLoss | None) -> Alarm | None:
    """``loss`` is a fencing of which nobody knows yet."""
    if cause is not None and node.is_unclean:
        return _make_alarm(HOST_DOWN, cause, NOT_FENCED).replace(patience_s=DOUBT_S)
    if loss is not None and (cause is None or node.is_online):
        remedy = advise(f"kvmha log --node {node.name}", "shows what has happened")
        effects = (loss.outcome,) if loss.outcome else ()
        cause = Cause(part="host", subjects=(node.name,), said=loss.said, remedy=remedy, effects=effects)
    if cause is None or (loss is None and _is_in_repair(node)):
        return None
    return _make_alarm(HOST_DOWN, cause).replace(patience_s=PLANNED_S if loss is None else SETTLE_S)


def _judge_cause(cause: Cause, points: Sequence[Problem], snapshot: ClusterSnapshot) -> Alarm:
    point = next((each for each in points if each.part == cause.part and cause.said.endswith(each.said)), None)
    kind = KINDS.get(cause.part, f"{cause.part.replace(' ', '-')}-failed")
    if cause.part == "link" and point is not None and point.code != "links":
        kind = NETWORK_CUT
    # The sentences of the others have numbers that change all the time.
    stage = str(cause.said) if cause.part in ("disk", "link", "file system", "certificate") else ""
    if cause.part == "pool" and point is not None and point.level == BAD:
        stage = BAD
    alarm = _make_alarm(kind, cause, stage)
    is_in_repair = any(node.name in cause.subjects and _is_in_repair(node) for node in snapshot.members)
    if cause.part in ("link", "libvirt") and is_in_repair:
        return alarm.replace(patience_s=PLANNED_S)
    if cause.part == "guest" and point is not None:
        return alarm.replace(patience_s=BOOT_S)
    return alarm.replace(patience_s=DOUBT_S) if cause.part in ("libvirt", "fence device") else alarm


def _judge_outages(status: ProtectionStatus, snapshot: ClusterSnapshot) -> Iterator[Alarm]:
    points = (each for each in status.points if not (each.is_explained and snapshot.is_quorate))
    down = [each for each in points if each.code in DOWN_POINTS and each.level == BAD]
    # Without quorum nothing runs; and the alarm of a host that is not fenced says so itself.
    if down and not (snapshot.is_quorate and any(node.is_unclean for node in snapshot.members)):
        point = min(down, key=lambda each: DOWN_POINTS.index(each.code))
        subjects = point.guests if point.code != "quorum" and point.guests else (point.code,)
        others = tuple(each.said for each in status.points if each.code == "nodes" and not snapshot.is_quorate)
        remedy = point.remedy or advise("kvmha status", "tells more")
        problem = Problem(code=CLUSTER_DOWN, subjects=subjects, said=f"{point.code}: {point.said}", remedy=remedy)
        yield Alarm(problem=problem, effects=others, patience_s=BOOT_S)


def list_over(ledger: Ledger, alarms: Sequence[Alarm], snapshot: ClusterSnapshot) -> list[Alarm]:
    """Return the alarms that were sent, and whose cause has gone. A node that is away reports no faults."""
    away = {node.name for node in snapshot.members if node.is_unclean or node.is_pending or not node.is_online}

    def is_over(told: Alarm) -> bool:
        is_seen = told.kind in (HOST_DOWN, CLUSTER_DOWN) or {*told.subjects} <= {*_list_seen(snapshot)} or not away
        same = (each for each in alarms if each.kind == told.kind)
        silent = away | _list_idle_holders(snapshot) if told.kind == KINDS["disk"] else away
        return (
            is_seen
            and silent.isdisjoint(told.subjects)
            and all({*each.subjects}.isdisjoint(told.subjects) for each in same)
        )

    return list(filter(is_over, ledger.alarms)) if snapshot.is_quorate else []


def _list_idle_holders(snapshot: ClusterSnapshot) -> set[str]:
    """Return the nodes that do not run a replica that lacks: after a boot, only its start finds the dead disk again."""
    running = {(resource.name, node) for resource in snapshot.resources for node in resource.nodes}
    lacking = (each for each in snapshot.replicas if len(snapshot.up_to_date_nodes(each.disk)) == 1)
    return {each.node for each in lacking if (each.resource, each.node) not in running}


def _list_seen(snapshot: ClusterSnapshot) -> list[str]:
    """Return the subjects whose faults do not depend on other nodes' reports, as a pool's or a device's do."""
    return [*(node.name for node in snapshot.members), *(guest.name for guest in snapshot.guests if guest.nodes)]


def rank_senders(online: Sequence[str], told: Sequence[Alarm]) -> Mapping[str, int]:
    """Return by node its turn to send. One whose own network is cut comes last, as its mail may not get out."""
    cut = {node for each in told if each.kind == NETWORK_CUT for node in each.subjects}
    return {node: rank for rank, node in enumerate(sorted(online, key=lambda node: (node in cut, node)))}
