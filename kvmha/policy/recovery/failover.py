"""What becomes of a cluster after a failure: which nodes go on, which are fenced, and which of two survives.

Invariant: an unreachable node that was not fenced counts as running all that it ran; a part without quorum starts
nothing and fences nobody; and fencing is never advised for the last healthy node, nor where the cause is shared.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from kvmha.policy import quorum
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import fencing_levels
from kvmha.policy.fencing.fencing_levels import WATCHDOG, takes_priority_delay
from kvmha.policy.values.formats import format_list
from kvmha.problem import BAD, CAUTION_KEYS, REDUCED, WELL, Level, Problem
from kvmha.record import Record

RACE_MARGIN_S = 1.0
"""Two fencings that are nearer to each other than this may both go through: about as long as one call takes."""


class FailureEvent(Record):
    """Failures of a cluster at one moment, by the names of nodes."""

    dead: tuple[str, ...] = ()
    cut: tuple[str, ...] = ()
    """Alive, and each of them seen by nobody else."""
    unfenceable: tuple[str, ...] = ()
    """Nodes whose fencing fails."""
    device_alive: bool = True
    lacks_quorum: bool = False
    """Quorum is taken away for whatever reason."""
    without_storage: tuple[str, ...] = ()
    """Nodes that lost the disks of their guests."""
    without_devices: tuple[str, ...] = ()
    """Nodes whose controllers and sockets do not answer, as their server room is lost."""
    without_mains: tuple[str, ...] = ()
    """Nodes whose management controllers have no power."""

    def joined(self, later: FailureEvent) -> FailureEvent:
        """Return both: what has happened before still holds."""
        return FailureEvent(
            dead=tuple(dict.fromkeys((*self.dead, *later.dead))),
            cut=tuple(dict.fromkeys((*self.cut, *later.cut))),
            unfenceable=tuple(dict.fromkeys((*self.unfenceable, *later.unfenceable))),
            device_alive=self.device_alive and later.device_alive,
            lacks_quorum=self.lacks_quorum or later.lacks_quorum,
            without_storage=tuple(dict.fromkeys((*self.without_storage, *later.without_storage))),
            without_devices=tuple(dict.fromkeys((*self.without_devices, *later.without_devices))),
            without_mains=tuple(dict.fromkeys((*self.without_mains, *later.without_mains))),
        )


class PredictedFencing(Record):
    """A node that is fenced: by which nodes it is asked for, with which devices, and how long that takes."""

    node: str
    asked_by: tuple[str, ...]
    devices: tuple[str, ...]
    least_s: float
    usual_s: float
    most_s: float
    fails: bool = False
    said: str = ""


class FailoverOutlook(Record):
    """The nodes that go on after a failure, those that are lost, and how these are fenced."""

    judgement: quorum.SplitJudgement
    acting: tuple[str, ...]
    """The nodes that go on and decide; empty where nobody has quorum, unless no-quorum-policy=ignore."""
    standing: tuple[str, ...]
    """The nodes of the part that is looked at: those that act, or else the largest part."""
    lost: tuple[str, ...]
    """The nodes that these do not see."""
    fencings: tuple[PredictedFencing, ...] = ()
    race: str = ""
    """Where both halves fence each other, how that ends."""
    said: tuple[str, ...] = ()
    warnings: tuple[Problem, ...] = ()

    _problem_keys = CAUTION_KEYS


def quorum_settings(snapshot: ClusterSnapshot) -> tuple[quorum.QuorumSettings, bool]:
    """Return how votes are counted, and whether that had to be assumed: one vote each, and two_node for a pair."""
    if snapshot.quorum is not None and snapshot.quorum.voters:
        return snapshot.quorum, False
    voters = tuple(quorum.Voter(name=node.name, nodeid=place) for place, node in enumerate(snapshot.members, 1))
    return quorum.QuorumSettings(voters=voters, two_node=len(voters) == 2), True


def find_data_holder(snapshot: ClusterSnapshot) -> str:
    """Return the node that has more disks up to date alone than any other one; empty if there is none."""
    counts = {node.name: count_only_copies(snapshot, node.name) for node in snapshot.members if node.is_online}
    most = max(counts.values(), default=0)
    holders = [name for name, count in counts.items() if count == most]
    return holders[0] if most and len(holders) == 1 else ""


def count_only_copies(snapshot: ClusterSnapshot, name: str) -> int:
    """Return how many disks are up to date on this node alone."""
    online = {node.name for node in snapshot.members if node.is_online}
    current = [each for each in snapshot.replicas if each.node in online and each.is_up_to_date]
    return len(
        {each.disk for each in current if each.node == name} - {each.disk for each in current if each.node != name}
    )


def find_favoured_node(snapshot: ClusterSnapshot) -> str:
    """Return the node of a whole pair that its quorum device prefers, for its data; empty for none."""
    device = quorum_settings(snapshot)[0].device
    is_whole_pair = [node.is_online for node in snapshot.members] == [True, True]
    return find_data_holder(snapshot) if device is not None and device.asks_for_data and is_whole_pair else ""


def _with_favoured_node(settings: quorum.QuorumSettings, name: str) -> quorum.QuorumSettings:
    """Return the settings with this node as the device's tie breaker: that is all that failed heuristics do."""
    nodeid = next((voter.nodeid for voter in settings.voters if voter.name == name), None)
    if settings.device is None or nodeid is None:
        return settings
    return settings.replace(device=settings.device.replace(tie_breaker=str(nodeid)))


