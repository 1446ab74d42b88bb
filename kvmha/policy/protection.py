"""Protection of the cluster: a verdict and one sentence on each thing that a failover needs.

Invariant: what is not known is never said to be well.
"""

from __future__ import annotations

from kvmha.policy import (
    action_times,
    backup_plan,
    backup_upkeep,
    cold_start,
    failover,
    fencing_proof,
    own_constraints,
    placement,
    quorum,
    run_state,
    stopped_resources,
    survivor,
    timing,
)
from kvmha.policy.cluster_snapshot import FENCING, INFINITY, ClusterSnapshot
from kvmha.policy.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.failover import FailureEvent
from kvmha.policy.formats import format_count
from kvmha.policy.placement.host_fit import BANNED
from kvmha.policy.run_state import ClusterGuest, LibvirtAnswers
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from kvmha.policy.cluster_snapshot import Resource
    from kvmha.policy.pool_state import PoolState
    from kvmha.policy.site_status import SiteStatus
    from kvmha.policy.stopped_resources import StoppedResource

WELL, REDUCED, BAD, UNKNOWN = "well", "reduced", "bad", "unknown"

ROOM = "room"

NOT_BACK, NOT_PROTECTED = "it would not come back", "not protected"

NOT_ASKED = LibvirtAnswers()

DAY_S = 86_400.0
STALE_PROOF_S = 90 * DAY_S
"""A fencing that worked longer ago than this proves little: firmware, cables and passwords have changed since."""


class ProtectionPoint(Record):
    """One thing that protection consists of."""

    name: str
    level: str
    said: str
    remedy: str = ""
    """What to do, or which command tells more; empty if all is well, or if the sentence says it itself."""


class GuestProtection(Record):
    """A guest: where it runs, and its outage if its node died now."""

    name: str
    nodes: tuple[str, ...]
    state: str
    """running, stopped, away (at the standby), failed, lost (with a node that was not fenced), or what is under way."""
    usual_s: float | None = None
    """Until its start has ended, or until it answers where a description says how long it boots."""
    limit_s: float | None = None
    is_within: bool | None = None
    said: str = ""
    """What the time is counted to, or why there is none; of a guest that does not run, the reason."""
    wait: str = ""
    """How much of that time it waits for which guests of its field ``after``."""
    run_state: str = ""
    """What it does, in a word of policy.run_state: a guest whose ``state`` is running may be paused, or frozen."""
    remark: str = ""
    """Why that is its run state, or what else its monitor says."""

    @property
    def shown_state(self) -> str:
        """Its state for people."""
        if self.run_state == run_state.WAITING and self.state.startswith("waits"):
            return self.state.replace("waits", run_state.WAITING, 1)
        word = "runs twice" if self.run_state == run_state.TWICE else self.run_state or self.state
        is_unmanaged = self.state.endswith(", unmanaged") and self.run_state not in ("", run_state.BLOCKED)
        return f"{word}, unmanaged" if is_unmanaged else word


class ProtectionStatus(Record):
    """The protection of the cluster: all points, and all guests."""

    points: tuple[ProtectionPoint, ...]
    guests: tuple[GuestProtection, ...]
    pools: tuple[PoolState, ...] = ()
    """The numbers behind the points of the pools."""
    site: SiteStatus | None = None
    """Those behind the point of a second site."""
    double_runs: tuple[str, ...] = ()
    """The guests that run on more than one node."""
    failed_rules: tuple[str, ...] = ()
    """The rules of the cluster's check that count for the status, and have found something."""

    @property
    def level(self) -> str:
        """The worst of all points; what is unknown counts as reduced."""
        levels = {point.level for point in self.points}
        return BAD if BAD in levels else REDUCED if levels & {REDUCED, UNKNOWN} else WELL

    def with_point(self, point: ProtectionPoint | None) -> ProtectionStatus:
        """Return the same with one point in the place of its namesake."""
        if point is None:
            return self
        return self.replace(points=tuple(point if old.name == point.name else old for old in self.points))


