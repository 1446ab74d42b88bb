"""Whether each node can be fenced, and how well that is proven."""

from __future__ import annotations

from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import FENCING, ClusterSnapshot
from kvmha.policy.drills import drill_gates
from kvmha.policy.fencing import fencing_levels, fencing_proof, level_proofs
from kvmha.policy.fencing.level_proofs import FAILED, POWER_CYCLE, PROVEN, REAL_FENCING, UNFINISHED, LevelProof
from kvmha.policy.values.formats import format_age, format_list
from kvmha.problem import BAD, REDUCED, WELL, Problem
from kvmha.remedy import advise, join


def judge_fencing(snapshot: ClusterSnapshot, now: float | None, here: str = "") -> Problem:
    """Say what keeps a node from being fenced, or else how that is proven; the remedy is read on ``here``."""
    point = Problem(code="fencing", level=BAD, said="off: a guest of a lost node may run twice")
    if not snapshot.is_fencing_on:
        return point.replace(remedy=fencing_levels.advise_fencing_on(snapshot))
    disabled = [device.name for device in snapshot.resources if device.kind == FENCING and not device.is_wanted]
    enable = advise(("pcs", "stonith", "enable", *disabled)) if disabled else ""
    bare = ", ".join(node.name for node in snapshot.members if not node.fencing and not node.has_watchdog_fencing)
    if bare:
        remedy = f"add a fence device for {bare}, or let the other nodes use the existing device (pcs constraint)"
        return point.replace(said=f"nothing can fence {bare}", remedy=enable or remedy)
    levels = [proof for node in snapshot.members for proof in level_proofs.judge_node(snapshot, node)]
    wrong = [proof for proof in levels if proof.state == FAILED]
    if wrong:
        condition = "when its options and cables are corrected:"
        remedy = _advise_test(snapshot, levels, wrong[0], now, here, condition=condition)
        return point.replace(said="; ".join(map(level_proofs.describe_failure, wrong)), remedy=remedy)
    failed = {failure.resource for failure in snapshot.failures}
    devices = [resource for resource in snapshot.resources if resource.kind == FENCING]
    ill = [device.name for device in devices if device.is_failed or device.name in failed]
    if ill:
        remedy = advise("kvmha fence prove", "shows why") + "; the device is started again when it answers"
        return point.replace(said=f"{', '.join(ill)} failed", remedy=remedy, part="fence device", subjects=tuple(ill))
    idle = [device.name for device in devices if not device.nodes]
    if idle:
        message = f"{', '.join(idle)}: stopped, so nothing monitors it"
        # While nothing is started, the cause stands above with its remedy.
        is_held = stopped_resources.is_start_delayed(snapshot) or snapshot.is_property_true("stop-all-resources")
        is_whole = all(node.is_usable for node in snapshot.members)
        remedy = (
            advise("pcs constraint", f"shows what keeps {idle[0]} from the nodes") if is_whole and not is_held else ""
        )
        return point.replace(level=REDUCED, said=message, remedy=enable or remedy, subjects=tuple(idle))
    tried = _judge_trials(snapshot, now)
    if tried.level == BAD:
        return tried
    cycled = _judge_levels(snapshot, levels, now, here)
    is_well = cycled.level == tried.level == WELL
    return cycled.replace(
        level=WELL if is_well else REDUCED,
        said=join("; ", filter(None, (cycled.said, tried.said))),
        remedy=tried.remedy or cycled.remedy,
        summary=cycled.said if is_well else "",
    )


def _judge_levels(snapshot: ClusterSnapshot, levels: list[LevelProof], now: float | None, here: str) -> Problem:
    """Say which levels have really stopped their nodes, and how long ago."""
    has_levels = len({proof.target for proof in levels}) < len(levels)
    point = Problem(code="fencing", level=WELL, said=f"{'each level is ' if has_levels else ''}proven on every node")
    unproven = [proof for proof in levels if proof.state != PROVEN]
    if unproven:
        # A first level goes first: the cluster relies on it in the tests of the others.
        first = min(unproven, key=lambda proof: (proof.level, proof.target == here))
        message = _describe_unproven(levels, unproven, has_levels=has_levels)
        return point.replace(level=REDUCED, said=message, remedy=_advise_test(snapshot, levels, first, now, here))
    oldest = min(levels, key=lambda proof: proof.at or 0.0, default=None)
    if oldest is None or oldest.at is None or now is None:
        return point
    age_s = now - oldest.at
    by_level = f" by level {oldest.level}" if has_levels else ""
    age = format_age(age_s)
    point = point.replace(said=f"{point.said}; {oldest.target} was last fenced{by_level} {age}")
    if age_s < level_proofs.STALE_PROOF_S:
        return point
    return point.replace(level=REDUCED, remedy=_advise_test(snapshot, levels, oldest, now, here))


