"""kvmha fence: prove that fencing works before it is needed.

Each node tries its own paths, with the options and secrets that it has, and writes the results into a node attribute of
its own in the cluster, where all others read them. Other nodes do so at once where root can log in by ssh; where not,
their timers have done it, and the results are shown with their age.
"""

from __future__ import annotations

import json
import sys

from kvmha import alert
from kvmha.alert import Alert, power_on
from kvmha.cli import fence_power_cycle, output
from kvmha.cli.arguments.fence import MAX_COUNT
from kvmha.cli.messages import own_node
from kvmha.errors import UserError
from kvmha.gather import fence_trials
from kvmha.host import CommandError
from kvmha.policy import fencing_proof
from kvmha.record import plain
from kvmha.tools import crm_mon, ssh
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence

    from kvmha.cluster.facts import Facts
    from kvmha.host import Host
    from kvmha.policy.fencing_proof import FenceTrial, PathProof

UNPROVEN = 1
"""The exit code if any path is not proven."""

MAYBE_OFF = 1
"""The exit code if a node may still be without power."""

ALERT_TIMEOUT_S = 30.0
STATUS_TIMEOUT_S = 20.0

REMOTE_TIMEOUT_S = 300.0
"""Seconds for another node to try all its paths."""


def handler(args: argparse.Namespace, host: Host) -> int:
    """Try the paths of this node and of the others, keep the results, and print them for every path."""
    count = _parse_count(args.count)
    fence_power_cycle.check_options(args)
    facts = _gather_facts(host)
    paths = _choose_paths(facts, args.node)
    own_name = own_node(host, facts.node_names)
    not_asked: dict[str, str] = {}
    if not args.show:
        _try_here(host, facts, own_name, [path for path in paths if path.node == own_name], count)
        if not args.here:
            other_nodes = [node for node in facts.node_names if node != own_name]
            not_asked = {node: why for node in other_nodes if (why := _have_node_try(host, node, args, count))}
        facts = _gather_facts(host)
    cycle = fence_power_cycle.run(args, host, facts, own_name) if args.power_cycle else None
    facts = _gather_facts(host) if cycle is not None else facts
    shown_paths = [path for path in paths if path.node == own_name] if args.here else paths
    now = host.wall_clock()
    judged = fencing_proof.judge_paths(shown_paths, fence_trials.recorded_trials(facts), now=now)
    if args.json:
        extra = {"power_cycle": cycle.told} if cycle is not None else {}
        print(json.dumps({**_paths_as_json(judged, not_asked, now=now), **extra}, indent=2))
    else:
        output.print_table(COLUMNS, _table_rows(judged, now=now))
        for line in _result_lines(judged, not_asked, now=now):
            print(line)
    has_passed = cycle is None or cycle.has_passed
    return 0 if has_passed and judged and all(judgement.is_proven for judgement in judged) else UNPROVEN


def switch_on(args: argparse.Namespace, host: Host) -> int:
    """Switch the noted nodes on, and print the result for each."""
    results = power_on.power_on_noted_nodes(host)
    if args.json:
        print(json.dumps(results, indent=2))
    else:
        for node, reason in results.items():
            print(f"{node}: may still be off: {reason}" if reason else f"{node}: switched on")
        if not results:
            print("no fenced node is waiting to be switched on")
    return MAYBE_OFF if any(results.values()) else 0