def judge_protection(
    snapshot: ClusterSnapshot, *, now: float | None = None, losses: int = 1, starting: Collection[str] = (),
    answers: LibvirtAnswers = NOT_ASKED,
) -> ProtectionStatus:  # fmt: skip
    """Return how well a cluster is protected; ``now`` is in seconds since the epoch.

    ``losses`` is after how many nodes at a time there has to be room for the guests; ``starting`` are the resources
    that Pacemaker is about to start.
    """
    down = stopped_resources.find_stopped(snapshot, starting)
    seen = list_cluster_guests(snapshot)
    states = {guest.name: run_state.judge_run_state(guest, answers) for guest in seen}
    twice = [guest for guest in seen if states[guest.name][0] == run_state.TWICE]
    points = (
        _nodes_point(snapshot),
        _quorum_point(snapshot),
        *_management_point(snapshot),
        _fencing_point(snapshot, now),
        _room_point(snapshot, losses),
        *_apart_point(snapshot),
        *_disks_point(snapshot),
        *_firmware_point(snapshot, now),
        *_split_point(snapshot),
        *_backup_point(snapshot, now),
        _actions_point(snapshot, twice, answers),
        *_constraints_point(snapshot, now),
        *_resources_point(snapshot, down),
    )
    failovers = {
        node.name: failover.predict_failover(snapshot, FailureEvent(dead=(node.name,))) for node in snapshot.members
    }
    reasons = {**stopped_resources.find_kept_stopped(snapshot), **{resource.name: resource.said for resource in down}}
    guests = tuple(_judge_guest(snapshot, guest, failovers, reasons.get(guest.name, "")) for guest in snapshot.guests)
    if any(any(guest.missing.values()) for guest in snapshot.guests):
        cluster = placement.cluster_from_snapshot(snapshot)
        guests = tuple(_with_missing_files(cluster, guest) for guest in guests)
    guests = tuple(_with_run_state(guest, *states[guest.name]) for guest in guests)
    return ProtectionStatus(points=points, guests=guests, double_runs=tuple(guest.name for guest in twice))


def list_cluster_guests(snapshot: ClusterSnapshot) -> tuple[ClusterGuest, ...]:
    """Return what the cluster knows of each guest's run state."""
    remarks: dict[str, list[tuple[str, str]]] = {}
    for failure in (each for each in snapshot.failures if each.rc in DEGRADED):
        remarks.setdefault(failure.resource, []).append((failure.node, failure.reason))
    return tuple(
        ClusterGuest(
            name=guest.name, nodes=guest.nodes, pending=guest.pending, is_lost=_is_lost(snapshot, guest),
            is_failed=guest.is_failed, is_blocked=guest.is_blocked, has_failed_migration=guest.has_failed_migration,
            remark=run_state.find_remark(remarks.get(guest.name, ()), guest.nodes),
        )
        for guest in snapshot.guests
    )  # fmt: skip


def _is_lost(snapshot: ClusterSnapshot, guest: Resource) -> bool:
    return bool(guest.nodes) and not any(stopped_resources.is_running_on(snapshot, name) for name in guest.nodes)


def _with_run_state(guest: GuestProtection, state: str, remark: str) -> GuestProtection:
    guest = guest.replace(run_state=state, remark=remark)
    if state not in (run_state.TWICE, run_state.GONE, run_state.BLOCKED):
        return guest
    message = f"{NOT_PROTECTED}: {remark or 'a failure has blocked it'}"
    return guest.replace(usual_s=None, is_within=False if guest.limit_s is not None else None, said=message)


def _constraints_point(snapshot: ClusterSnapshot, now: float | None) -> Iterable[ProtectionPoint]:
    """Say what kvmha has set for a time, if anything; the hold of a shutdown has a point of its own."""
    own = [each for each in snapshot.own_constraints if each.kind != own_constraints.SHUTDOWN]
    own.sort(key=lambda each: each.is_over(now))
    if own:
        message = "; ".join(f"{each.resource}: {each.describe(now)}" for each in own[:3]) + " ..." * (len(own) > 3)
        point = ProtectionPoint(name="constraints", level=WELL, said=message)
        yield point if own[0].is_over(now) else point.replace(level=REDUCED, remedy=own[0].remedy)