def predict_failover(snapshot: ClusterSnapshot, trouble: FailureEvent) -> FailoverOutlook:
    """Return which nodes go on after a failure, seen from the part that acts."""
    settings, is_assumed = quorum_settings(snapshot)
    # A node that is off already is nobody's voter; one that is unclean is lost as well, and waits for its fencing.
    gone = {node.name for node in snapshot.members if not node.is_online and not node.is_unclean}
    missing = {node.name for node in snapshot.members if node.is_unclean and not node.is_online}
    names = [voter.name for voter in settings.voters]
    alive = [name for name in names if name not in gone | missing | set(trouble.dead)]
    alone = [[name] for name in alive if name in trouble.cut]
    rest = [name for name in alive if name not in trouble.cut]
    parts = ([rest] if rest else []) + alone
    device_alive = trouble.device_alive and snapshot.is_device_alive is not False
    settings = _with_favoured_node(settings, find_favoured_node(snapshot))
    judgement = quorum.judge_split(settings, parts, device_alive=device_alive)
    quorate = [verdict.part.members for verdict in judgement.parts if verdict.part.is_quorate]
    if trouble.lacks_quorum:
        quorate = []
    race = ""
    if len(quorate) > 1:
        acting, race = _race_winner(snapshot, quorate, trouble.unfenceable)
    else:
        acting = quorate[0] if quorate else ()
    standing = acting or max((tuple(part) for part in parts), key=len, default=())
    if snapshot.quorum_policy == "ignore":
        # Every part acts then, this one too; that it should not is one of the warnings.
        acting = standing
    lost = tuple(name for name in names if name not in standing and name not in gone)
    warnings = _quorum_warnings(snapshot, judgement, is_assumed=is_assumed, is_race=bool(race))
    fencings = tuple(_predict_fencing(snapshot, name, acting, trouble) for name in lost) if acting else ()
    return FailoverOutlook(
        judgement=judgement,
        acting=acting,
        standing=standing,
        lost=lost,
        fencings=fencings,
        race=race,
        said=tuple(_describe_parts(snapshot, judgement, acting, trouble)),
        warnings=(
            *warnings,
            *_fencing_warnings(snapshot, fencings, trouble),
            *_shared_cause_warnings(snapshot, trouble),
        ),
    )


def _race_winner(
    snapshot: ClusterSnapshot, halves: list[tuple[str, ...]], unfenceable: tuple[str, ...]
) -> tuple[tuple[str, ...], str]:
    """Return the half that fences the other first, and how that comes about."""
    one, other = halves[:2]
    times = {
        half: math.inf if set(rival) & set(unfenceable) else seconds_until_fenced(snapshot, half, rival)
        for half, rival in ((one, other), (other, one))
    }
    first, second = sorted(halves[:2], key=lambda half: (times[half], half))
    names = " ".join(first), " ".join(second)
    if not snapshot.is_fencing_on:
        return first, (
            f"{names[0]} and {names[1]}: fencing is off, so each node starts the other's resources, which then run "
            "twice"
        )
    if math.isinf(times[first]):
        return first, (
            f"neither can fence the other: {names[0]} and {names[1]} keep their resources running, and start nothing"
        )
    if math.isinf(times[second]):
        return first, f"{names[0]} fences {names[1]}, which cannot fence it, and survives"
    apart = times[second] - times[first]
    if apart < RACE_MARGIN_S:
        return first, (
            f"{names[0]} and {names[1]} fence each other within {apart:.1f} s: which one survives is "
            "left to chance, and both may go down (kvmha survivor shows which one to keep; --apply "
            "delays its fencing)"
        )
    return first, f"{names[0]} fences {names[1]} {apart:.1f} s before it would be fenced itself, and survives"