def _describe_unproven(levels: list[LevelProof], unproven: list[LevelProof], *, has_levels: bool) -> str:
    unfinished = [proof for proof in unproven if proof.state == UNFINISHED]
    ending = f"; the test of {_name_levels(unfinished)} has not ended with a result" if unfinished else ""
    if has_levels:
        proven = _name_levels([proof for proof in levels if proof.state == PROVEN]) or "no level"
        return f"proven: {proven}; not proven: {_name_levels(unproven)}{ending}"
    nodes = ", ".join(proof.target for proof in unproven)
    if all(proof.method == level_proofs.SELF_FENCING for proof in unproven):
        return f"the watchdogs never reset {nodes} in a test{ending}"
    return f"the devices answer, but never switched off {nodes} in a test{ending}"


def _name_levels(proofs: list[LevelProof]) -> str:
    """Return such words as "level 1 of n1, n2 and level 2 of n1"."""
    return format_list(
        f"level {number} of {', '.join(proof.target for proof in proofs if proof.level == number)}"
        for number in sorted({proof.level for proof in proofs})
    )


def _advise_test(
    snapshot: ClusterSnapshot,
    levels: list[LevelProof],
    proof: LevelProof,
    now: float | None,
    here: str,
    *,
    condition: str = "",
) -> str:
    """Return the test of a level, on a node that may use its devices."""
    # While a node is missing, one more without power may be the end of the cluster.
    if snapshot.is_quorate is False or not all(node.is_usable for node in snapshot.members):
        return ""
    target = proof.target
    testers = [node.name for node in snapshot.members if node.name != target]
    command = f"kvmha drill run self-fencing --node {target} --destructive"
    if proof.method == POWER_CYCLE:
        ways = {path.way for path in snapshot.fence_paths}
        testers = [node for node in testers if all((device, target, node) in ways for device in proof.devices)]
        first = next(each for each in levels if each.target == target and each.method == POWER_CYCLE)
        level = "" if first == proof else f" --level {proof.level}"
        command = f"kvmha fence prove --node {target} --power-cycle{level}"
    if proof.method == REAL_FENCING or not testers:
        return advise(f"pcs stonith fence {target}", condition=f"when {target} runs no guest:")
    tester = here if here in testers else testers[0]
    no_jobs: dict[str, dict[str, str]] = {node.name: {} for node in snapshot.members}
    context = drill_gates.DrillContext(here=tester, now=now or 0.0, minute=0, operations=no_jobs, tests_fencing=True)
    context = context.replace(backup=drill_gates.judge_own_backups(snapshot, now=context.now))
    gates = drill_gates.check_gates(snapshot, context, target=target, takes_node=True)
    return advise(
        command,
        node="" if tester == here else tester,
        condition=condition or ("" if all(gate.is_well for gate in gates) else "when all else is well:"),
    )


def _judge_trials(snapshot: ClusterSnapshot, now: float | None) -> Problem:
    """Say what trying every path of every device has shown; nothing where there is none to try, or no clock."""
    if not snapshot.fence_paths or now is None:
        return Problem(code="fencing", level=WELL, said="")
    judged = fencing_proof.judge_paths(snapshot.fence_paths, snapshot.fence_trials, now=now)
    is_proven, message = fencing_proof.summarize_proofs(judged, now=now)
    if is_proven is not False:
        return Problem(code="fencing", level=WELL if is_proven else REDUCED, said=message)
    proven = {proof.path.target for proof in judged if proof.is_proven}
    untried = {proof.path.target for proof in judged if not proof.is_fresh}
    stranded = {proof.path.target for proof in judged} - proven - untried
    return Problem(
        code="fencing",
        level=BAD if stranded else REDUCED,
        said=message,
        remedy=advise("kvmha fence prove", "tests all paths again"),
    )