def _resources_point(snapshot: ClusterSnapshot, down: tuple[StoppedResource, ...]) -> Iterable[ProtectionPoint]:
    """Say what should run and does not, if anything; where all starts are delayed, the cause has the remedy."""
    if down:
        level = BAD if any(resource.code == stopped_resources.DOWN for resource in down) else REDUCED
        hold = stopped_resources.find_hold(snapshot, down[0].name)
        remedy = hold.remedy if hold else f"kvmha log --guest {down[0].name} shows its last actions"
        remedy = "" if stopped_resources.is_start_delayed(snapshot) else remedy
        yield ProtectionPoint(name="resources", level=level, said="; ".join(map(str, down)), remedy=remedy)


CLUSTER_SWITCHES = {
    "maintenance-mode": "no guest is watched or recovered",
    "stop-all-resources": "no guest is started",
}

NODE_REMEDIES = {
    "unclean": "wait until {node} is fenced; if that fails: kvmha cluster start --without {node}",
    "unclean, and its fencing has failed": "make sure that {node} has no power, at its plugs if need be, and only then "
    "run kvmha cluster start --without {node}",
    "offline": "bring {node} back (if it can be reached, kvmha log --node {node} shows its log)",
    "pending": "wait until {node} has joined",
    "in maintenance": "when the work is done: pcs node unmaintenance {node}",
    "in standby": "kvmha undrain {node}",
    "being updated": "kvmha update status shows how far the update of {node} is",
}


def _nodes_point(snapshot: ClusterSnapshot) -> ProtectionPoint:
    problems, remedies = [], []
    is_any_usable = any(node.is_usable for node in snapshot.members)
    for node in snapshot.nodes:
        state = (
            "unclean" if node.is_unclean else "offline" if not node.is_online else "pending" if node.is_pending
            else "in maintenance" if node.is_maintenance else "in standby" if node.is_standby else ""
        )  # fmt: skip
        state += ", and its fencing has failed" if node.is_unclean and node.has_failed_fencing else ""
        problems += [f"{node.name} is {state}"] if state else []
        # Until its update is done, its standby stays, also while it is offline; unless no other node can run guests.
        is_updated = node.name == snapshot.updated_node and node.is_standby and not node.is_unclean and is_any_usable
        remedies += [NODE_REMEDIES["being updated" if is_updated else state].format(node=node.name)] if state else []
    if not problems:
        return ProtectionPoint(name="nodes", level=WELL, said=f"{len(snapshot.nodes)} nodes are online")
    level = BAD if any(node.is_unclean for node in snapshot.nodes) else REDUCED
    point = ProtectionPoint(name="nodes", level=level, said=", ".join(problems), remedy="; ".join(remedies))
    missing = _awaited_nodes(snapshot)
    if not missing:
        return point
    message = f"{point.said}: the cluster waits for {', '.join(missing)}"
    return point.replace(said=message, remedy=cold_start.format_remedy(missing))


def _awaited_nodes(snapshot: ClusterSnapshot) -> list[str]:
    """Return the nodes that a cluster without quorum lacks."""
    missing = [node.name for node in snapshot.members if not node.is_online and not node.is_pending]
    # Before its election Pacemaker has every node offline, this one too.
    return missing if snapshot.is_quorate is False and any(node.is_online for node in snapshot.members) else []


