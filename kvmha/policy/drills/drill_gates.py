"""Gates of a drill: what must hold before a fault is made on purpose.

Invariant: what is not known keeps a gate closed; a node is taken away only where the others keep quorum; and what may
harm is done to a node only where the others have room for its guests, and are proven to be able to fence it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvmha.policy import placement, quorum
from kvmha.policy.backups import backup_plan
from kvmha.policy.cluster.absent_nodes import describe_node
from kvmha.policy.cluster.cluster_snapshot import REDUCED, ClusterSnapshot
from kvmha.policy.fencing import fencing_levels, fencing_proof, level_proofs
from kvmha.policy.recovery import failover
from kvmha.policy.values.time_window import DAY_MIN, parse_window
from kvmha.problem import BAD, WELL, Problem
from kvmha.record import Record
from kvmha.remedy import advise, join

NODES = "nodes"
QUORUM = "quorum"
ROOM = "room"
FENCING = "fencing"
DISKS = "disks"
REST = "rest"
DRILLS = "drills"
MIGRATION = "migration"
PLACE = "place"
BACKUP = "backup"
WINDOW = "window"
REACH = "reach"
GATES = (NODES, QUORUM, ROOM, FENCING, DISKS, REST, DRILLS, MIGRATION, PLACE, BACKUP, WINDOW, REACH)
GATE_KEYS = ("name", "is_open", "said", "remedy")


class BackupState(Record):
    """Whether there is a backup as fresh as the operator demands."""

    is_fresh: bool
    said: str


class DrillContext(Record):
    """What matters for a drill beside the cluster itself."""

    here: str
    """The node from which it is run."""
    now: float
    minute: int
    """Of the local day."""
    window: str = ""
    """HH:MM-HH:MM, or nothing where none is demanded."""
    operations: Mapping[str, Mapping[str, str] | None] = {}
    """By node, what libvirt does with guests there and takes long: a move, a save; None for a node that says nothing
    of it."""
    unreached: Mapping[str, str] = {}
    """By node that does not answer, why."""
    drills: Mapping[str, str] = {}
    """By other node, the drill that is run from there; each takes its own node's lock before it asks the others, so
    that of two at the same time at least one sees the other."""
    backup: BackupState | None = None
    """None where none is demanded."""
    tests_fencing: bool = False
    """The drill proves a fencing level itself."""


def check_gates(
    snapshot: ClusterSnapshot, around: DrillContext, *, target: str, takes_node: bool, may_harm: bool = False
) -> tuple[Problem, ...]:
    """Return the gates of a drill on a node: for one that takes the node away, and one that interrupts what runs there,
    where a stop that fails afterwards takes the node away as well.
    """
    gates = [
        _nodes_gate(snapshot),
        _rest_gate(snapshot),
        _drills_gate(around.drills),
        _migration_gate(snapshot, around),
        check_quorum(snapshot, target if takes_node else ""),
        check_disks(snapshot),
    ]
    if takes_node:
        gates.append(_place_gate(target, around.here))
    if may_harm or takes_node:
        gates += (_room_gate(snapshot), _fencing_gate(snapshot, target, around))
    if around.backup is not None:
        gates.append(_backup_gate(around.backup))
    if around.window:
        gates.append(_window_gate(around.window, around.minute))
    return (*gates, _reach_gate(around.unreached))


def _closed(name: str, said: str, remedy: str) -> Problem:
    return Problem(code=name, level=BAD, said=said, remedy=remedy)


def join_gates(judgements: Iterable[tuple[Problem, ...]]) -> tuple[Problem, ...]:
    """Return the gates of several targets as one set: a gate is closed if it is closed for one of them."""
    by_name: dict[str, Problem] = {}
    for gate in (gate for gates in judgements for gate in gates):
        if gate.code not in by_name or (by_name[gate.code].is_well and not gate.is_well):
            by_name[gate.code] = gate
    return tuple(by_name.values())


def _nodes_gate(snapshot: ClusterSnapshot) -> Problem:
    away = [describe_node(snapshot, node) for node in snapshot.members if not node.is_usable]
    if len(snapshot.members) < 2:
        return _closed(NODES, "only one node", "a drill needs another node that goes on")
    if away:
        return _closed(NODES, ", ".join(said for said, _ in away), join("; ", (remedy for _, remedy in away)))
    return Problem(code=NODES, level=WELL, said="all nodes can run guests")


def find_failures(snapshot: ClusterSnapshot) -> list[str]:
    """Return a sentence for each operation that has failed and was not cleaned up."""
    return [
        f"{failure.resource} failed on {failure.node}" for failure in snapshot.failures if failure.rc not in REDUCED
    ]


def _rest_gate(snapshot: ClusterSnapshot) -> Problem:
    busy = [f"{resource.name} is {resource.pending.lower()}" for resource in snapshot.resources if resource.pending]
    blocked = [f"{resource.name} is blocked" for resource in snapshot.resources if resource.is_blocked]
    idle = [f"{guest.name} does not run" for guest in snapshot.guests if guest.is_wanted and not guest.nodes]
    loose = [f"{resource.name} is not managed" for resource in snapshot.resources if not resource.is_managed]
    problems = [*busy, *find_failures(snapshot), *blocked, *idle, *loose]
    if problems:
        message = "; ".join(problems[:3]) + (" ..." if len(problems) > 3 else "")
        return _closed(REST, message, "wait for its end, or fix it and clear the failure as kvmha status says")
    return Problem(code=REST, level=WELL, said="nothing failed, nothing is under way")


def _drills_gate(drills: Mapping[str, str]) -> Problem:
    if drills:
        message = "; ".join(f"{drill} is run from {node}" for node, drill in sorted(drills.items()))
        return _closed(
            DRILLS,
            message,
            "wait for its end, or end it with "
            + advise("kvmha drill abort", node=min(drills), place=f"on {min(drills)}"),
        )
    return Problem(code=DRILLS, level=WELL, said="no other node runs a drill")


def _reach_gate(unreached: Mapping[str, str]) -> Problem:
    if unreached:
        message = "; ".join(f"{node}: {why}" for node, why in unreached.items())
        remedy = "let root log in there by ssh without a password, and install kvmha there"
        if all("timed out" in why for why in unreached.values()):
            remedy = "check its load and its network, and try again"
        return _closed(REACH, message, remedy)
    return Problem(code=REACH, level=WELL, said="every node can be reached")


def _migration_gate(snapshot: ClusterSnapshot, around: DrillContext) -> Problem:
    """Judge moves, also those that somebody has ordered past the cluster, and all else that libvirt is busy with."""
    jobs = [
        f"{guest.name} is {guest.pending.lower()}" for guest in snapshot.guests if "migrat" in guest.pending.lower()
    ]
    silent = []
    for node in (member.name for member in snapshot.members):
        operations = around.operations.get(node)
        silent += [node] if operations is None else []
        jobs += [
            f"{operation} of {name} is under way on {node}" for name, operation in sorted((operations or {}).items())
        ]
    if jobs:
        message = "; ".join(jobs[:3]) + (" ..." if len(jobs) > 3 else "")
        return _closed(MIGRATION, message, "wait for its end; see " + advise("kvmha tasks") + ", and virsh domjobinfo")
    if silent:
        message = f"{', '.join(silent)}: not known whether a guest is migrating"
        return _closed(MIGRATION, message, "see the gate reach")
    return Problem(code=MIGRATION, level=WELL, said="no guest is migrating or being saved")


def judge_own_backups(snapshot: ClusterSnapshot, *, now: float) -> BackupState | None:
    """Return whether the backups that the cluster makes are fresh; None if it makes none."""
    states = backup_plan.judge_backups(snapshot, now=now)
    # The backup that follows a stop may wait for the night.
    problems = backup_plan.format_problems(state for state in states if state.is_missing or state.is_bad)
    message = "; ".join(problems) or "every guest has a fresh backup"
    return BackupState(is_fresh=not problems, said=message) if states else None


def _backup_gate(backup: BackupState) -> Problem:
    remedy = "" if backup.is_fresh else "make a backup first"
    return Problem(code=BACKUP, level=WELL if backup.is_fresh else BAD, said=backup.said, remedy=remedy)


def check_quorum(snapshot: ClusterSnapshot, lost: str) -> Problem:
    """Return the gate that the nodes that are online have quorum, without one that is named."""
    if not snapshot.is_quorate:
        return _closed(QUORUM, "the cluster has no quorum", advise("kvmha quorum", "shows why"))
    settings, is_assumed = failover.quorum_settings(snapshot)
    left = [node.name for node in snapshot.members if node.is_online and node.name != lost]
    if is_assumed:
        return _closed(QUORUM, "no corosync.conf is known", "run it on a node")
    device_alive = snapshot.is_device_alive is not False
    if not quorum.judge_split(settings, [left], device_alive=device_alive).parts[0].part.is_quorate:
        message = (
            f"without {lost} the others would have no quorum"
            if lost
            else "the nodes that are online would have no quorum"
        )
        return _closed(QUORUM, message, advise("kvmha quorum", "shows who would go on"))
    return Problem(code=QUORUM, level=WELL, said=f"quorum remains with {', '.join(left)}")


def _room_gate(snapshot: ClusterSnapshot) -> Problem:
    plans = placement.n_plus_one(snapshot)
    remedy = "" if plans.holds else "free some capacity"
    if plans.holds is None:
        names = [node.name for node in snapshot.members if node.memory_mib is None]
        names += [guest.name for guest in snapshot.guests if guest.memory_mib is None]
        remedy = f"set memory for {', '.join(names)} in cluster.yaml, or the utilization hv_memory"
    return Problem(code=ROOM, level=WELL if plans.holds is True else BAD, said=plans.said, remedy=remedy)


def _fencing_gate(snapshot: ClusterSnapshot, target: str, around: DrillContext) -> Problem:
    now = around.now
    if not snapshot.is_fencing_on:
        return _closed(FENCING, "fencing is off", fencing_levels.advise_fencing_on(snapshot))
    node = snapshot.node(target)
    levels = level_proofs.judge_node(snapshot, node) if node is not None else ()
    failed = [proof for proof in levels if proof.state == level_proofs.FAILED]
    if failed and not around.tests_fencing:
        remedy = advise("kvmha status", "says how to prove it again")
        return _closed(FENCING, level_proofs.describe_failure(failed[0]), remedy)
    paths = [path for path in snapshot.fence_paths if path.target == target]
    if not paths and node is not None and node.has_watchdog_fencing:
        return _watchdog_gate(
            target, is_proven=all(proof.state == level_proofs.PROVEN for proof in levels), around=around
        )
    judged = fencing_proof.judge_paths(paths, snapshot.fence_trials, now=now)
    is_proven, message = fencing_proof.summarize_proofs(judged, now=now)
    remedy = "" if is_proven else advise(f"kvmha fence prove --node {target}", place="on every node")
    return Problem(code=FENCING, level=WELL if is_proven is True else BAD, said=message, remedy=remedy)


def _watchdog_gate(target: str, *, is_proven: bool, around: DrillContext) -> Problem:
    """Judge a node that only its watchdog fences: there is no device to ask."""
    if is_proven or around.tests_fencing:
        return Problem(code=FENCING, level=WELL, said=f"its watchdog fences {target}")
    remedy = advise(f"kvmha drill run self-fencing --node {target} --destructive", "proves it")
    return _closed(FENCING, f"the watchdog of {target} is not proven", remedy)


def check_disks(snapshot: ClusterSnapshot) -> Problem:
    """Return the gate that every DRBD resource is up to date on two nodes."""
    disks = sorted({replica.disk for replica in snapshot.replicas})
    short = [disk for disk in disks if len(snapshot.up_to_date_nodes(disk)) < 2]
    if short:
        message = f"{', '.join(short)}: not up to date on two nodes"
        return _closed(DISKS, message, advise("kvmha drbd status", "shows the progress"))
    return Problem(code=DISKS, level=WELL, said="every DRBD resource is up to date on two nodes")


def _place_gate(target: str, here: str) -> Problem:
    if target == here:
        message = f"{target}: the drill is run from this node, which would go down with it"
        return _closed(PLACE, message, "run it on another node")
    return Problem(code=PLACE, level=WELL, said=f"the drill is run from {here}")


def _window_gate(window: str, minute: int) -> Problem:
    span = parse_window(window)
    if span is None:
        return _closed(WINDOW, f"invalid window: {window}", "write it as 22:00-04:00")
    first, last = span
    is_in = (minute - first) % DAY_MIN < (last - first) % DAY_MIN
    message = f"it is {minute // 60:02d}:{minute % 60:02d}, and the window is {window}"
    return Problem(code=WINDOW, level=WELL if is_in else BAD, said=message, remedy="" if is_in else "wait for it")
