"""Which fencing levels of a node are proven to stop it, and how the others can be.

Invariant: a proof of one level never counts for another. Pacemaker does not say which level has fenced, and a power
strip or a watchdog "succeeds" whatever the node does; so a real fencing counts only for an only level of another kind.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Literal

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, NodeFenceDevice
from kvmha.policy.fencing import fencing_levels, level_tests
from kvmha.policy.fencing.fencing_levels import ISOLATES, RESETS, Level
from kvmha.policy.fencing.fencing_proof import FencePath, FenceTrial
from kvmha.policy.fencing.level_tests import LevelTest
from kvmha.policy.fencing.power_agents import STRIP_AGENTS
from kvmha.policy.values.units import DAY_S
from kvmha.record import Record

# How a level is proven: by kvmha fence prove --power-cycle, by that drill, or by the cluster's own fencing.
ProofMethod = Literal["power-cycle", "self-fencing", "fencing"]
POWER_CYCLE: Final = "power-cycle"
SELF_FENCING: Final = "self-fencing"
REAL_FENCING: Final = "fencing"

LevelProofState = Literal["proven", "failed", "unfinished", "untested"]
PROVEN: Final = "proven"
FAILED: Final = "failed"
UNFINISHED: Final = "unfinished"
UNTESTED: Final = "untested"

STALE_PROOF_S = 90 * DAY_S
"""A fencing that worked longer ago than this proves little: firmware, cables and passwords have changed since."""


class LevelProof(Record):
    """What is known of one level of a node."""

    target: str
    level: int
    devices: tuple[str, ...]
    """Those that stop the node."""
    method: ProofMethod
    state: LevelProofState = UNTESTED
    at: float | None = None
    """When it came into that state, in seconds since the epoch."""
    said: str = ""
    """Why its test has failed."""
    off_s: float | None = None
    """What its devices took to switch the node off, where that was measured."""


def judge_node(snapshot: ClusterSnapshot, node: Node) -> tuple[LevelProof, ...]:
    """Return what is known of the levels of a node of a snapshot."""
    levels = fencing_levels.list_levels(snapshot, node.name)
    tests = level_tests.parse_tests(node.name, node.attributes)
    return judge_levels(node.name, levels, snapshot.fence_paths, snapshot.fence_trials, tests, fenced_at=node.fenced_at)


def judge_levels(
    target: str,
    levels: Sequence[Level],
    paths: Sequence[FencePath],
    trials: Sequence[FenceTrial],
    tests: Sequence[LevelTest],
    *,
    fenced_at: float | None,
) -> tuple[LevelProof, ...]:
    """Return what is known of each level that can be proven; ``fenced_at`` is the node's last real fencing."""
    proofs = []
    for level in levels:
        method, devices = _choose_method(level)
        if not devices or (method == REAL_FENCING and len(levels) > 1):
            continue
        options = find_options(target, devices, paths)
        proof = LevelProof(target=target, level=level.number, devices=tuple(options), method=method)
        proof = _apply_tests(proof, options, tests, cycled_at=_find_earlier_cycle(target, options, trials))
        is_blind = method == SELF_FENCING or any(device.agent in STRIP_AGENTS for device in devices)
        counts = fenced_at is not None and len(levels) == 1 and not is_blind and proof.state != FAILED
        if counts and (proof.at is None or (fenced_at or 0.0) > proof.at):
            proof = proof.replace(state=PROVEN, at=fenced_at)
        proofs.append(proof)
    return tuple(proofs)


def list_resetting(levels: Iterable[Level]) -> tuple[NodeFenceDevice, ...]:
    """Return the devices that the drill self-fencing proves."""
    chosen = map(_choose_method, levels)
    return tuple(device for method, devices in chosen if method == SELF_FENCING for device in devices)


def find_options(target: str, devices: Iterable[NodeFenceDevice], paths: Iterable[FencePath]) -> dict[str, str]:
    """Return by device the word for its options, as a test keeps them."""
    words = {path.device: path.options for path in paths if path.target == target}
    return {device.name: words.get(device.name, "") for device in devices}


def describe_failure(proof: LevelProof) -> str:
    """Return a sentence on a level whose test has failed."""
    return f"level {proof.level} of {proof.target} ({', '.join(proof.devices)}) failed its test: {proof.said}"


def _choose_method(level: Level) -> tuple[ProofMethod, tuple[NodeFenceDevice, ...]]:
    """Return how a level is proven, and its devices that stop the node; none if it only confirms or permits."""
    if level.switches:
        return POWER_CYCLE, level.switches
    if level.of_kind(RESETS):
        return SELF_FENCING, level.of_kind(RESETS)
    return REAL_FENCING, level.of_kind(ISOLATES)


def _apply_tests(
    proof: LevelProof, options: dict[str, str], tests: Iterable[LevelTest], *, cycled_at: float
) -> LevelProof:
    """Return the proof after the tests of its devices, and after a power cycle that an earlier version has run."""
    related = [test for test in tests if not test.options.keys().isdisjoint(options)]
    if cycled_at > max((max(test.at, test.ended_at) for test in related), default=0.0):
        return proof.replace(state=PROVEN, at=cycled_at)
    for test in related:
        if test.result == level_tests.FAILED:
            return proof.replace(state=FAILED, at=test.ended_at, said=test.said)
    for test in related:
        if test.result == level_tests.BEGUN:
            return proof.replace(state=UNFINISHED, at=test.at)
    for test in related:
        # One drill proves all watchdogs of a node; of several outlets, none is enough alone.
        is_among = proof.method == SELF_FENCING and options.items() <= test.options.items()
        if test.options == options or is_among:
            return proof.replace(state=PROVEN, at=test.ended_at, off_s=round(sum(test.off_s.values()), 2) or None)
    return proof


def _find_earlier_cycle(target: str, options: dict[str, str], trials: Iterable[FenceTrial]) -> float:
    """Return when all these devices, with these options, have switched the node in one power cycle; 0 for never."""
    switched: dict[float, dict[str, str]] = {}
    for trial in trials:
        if trial.target == target and trial.cycled_at:
            switched.setdefault(trial.cycled_at, {})[trial.device] = trial.options
    return max((at for at, used in switched.items() if options.items() <= used.items()), default=0.0)