def _management_point(snapshot: ClusterSnapshot) -> Iterable[ProtectionPoint]:
    """Say which running guests the cluster neither watches nor recovers, if any."""
    point = ProtectionPoint(name="management", level=BAD, said="")
    for name, effect in CLUSTER_SWITCHES.items():
        if snapshot.is_property_true(name):
            yield point.replace(
                said=f"{name} is set: {effect}", remedy=f"when the work is done: pcs property set {name}="
            )
            return
    # The cluster counts a blocked guest as unmanaged too; the point of the actions has its remedy.
    guests = [guest for guest in snapshot.guests if guest.nodes and not guest.is_managed and not guest.is_blocked]
    names = [guest.name for guest in guests]
    if guests:
        remedy = f"when the work is done: pcs resource meta {names[0]} is-managed= maintenance="
        if any(node.is_maintenance and node.name in guests[0].nodes for node in snapshot.nodes):
            remedy = NODE_REMEDIES["in maintenance"].format(node=guests[0].nodes[0])
        yield point.replace(
            said=_first_three([f"{name}: not managed, so not recovered" for name in names]), remedy=remedy
        )


def _quorum_point(snapshot: ClusterSnapshot) -> ProtectionPoint:
    point = _judge_quorum(snapshot)
    if point.level == WELL or _awaited_nodes(snapshot):
        return point
    return point.replace(remedy="kvmha quorum shows which nodes are needed")


def _judge_quorum(snapshot: ClusterSnapshot) -> ProtectionPoint:
    if snapshot.is_quorate is False:
        return ProtectionPoint(name="quorum", level=BAD, said="no quorum: nothing is started or fenced")
    settings, is_assumed = failover.quorum_settings(snapshot)
    online = [node.name for node in snapshot.members if node.is_online]
    is_mute = snapshot.is_device_alive is False
    judgement = quorum.judge_split(settings, [online], device_alive=not is_mute)
    verdict = judgement.parts[0]
    if is_assumed or snapshot.is_quorate is None:
        return ProtectionPoint(
            name="quorum", level=UNKNOWN, said="no corosync.conf found: the margin of votes is not known"
        )
    if not verdict.part.is_quorate:
        return ProtectionPoint(
            name="quorum", level=REDUCED, said=f"the cluster has quorum; by corosync.conf, {verdict.said[0]}"
        )
    if is_mute:
        return ProtectionPoint(
            name="quorum", level=REDUCED, said="; ".join(("the quorum device does not vote", *verdict.said))
        )
    # The last one of a pair has nobody to lose.
    if verdict.spare:
        return ProtectionPoint(name="quorum", level=WELL, said=f"{verdict.said[0]}; {verdict.spare} more may be lost")
    level = REDUCED if len(online) < len(settings.voters) or verdict.fatal else WELL
    return ProtectionPoint(name="quorum", level=level, said="; ".join(verdict.said))


def _fencing_point(snapshot: ClusterSnapshot, now: float | None) -> ProtectionPoint:
    point = ProtectionPoint(name="fencing", level=BAD, said="off: a guest of a lost node may run twice")
    if not snapshot.is_fencing_on:
        return point.replace(remedy="pcs property set stonith-enabled=true")
    disabled = [device.name for device in snapshot.resources if device.kind == FENCING and not device.is_wanted]
    enable = f"pcs stonith enable {' '.join(disabled)}" if disabled else ""
    bare = ", ".join(node.name for node in snapshot.members if not node.fencing and not node.has_watchdog_fencing)
    if bare:
        remedy = f"add a fence device for {bare}, or let the other nodes use the existing device (pcs constraint)"
        return point.replace(said=f"nothing can fence {bare}", remedy=enable or remedy)
    failed = {failure.resource for failure in snapshot.failures}
    devices = [resource for resource in snapshot.resources if resource.kind == FENCING]
    ill = [device.name for device in devices if device.is_failed or device.name in failed]
    if ill:
        remedy = f"kvmha fence prove shows why; then crm_resource --cleanup --resource {ill[0]}"
        return point.replace(said=f"{', '.join(ill)} failed", remedy=remedy)
    idle = [device.name for device in devices if not device.nodes]
    if idle:
        message = f"{', '.join(idle)}: stopped, so nothing monitors it"
        # While nothing is started, the cause stands above with its remedy.
        is_held = stopped_resources.is_start_delayed(snapshot) or snapshot.is_property_true("stop-all-resources")
        is_whole = all(node.is_usable for node in snapshot.members)
        remedy = f"pcs constraint shows what keeps {idle[0]} from the nodes" if is_whole and not is_held else ""
        return point.replace(level=REDUCED, said=message, remedy=enable or remedy)
    tried = _judge_trials(snapshot, now)
    if tried.level == BAD:
        return tried
    cycled = _judge_power_cycles(snapshot, now)
    return cycled.replace(
        level=REDUCED if REDUCED in (cycled.level, tried.level) else cycled.level,
        said=f"{cycled.said}; {tried.said}" if tried.said else cycled.said,
    )