def seconds_until_fenced(snapshot: ClusterSnapshot, by: tuple[str, ...], targets: tuple[str, ...]) -> float:
    """Return how many seconds one half waits and works until the other one is off."""
    courses = [fencing_levels.predict_usual_course(snapshot, name) for name in targets]
    if any(course.level is None for course in courses):
        return math.inf
    return max((course.off_s for course in courses), default=0.0) + priority_delay(snapshot, by, targets)


def priority_delay(snapshot: ClusterSnapshot, by: Iterable[str], targets: Iterable[str]) -> float:
    """Return what priority-fencing-delay adds for those who fence nodes with more important resources than their own.

    *Pacemaker Explained*: it counts only where half of the nodes or fewer are left, and the sums differ.
    """
    delay = snapshot.seconds("priority-fencing-delay")
    left = list(by)
    if not delay or 2 * len(left) > len(snapshot.members):
        return 0.0
    own = max((node_priority(snapshot, name) for name in left), default=0)
    delayed = (name for name in targets if takes_priority_delay(fencing_levels.list_levels(snapshot, name)))
    return delay if any(node_priority(snapshot, name) > own for name in delayed) else 0.0


def node_priority(snapshot: ClusterSnapshot, node: str) -> int:
    """Return the sum of the priorities of what runs on a node; a promoted one counts one more (*Explained*)."""
    return sum(
        resource.priority + (1 if resource.priority and node in resource.promoted else 0)
        for resource in snapshot.on(node)
    )


def _predict_fencing(
    snapshot: ClusterSnapshot, name: str, acting: tuple[str, ...], trouble: FailureEvent
) -> PredictedFencing:
    lost = fencing_levels.NODE_LOST
    if name in trouble.without_devices:
        lost = fencing_levels.ROOM_LOST
    elif name in trouble.without_mains:
        lost = fencing_levels.MAINS_LOST
    levels = fencing_levels.list_levels(snapshot, name)
    course = fencing_levels.predict_course(levels, lost)
    delay = priority_delay(snapshot, acting, (name,))
    names = [device.name for device in course.devices]
    message = "by " + (", ".join("its watchdog" if each == WATCHDOG else each for each in names) or "nothing")
    if delay:
        message += f", delayed by {delay:g} s for the priority of its resources"
    if course.failed:
        message += f", after no answer from {', '.join(device.name for device in course.failed)}"
    # A device does one thing at a time: at worst the monitor of a silent one has to time out first.
    silent = (device for device in course.failed if fencing_levels.kind_of(device.agent) != fencing_levels.CONFIRMS)
    most_s = fencing_levels.worst_case_s(levels, lost) + sum(device.timeout_s for device in silent)
    return PredictedFencing(
        node=name,
        asked_by=acting,
        devices=tuple(each for each in names if each != WATCHDOG),
        least_s=course.least_s + delay,
        usual_s=course.usual_s + delay,
        most_s=max(most_s, course.usual_s) + delay,
        fails=name in trouble.unfenceable or course.level is None or not snapshot.is_fencing_on,
        said=message,
    )


def _describe_parts(
    snapshot: ClusterSnapshot, judgement: quorum.SplitJudgement, acting: tuple[str, ...], trouble: FailureEvent
) -> Iterable[str]:
    for verdict in judgement.parts:
        names = " ".join(verdict.part.members)
        yield f"{names}: {'; '.join(verdict.said)}"
        if not verdict.part.is_quorate or (acting and verdict.part.members != acting) or trouble.lacks_quorum:
            consequence = (
                describe_no_quorum(snapshot, verdict.part.members) if not verdict.part.is_quorate or not acting else ""
            )
            if consequence:
                yield consequence


NO_QUORUM_ACTIONS = {
    "freeze": "keeps its resources running and starts nothing",
    "stop": "stops all its resources",
    "fence": "fences itself",
    "demote": "demotes what is promoted and stops all else",
    "ignore": "goes on as if it had quorum, and guests may run twice",
}


def describe_no_quorum(snapshot: ClusterSnapshot, members: tuple[str, ...]) -> str:
    """Say what a part without quorum does with what it runs (*Pacemaker Explained*, no-quorum-policy)."""
    policy = snapshot.properties.get("no-quorum-policy", "stop")
    does = NO_QUORUM_ACTIONS[snapshot.quorum_policy]
    return f"{' '.join(members)}: no-quorum-policy={policy}: without quorum it {does}"


