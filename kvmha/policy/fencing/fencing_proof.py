"""Proof of fencing: the paths that there are, the results of testing them, and their age.

A path is one fence device, the node that it would fence, and the node that would have to use it. Invariant: a path
that was not tried, or too long ago, or with other options than its device has now, is never said to work; and of
several trials the last one counts, whatever the ones before it said.
"""

from __future__ import annotations

from kvmha.policy.values.formats import format_count
from kvmha.policy.values.units import CLOCK_AHEAD_S as CLOCK_AHEAD_S
from kvmha.policy.values.units import DAY_S
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.store.attributes import FENCE_TRIALS, LAST_FENCING

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from typing import Any, Final, Literal

    TrialState = Literal["on", "off", "answers", "failed"]


MOST_TRIES = 9
"""How often one command may try a path."""

FRESH_S = 2 * DAY_S
"""How long a trial counts: the timer tries every day, and may be late once."""


TIMES_KEPT = 9
"""How many times of answers are kept for each path, those of earlier days among them."""

SAID_LIMIT = 240

# What a trial found: the target's power, that the device answers without telling that, or nothing that would serve.
ON: Final = "on"
OFF: Final = "off"
ANSWERS: Final = "answers"
FAILED: Final = "failed"


class FencePath(Record):
    """One way to fence a node."""

    device: str
    target: str
    node: str
    """Who would use it."""
    options: str = ""
    """A short word for the options of its device, but for secrets: another one where they were changed."""

    @property
    def way(self) -> tuple[str, str, str]:
        """The path, whatever the options of its device."""
        return (self.device, self.target, self.node)


class FenceTrial(Record):
    """The result of testing one path."""

    device: str
    target: str
    node: str
    at: float
    """Seconds since the epoch."""
    state: TrialState
    seconds: tuple[float, ...] = ()
    """What each call took that was answered, the latest last."""
    start_s: float | None = None
    """What the agent took just before to say what it is, which asks no device: its own start. None: not measured."""
    said: str = ""
    """Why it failed."""
    cycled_at: float = 0.0
    """When its target was really switched off by it for a trial, and came back; 0 for never."""
    options: str = ""
    """With which the device was tried, as the path has them; empty for a trial of an earlier version."""

    @property
    def path(self) -> FencePath:
        """The path that was tried."""
        return FencePath(device=self.device, target=self.target, node=self.node, options=self.options)

    @property
    def is_good(self) -> bool:
        """Whether the device would have done it, as far as a question can tell."""
        return self.state != FAILED


class PathProof(Record):
    """A path with its last test."""

    path: FencePath
    trial: FenceTrial | None
    is_fresh: bool
    """It was tried, not too long ago, and as it is now."""
    is_changed: bool = False
    """Its device had other options when it was tried."""

    @property
    def is_proven(self) -> bool:
        """Whether it can be relied on."""
        return self.is_fresh and self.trial is not None and self.trial.is_good


def judge_paths(known: Iterable[FencePath], trials: Iterable[FenceTrial], *, now: float) -> tuple[PathProof, ...]:
    """Return what is known of each path; a trial from the future proves nothing."""
    last: dict[tuple[str, str, str], FenceTrial] = {}
    for trial in trials:
        before = last.get(trial.path.way)
        if before is None or trial.at >= before.at:
            last[trial.path.way] = trial
    proofs = []
    for path in known:
        tried = last.get(path.way)
        is_changed = tried is not None and tried.options not in ("", path.options)
        is_fresh = tried is not None and not is_changed and -CLOCK_AHEAD_S <= now - tried.at <= FRESH_S
        proofs.append(PathProof(path=path, trial=tried, is_fresh=is_fresh, is_changed=is_changed))
    return tuple(proofs)