def _judge_power_cycles(snapshot: ClusterSnapshot, now: float | None) -> ProtectionPoint:
    """Say how long ago each node was really fenced."""
    point = ProtectionPoint(name="fencing", level=WELL, said="proven on every node")
    # While a node is missing, one more without power may be the end of the cluster.
    is_whole = snapshot.is_quorate is not False and all(node.is_usable for node in snapshot.members)
    remedy = "kvmha fence prove --node {} --power-cycle" if is_whole else ""
    unproven = [node.name for node in snapshot.members if node.fenced_at is None]
    if unproven:
        message = f"the devices answer, and never switched off {', '.join(unproven)} in a test"
        return point.replace(level=REDUCED, said=message, remedy=remedy.format(unproven[0]))
    oldest = min(snapshot.members, key=lambda node: node.fenced_at or 0.0, default=None)
    if oldest is None or oldest.fenced_at is None or now is None:
        return point
    age_s = now - oldest.fenced_at
    point = point.replace(said=f"{point.said}; {oldest.name} was last fenced {fencing_proof.format_age(age_s)}")
    return point if age_s < STALE_PROOF_S else point.replace(level=REDUCED, remedy=remedy.format(oldest.name))


def _judge_trials(snapshot: ClusterSnapshot, now: float | None) -> ProtectionPoint:
    """Say what trying every path of every device has shown; nothing where there is none to try, or no clock."""
    if not snapshot.fence_paths or now is None:
        return ProtectionPoint(name="fencing", level=WELL, said="")
    judged = fencing_proof.judge_paths(snapshot.fence_paths, snapshot.fence_trials, now=now)
    is_proven, message = fencing_proof.summarize_proofs(judged, now=now)
    if is_proven is not False:
        return ProtectionPoint(name="fencing", level=WELL if is_proven else REDUCED, said=message)
    proven = {proof.path.target for proof in judged if proof.is_proven}
    untried = {proof.path.target for proof in judged if not proof.is_fresh}
    stranded = {proof.path.target for proof in judged} - proven - untried
    return ProtectionPoint(
        name="fencing",
        level=BAD if stranded else REDUCED,
        said=message,
        remedy="kvmha fence prove --show lists all paths",
    )


def _room_point(snapshot: ClusterSnapshot, losses: int) -> ProtectionPoint:
    short = placement.find_shortages(snapshot)
    if short:
        remedy = f"move a guest away: kvmha migrate {short[0].guests[0]} NODE"
        return ProtectionPoint(name=ROOM, level=BAD, said=short[0].said, remedy=remedy)
    plans = placement.n_plus_one(snapshot, losses)
    level = {True: WELL, False: BAD, None: UNKNOWN}[plans.holds]
    message = "; ".join(filter(None, (plans.said, placement.describe_unchecked(snapshot))))
    remedy = "set the sizes of guests and nodes (utilization hv_memory)" if level == UNKNOWN else ""
    return ProtectionPoint(name=ROOM, level=level, said=message, remedy=remedy)