def _parse_count(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= MAX_COUNT:
        raise UserError(f"--count: invalid number: {text} (expected 1 to {MAX_COUNT})")
    return int(text)


def _gather_facts(host: Host) -> Facts:
    try:
        return fence_trials.gather_facts(host)
    except CommandError as error:
        raise no_answer_error(error) from None


def _choose_paths(facts: Facts, node: str | None) -> tuple[fencing_proof.FencePath, ...]:
    paths = fence_trials.fence_paths(facts)
    if not paths:
        raise UserError("no fence device to try (pcs stonith create makes one)")
    if node is None:
        return paths
    chosen = tuple(path for path in paths if path.target == node)
    if not chosen:
        targets = ", ".join(dict.fromkeys(path.target for path in paths))
        raise UserError(f"--node: no fence device for {node} (fence devices for: {targets})")
    return chosen


def _try_here(host: Host, facts: Facts, own_name: str, own_paths: list[fencing_proof.FencePath], count: int) -> None:
    for name in sorted({path.device for path in own_paths}):
        print(f"trying {name} from {own_name}", file=sys.stderr, flush=True)
    status = _query_status(host)
    online = [node.name for node in status.nodes if node.is_online] if status is not None else []
    trials = fence_trials.try_paths(host, facts, own_paths, count=count, running=online)
    fence_trials.record_trials(host, own_name, facts, trials)
    if status is not None:
        fence_trials.record_fencings(host, facts, status)
    for trial in trials:
        if not trial.is_good:
            alert.send(host, _failure_alert(trial), seconds=ALERT_TIMEOUT_S)


def _query_status(host: Host) -> crm_mon.ClusterStatus | None:
    try:
        return crm_mon.query(host, timeout=STATUS_TIMEOUT_S)
    except CommandError:
        return None


def _failure_alert(trial: FenceTrial) -> Alert:
    return Alert(
        kind="fence-path-failed", subject=trial.target, facts={"device": trial.device, "node": trial.node},
        sentence=f"{trial.target}: cannot be fenced from {trial.node} by {trial.device}: {trial.said}",
    )  # fmt: skip


def _have_node_try(host: Host, node: str, args: argparse.Namespace, count: int) -> str:
    """Have another node try its paths; return why it did not, or nothing."""
    print(f"trying the devices of {node}", file=sys.stderr, flush=True)
    command = ["kvmha", "fence", "prove", "--here", "--json", "--count", str(count)]
    command += ["--node", args.node] if args.node else []
    try:
        done = host.run(*ssh.argv(node, *command), timeout=REMOTE_TIMEOUT_S, ok=None)
    except CommandError as error:
        return str(error)
    if done.rc in (0, UNPROVEN):
        return ""
    errors = [line.strip() for line in done.err.splitlines() if line.strip()]
    return errors[-1][:160] if errors else f"exited with {done.rc}"


def _paths_as_json(judged: Sequence[PathProof], not_asked: dict[str, str], *, now: float) -> dict[str, object]:
    rows = []
    for judgement in judged:
        trial = judgement.trial
        rows.append(
            {
                **plain(judgement.path),
                "is_proven": judgement.is_proven,
                "state": trial.state if trial is not None else "untried",
                "at": trial.at if trial is not None else None,
                "age_s": round(now - trial.at, 1) if trial is not None else None,
                "median_s": fencing_proof.percentile(trial.seconds, 50) if trial and trial.seconds else None,
                "p90_s": fencing_proof.percentile(trial.seconds, 90) if trial and trial.seconds else None,
                "cycled_at": (trial.cycled_at or None) if trial is not None else None,
                "worst_s": max(trial.seconds) if trial and trial.seconds else None,
                "said": trial.said if trial is not None else "",
            }
        )
    is_proven, summary = fencing_proof.summarize_proofs(judged, now=now)
    return {"is_proven": is_proven is True, "said": summary, "paths": rows, "not_asked": not_asked}


COLUMNS = ("target", "device", "from", "state", "median", "90 %", "worst", "tried", "switched")


def _table_rows(judged: Sequence[PathProof], *, now: float) -> Iterator[tuple[str, ...]]:
    for judgement in judged:
        path, trial = judgement.path, judgement.trial
        if trial is None:
            yield path.target, path.device, path.node, "untried", "-", "-", "-", "never", "never"
            continue
        times = [
            f"{value:.2f} s" if trial.seconds else "-"
            for value in (*(fencing_proof.percentile(trial.seconds, part) for part in (50, 90, 100)),)
        ]
        ages = [fencing_proof.format_age(now - at) if at else "never" for at in (trial.at, trial.cycled_at)]
        yield path.target, path.device, path.node, trial.state, *times, *ages


def _result_lines(judged: Sequence[PathProof], not_asked: dict[str, str], *, now: float) -> Iterator[str]:
    """Yield a line for each path that failed and each node that did not try, and one for all paths."""
    yield ""
    for judgement in judged:
        if judgement.trial is not None and not judgement.trial.is_good:
            yield f"{judgement.path.device} from {judgement.path.node}: {judgement.trial.said}"
    for node, reason in not_asked.items():
        yield f"{node}: did not try its devices now: {reason}"
    yield fencing_proof.summarize_proofs(judged, now=now)[1]