def percentile(seconds: Sequence[float], percent: float) -> float:
    """Return the least of some times that is not exceeded by that part of them (the nearest rank); 0 for none."""
    if not seconds:
        return 0.0
    ordered = sorted(seconds)
    rank = max(-(-len(ordered) * percent // 100), 1)
    return ordered[int(rank) - 1]


def merge_trials(
    before: Iterable[FenceTrial], made: Iterable[FenceTrial], known: Iterable[FencePath]
) -> tuple[FenceTrial, ...]:
    """Return the last trial of each path that there still is, with the times of those before it."""
    last: dict[tuple[str, str, str], FenceTrial] = {}
    for trial in sorted((*before, *made), key=lambda trial: trial.at):
        earlier = last.get(trial.path.way, trial)
        if earlier is trial or earlier.options not in ("", trial.options):
            # What another device took, or has switched, says nothing of this one.
            earlier = trial.replace(seconds=())
        cycled = max(earlier.cycled_at, trial.cycled_at)
        start = earlier.start_s if trial.start_s is None else trial.start_s
        seconds = (*earlier.seconds, *trial.seconds)[-TIMES_KEPT:]
        last[trial.path.way] = trial.replace(seconds=seconds, start_s=start, cycled_at=cycled)
    return tuple(last[path.way] for path in known if path.way in last)


def format_trials(trials: Iterable[FenceTrial]) -> str:
    """Return one node's trials as the value of its attribute: short, since every node of the cluster keeps it."""
    return FENCE_TRIALS.render([_trial_row(trial) for trial in trials])


def _trial_row(trial: FenceTrial) -> list[Any]:
    seconds = list(trial.seconds[-TIMES_KEPT:])
    message = trial.said[:SAID_LIMIT]
    row = [trial.device, trial.target, int(trial.at), trial.state, seconds, message]
    if trial.options:
        return [*row, int(trial.cycled_at), trial.start_s, trial.options]
    if trial.start_s is not None:
        return [*row, int(trial.cycled_at), trial.start_s]
    return [*row, int(trial.cycled_at)] if trial.cycled_at else row


def parse_trials(node: str, text: str) -> tuple[FenceTrial, ...]:
    """Return the trials in a node's attribute; nothing for what is none, since what is not known is not proven."""
    return FENCE_TRIALS.load(text, lambda rows: tuple(_parse_trial(node, row) for row in rows)) or ()


def _parse_trial(node: str, row: Any) -> FenceTrial:
    # The last three came later.
    device, target, at, state, seconds, message, *rest = row
    later: list[Any] = [*rest, *(0.0, None, "")[len(rest) :]]
    cycled_at, start, options = later
    if state not in (ON, OFF, ANSWERS, FAILED):
        raise ValueError(state)
    return FenceTrial(
        device=str(device),
        target=str(target),
        node=node,
        at=float(at),
        state=state,
        seconds=tuple(float(duration) for duration in seconds),
        said=str(message),
        cycled_at=float(cycled_at),
        start_s=None if start is None else float(start),
        options=str(options),
    )


def power_cycle_trial(path: FencePath, *, at: float) -> FenceTrial:
    """Return what a real power cycle proves of a path: its device switches its target, and not only answers."""
    return FenceTrial(
        device=path.device, target=path.target, node=path.node, options=path.options, at=at, state=ON, cycled_at=at
    )


def format_fencing(node: str, at: float, paths: Iterable[FencePath]) -> str:
    """Return the value of LAST_FENCING: the time, and the options with which the node's devices have done it."""
    return " ".join((str(int(at)), *sorted({path.options for path in paths if path.target == node})))


def find_kept_fencing(
    node: str, attributes: Mapping[str, str], paths: Sequence[FencePath], trials: Iterable[FenceTrial]
) -> float:
    """Return when a node was last switched off by the devices that it has now; 0 if nothing is kept of that."""
    text = LAST_FENCING.find(attributes)
    at = text.partition(" ")[0][:12]
    kept = float(at) if at.isdecimal() and text == format_fencing(node, float(at), paths) else 0.0
    return max([kept, *(trial.cycled_at for trial in trials if trial.target == node and trial.path in paths)])


def parse_node_trials(attributes: Mapping[str, Mapping[str, str]]) -> tuple[FenceTrial, ...]:
    """Return the trials of all nodes, from the attributes of each."""
    return tuple(
        trial for node, values in sorted(attributes.items()) for trial in parse_trials(node, FENCE_TRIALS.find(values))
    )


def summarize_proofs(judged: Sequence[PathProof], *, now: float) -> tuple[bool | None, str]:
    """Return whether every path is proven (None where some was not tried lately), and one sentence on that."""
    bad = [proof for proof in judged if proof.is_fresh and not proof.is_proven]
    if bad:
        path = bad[0].path
        trial = bad[0].trial
        more = f", and {format_count(len(bad) - 1, 'more path')}" if len(bad) > 1 else ""
        why = trial.said if trial is not None else ""
        return False, f"{path.node} cannot fence {path.target} by {path.device}: {why}{more}"
    changed = [proof.path for proof in judged if proof.is_changed]
    if changed:
        message = f"{changed[0].device}: changed since {changed[0].node} tested it"
        return None, with_remedy(message, advise("kvmha fence prove", "tests it again"))
    stale = [proof for proof in judged if not proof.is_fresh]
    if stale:
        ever = [proof for proof in stale if proof.trial is not None]
        message = f"{len(stale)} of {len(judged)} paths not tested in the last {FRESH_S / DAY_S:.0f} days"
        which = (ever or stale)[0].path
        return None, with_remedy(
            f"{message}, such as {which.device} from {which.node}", "run " + advise("kvmha fence prove")
        )
    if not judged:
        return None, "no fence path to test"
    oldest = max(now - proof.trial.at for proof in judged if proof.trial is not None)
    paths = f"all {len(judged)} paths" if len(judged) > 1 else "1 path"
    return True, f"{paths} answered in the last {_format_span(oldest)}"


def _format_span(seconds: float) -> str:
    """Return a time in words, rounded up, to follow "in the last"."""
    minutes = max(int(-(-seconds // 60)), 1)
    if minutes >= 120:
        return f"{-(-minutes // 60)} hours"
    return "minute" if minutes == 1 else f"{minutes} minutes"