def _apart_point(snapshot: ClusterSnapshot) -> Iterable[ProtectionPoint]:
    """Say which guests share a node although they are to be apart, and another node is free for one of them."""
    apart = {
        (pairing.resource, pairing.with_resource) for pairing in snapshot.pairings if -INFINITY < pairing.score < 0
    }
    problems = []
    for guest in (running for running in snapshot.guests if running.nodes):
        avoided = {other for pair in apart if guest.name in pair for other in pair if other != guest.name}
        beside = sorted(avoided & {resource.name for resource in snapshot.on(guest.nodes[0])})
        if not beside or (guest.name, beside[0]) not in apart:
            continue
        there = placement.cluster_from_snapshot(snapshot)
        free = [
            node.name for node in snapshot.members
            if not avoided & {resource.name for resource in snapshot.on(node.name)}
            and not placement.reasons_against(there, guest.name, node.name)
        ]  # fmt: skip
        if free:
            part = f"kvmha migrate {guest.name} {free[0]} separates them"
            problems.append(f"{guest.name} and {beside[0]} should run apart, and both run on {guest.nodes[0]} ({part})")
    if problems:
        yield ProtectionPoint(name="apart", level=REDUCED, said="; ".join(problems))


def _disks_point(snapshot: ClusterSnapshot) -> Iterable[ProtectionPoint]:
    disks = sorted({replica.disk for replica in snapshot.replicas})
    if not disks:
        return
    lacking = []
    for disk in disks:
        holders = {
            node
            for resource in snapshot.resources
            if _is_replica_of(snapshot, resource.name, disk)
            for node in resource.nodes
        }
        scores = snapshot.replica_scores(disk)
        well = [node for node, score in scores.items() if (score or 0) >= failover.UP_TO_DATE_SCORE and node in holders]
        if len(well) < 2:
            where = f"on {well[0]} alone" if well else "nowhere"
            lacking.append((BAD if not well else REDUCED, f"{disk} is up to date {where}"))
    if lacking:
        level = BAD if any(severity == BAD for severity, _ in lacking) else REDUCED
        message = "; ".join(message for _, message in lacking)
        yield ProtectionPoint(name="disks", level=level, said=message, remedy="kvmha drbd sync shows the progress")
    else:
        yield ProtectionPoint(
            name="disks", level=WELL, said=f"{len(disks)} DRBD resources are up to date on two nodes or more"
        )


def _firmware_point(snapshot: ClusterSnapshot, now: float | None) -> Iterable[ProtectionPoint]:
    """Say how old the copies of the running guests' UEFI variables and TPMs are, if any have such."""
    guests = [(guest.name, guest.firmware) for guest in snapshot.guests if guest.firmware and guest.nodes]
    if not guests or now is None:
        return
    cluster, problems = placement.cluster_from_snapshot(snapshot), []
    for name, record in guests:
        for node in (member.name for member in snapshot.members):
            copy = record.copies.get(node, 0)
            is_banned = any(reason.code == BANNED for reason in placement.reasons_against(cluster, name, node))
            if copy < record.generation and not is_banned:
                age = fencing_proof.format_age(now - copy)
                problems.append(f"{name}: {node} has {f'an older copy, made {age}' if copy else 'no copy'}")
    if problems:
        remedy = f"kvmha log --guest {problems[0].partition(':')[0]} shows why"
        yield ProtectionPoint(name="firmware", level=REDUCED, said=_first_three(problems), remedy=remedy)
        return
    name, record = max(guests, key=lambda guest: guest[1].generation)
    newest = f"last change: {name}, {fencing_proof.format_age(now - record.generation)}"
    message = f"UEFI variables and TPM of {format_count(len(guests), 'guest')} are on all their nodes; {newest}"
    yield ProtectionPoint(name="firmware", level=WELL, said=message)