def _quorum_warnings(
    snapshot: ClusterSnapshot, judgement: quorum.SplitJudgement, *, is_assumed: bool, is_race: bool
) -> list[Problem]:
    warnings = []
    if is_assumed:
        message = "no corosync.conf is known: one vote for each node is assumed, and two_node for a pair"
        warnings.append(Problem(code="votes-assumed", level=WELL, subject="quorum", said=message))
    for message in judgement.warnings:
        level: Level = REDUCED if is_race else BAD
        warnings.append(Problem(code="quorum", level=level, subject="quorum", said=message))
    if snapshot.quorum_policy == "ignore" and any(not verdict.part.is_quorate for verdict in judgement.parts):
        message = "no-quorum-policy=ignore: a part without quorum starts guests that may run elsewhere"
        warnings.append(Problem(code="no-quorum-ignored", level=BAD, subject="no-quorum-policy", said=message))
    return warnings


def _fencing_warnings(
    snapshot: ClusterSnapshot, fencings: tuple[PredictedFencing, ...], trouble: FailureEvent
) -> Iterable[Problem]:
    for fencing in fencings:
        node = snapshot.node(fencing.node)
        if not snapshot.is_fencing_on:
            message = f"fencing is off: the resources of {fencing.node} start elsewhere while they may still run there"
            yield Problem(code="fencing-off", level=BAD, subject=fencing.node, said=message)
        elif fencing.fails:
            why = "nothing can fence it" if not fencing.devices else "its fencing fails"
            if not fencing.devices and node is not None and node.fencing:
                why = "its fence devices only confirm a crash, and none switches it off"
                if fencing.node in trouble.without_devices:
                    why = "its fence devices are lost with its server room"
                elif fencing.node in trouble.without_mains:
                    why = "its management controller has no power, and no other level can fence it"
            message = f"{why}: its resources count as running there, and start nowhere else"
            yield Problem(code="not-fenced", level=BAD, subject=fencing.node, said=message)
        elif node is not None and node.fenced_at is None:
            brake = why_not_fence(snapshot, fencing.node, ())
            # A bare pcs stonith fence would cut the power of whatever runs there.
            tried = f"test it before it is needed: kvmha fence prove --node {fencing.node} --power-cycle"
            advice = f"do not test it now: {brake}" if brake else tried
            message = f"its fencing was never seen to succeed; {advice}"
            yield Problem(code="fencing-unproven", level=REDUCED, subject=fencing.node, said=message)
        yield from _device_warnings(snapshot, fencing)


def _device_warnings(snapshot: ClusterSnapshot, fencing: PredictedFencing) -> Iterable[Problem]:
    for name in fencing.devices:
        resource = snapshot.resource(name)
        if resource is None:
            continue
        if resource.is_failed or any(failure.resource == name for failure in snapshot.failures):
            message = f"the fence device {name} has failed; the fencing of {fencing.node} may fail too"
            yield Problem(code="fence-device-failed", level=BAD, subject=name, said=message)
        elif not resource.nodes:
            message = f"the fence device {name} is stopped: nothing monitors whether it answers"
            yield Problem(code="fence-device-stopped", level=REDUCED, subject=name, said=message)


def _shared_cause_warnings(snapshot: ClusterSnapshot, trouble: FailureEvent) -> Iterable[Problem]:
    for suffering in (trouble.cut, trouble.without_storage):
        for name in suffering:
            reason = why_not_fence(snapshot, name, suffering, gone=trouble.dead)
            if reason:
                code = "shared-cause" if len(suffering) > 1 else "last-node"
                yield Problem(code=code, level=REDUCED, subject=name, said=reason)


def why_not_fence(
    snapshot: ClusterSnapshot, node: str, suffering: Iterable[str], *, gone: Iterable[str] = ()
) -> str | None:
    """Return why fencing a node should not be advised: it is the last healthy one, or others suffer the same.

    ``suffering`` are the nodes that show the same trouble, ``gone`` those that are lost anyway. A dead switch or
    storage is not mended by a reboot, and a fencing then only takes away what still runs.
    """
    names = sorted({*suffering, node})
    members = [member for member in snapshot.members if member.is_online and member.name not in gone]
    healthy = [member.name for member in members if member.is_usable and member.name not in names]
    if len(names) > 1 and 2 * len(names) > len(members):
        return (
            f"{format_list(names)} have the same fault, {len(names)} of {len(members)} nodes: the "
            f"cause is shared (find it first; fencing {node} fixes "
            "nothing, and stops what runs there)"
        )
    if not healthy and any(member.name == node for member in members):
        return (
            f"{node} is the last node that can run anything: fencing it stops all guests, and they "
            "start nowhere else (bring another node back first)"
        )
    return None