def _split_point(snapshot: ClusterSnapshot) -> Iterable[ProtectionPoint]:
    """Say of a pair which node a split would leave, and whether it is the one to keep."""
    decided = survivor.choose_survivor(snapshot)
    choice = decided.choice
    if choice is None:
        return
    why = f"{choice.node} should survive a split ({choice.reasons[0]})"
    if decided.act == survivor.KEEP:
        yield ProtectionPoint(name="split", level=WELL, said=f"{why}, and will")
        return
    outlook = failover.predict_failover(snapshot, FailureEvent(cut=(choice.node,)))
    outcome = "it is left to chance" if "chance" in outlook.race else f"{' '.join(outlook.acting) or 'no node'} will"
    if outlook.acting == (choice.node,) and "chance" not in outlook.race:
        outcome = "will by so little that both may go down"
    wish = decided.said if decided.act == survivor.REFUSE else "run kvmha survivor --apply"
    yield ProtectionPoint(name="split", level=REDUCED, said=f"{why}, and {outcome}; {wish}")


def _backup_point(snapshot: ClusterSnapshot, now: float | None) -> Iterable[ProtectionPoint]:
    """Say how old the guests' backups are, if any are made."""
    states = backup_plan.judge_backups(snapshot, now=now) if now is not None else ()
    if not states or snapshot.backups is None or now is None:
        return
    places = backup_upkeep.judge_repositories(snapshot.backups, now=now)
    problems = (
        *(f"{place.address}: {place.problem}" for place in places if place.problem),
        *backup_plan.format_problems(states),
    )
    if problems:
        is_bad = any(place.damage for place in places) or not all(each.is_well or each.is_missing for each in states)
        level = BAD if is_bad else REDUCED
        yield ProtectionPoint(name="backup", level=level, said=_first_three(problems), remedy="kvmha backup status")
        return
    oldest = max((state for state in states if state.last), key=lambda state: state.age_s or 0.0, default=None)
    age = f"oldest backup: {oldest.guest}, {fencing_proof.format_age(oldest.age_s or 0.0)}" if oldest else "none runs"
    parts = [format_count(len(states), "guest"), age, backup_upkeep.format_done("verified", places[0].verified_age_s)]
    parts += [backup_upkeep.format_done("copied", place.copied_age_s) for place in places[1:]]
    yield ProtectionPoint(name="backup", level=WELL, said=", ".join(parts))


def _is_replica_of(snapshot: ClusterSnapshot, name: str, disk: str) -> bool:
    return any(replica.resource == name and replica.disk == disk for replica in snapshot.replicas)


ENDED_BY_RESUME = ("paused by an administrator", "paused after a revert to a snapshot", "suspended by the guest itself")


def _clear_command(snapshot: ClusterSnapshot, name: str) -> str:
    """Return what clears a failure. --cleanup would restart a running guest that has migrated (seen with 2.1.5)."""
    guest = next((guest for guest in snapshot.guests if guest.name == name), None)
    if guest is None:
        return f"crm_resource --cleanup --resource {name}"
    remarks = (each.reason for each in snapshot.failures if each.resource == name and each.rc in DEGRADED)
    if any(reason.endswith(ENDED_BY_RESUME) for reason in remarks):
        return f"kvmha guest resume {name}"
    return f"kvmha guest {'start' if guest.is_wanted else 'stop'} {name} (it only clears that)"


def _actions_point(
    snapshot: ClusterSnapshot, twice: Sequence[ClusterGuest], answers: LibvirtAnswers
) -> ProtectionPoint:
    pending = [f"{resource.name} {resource.pending.lower()}" for resource in snapshot.resources if resource.pending]
    failed = [
        f"{failure.resource} {failure.operation} on {failure.node}" + (f" ({failure.reason})" if failure.reason else "")
        for failure in snapshot.failures
    ]
    failed += [f"fencing of {node.name}" for node in snapshot.nodes if node.is_unclean and node.has_failed_fencing]
    stuck = [resource.name for resource in snapshot.resources if resource.is_blocked]
    problems = [
        f"{guest.name} runs on more than one node ({', '.join(run_state.find_copies(guest, answers))})"
        for guest in twice
    ]
    problems += [f"{len(stuck)} blocked: {_first_three(stuck)}"] if stuck else []
    problems += [f"{len(failed)} failed: {_first_three(failed)}"] if failed else []
    problems += [f"{len(pending)} under way: {_first_three(pending)}"] if pending else []
    if not problems:
        return ProtectionPoint(name="actions", level=WELL, said="nothing failed, nothing is under way")
    level = BAD if twice or stuck else REDUCED
    broken = [*(guest.name for guest in twice), *stuck, *(failure.resource for failure in snapshot.failures)]
    remedy = f"kvmha log --guest {broken[0]} shows why" if broken else ""
    remedy += f"; then {_clear_command(snapshot, broken[0])}" if broken and not twice else ""
    for node in run_state.find_strays(twice[0], answers)[:1] if twice else ():
        remedy = f"at once, on {node}: virsh destroy {twice[0].name}; then check the guest's file systems"
    return ProtectionPoint(name="actions", level=level, said="; ".join(problems), remedy=remedy)


def _first_three(items: Sequence[str]) -> str:
    return ", ".join(items[:3]) + (" ..." if len(items) > 3 else "")


def _judge_guest(
    snapshot: ClusterSnapshot, guest: Resource, looks: Mapping[str, failover.FailoverOutlook], reason: str
) -> GuestProtection:
    is_lost = _is_lost(snapshot, guest)
    standing = "lost" if is_lost else "failed" if guest.is_failed else "running" if guest.nodes else "stopped"
    state = (guest.pending.lower() or standing) + ("" if guest.is_managed else ", unmanaged")
    status = GuestProtection(name=guest.name, nodes=guest.nodes, state=state, limit_s=guest.limit_s)
    if is_lost or not guest.nodes:
        return status.replace(said=reason)
    if len(guest.nodes) != 1:
        return status
    obstacle = stopped_resources.find_recovery_obstacle(snapshot, guest)
    if obstacle:
        return status.replace(is_within=False if guest.limit_s is not None else None, said=f"{NOT_BACK}: {obstacle}")
    outlook = looks.get(guest.nodes[0])
    fencing = (
        next((planned for planned in outlook.fencings if planned.node == guest.nodes[0]), None)
        if outlook is not None
        else None
    )
    if fencing is None or fencing.fails:
        why = "without quorum" if outlook is not None and not outlook.acting else "its node cannot be fenced"
        return status.replace(is_within=False if guest.limit_s is not None else None, said=f"{NOT_BACK}: {why}")
    decided = action_times.time_of_decision(snapshot, action_times.time_to_detect_loss(snapshot))
    fenced = decided.plus(timing.TimeRange(least_s=fencing.least_s, usual_s=fencing.usual_s, most_s=fencing.most_s))
    recovery = timing.predict_guest_back(
        guest.name, fenced, boot_s=guest.boot_s, start_timeout_s=guest.start_timeout_s, start_s=guest.start_s,
        lock_s=guest.lock_s,
    )  # fmt: skip
    usual = round(recovery.back.usual_s, 1)
    within = None if guest.limit_s is None else usual <= guest.limit_s
    until = "until it answers" if guest.boot_s else "until it runs"
    locks = f"; its storage stays locked for {guest.lock_s:g} s" if guest.lock_s else ""
    return status.replace(usual_s=usual, is_within=within, said=until + locks)


def _with_missing_files(cluster: placement.PlacementCluster, guest: GuestProtection) -> GuestProtection:
    """Return the guest without a predicted time if no other node is known to have the files that its start needs."""
    if guest.usual_s is None:
        return guest
    obstacles = placement.find_missing_files(cluster, guest.name, without=guest.nodes[0])
    if not obstacles:
        return guest
    is_known = all(reason.numbers for reason in obstacles)
    message = NOT_BACK if is_known else "not known whether it would come back"
    return guest.replace(
        usual_s=None,
        is_within=False if is_known and guest.limit_s is not None else None,
        said=f"{message}: {'; '.join(reason.said for reason in obstacles)}",
    )
