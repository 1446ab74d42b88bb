"""The plan and the state of an update, for people."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from kvmha.host import dates
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.policy.maintenance.update_plan import NodeUpdatePlan
from kvmha.policy.maintenance.update_run import UpdateRun
from kvmha.policy.values.formats import format_count, format_duration
from kvmha.remedy import advise, with_remedy

if TYPE_CHECKING:
    from kvmha.problem import Problem


def plan_lines(plans: Sequence[NodeUpdatePlan], closed: Sequence[Problem]) -> Iterator[str]:
    """Yield the plan for people."""
    same_as: dict[str, str] = {}
    for plan in plans:
        yield f"{plan.node}: {_format_work(plan)}"
        yield from _package_lines(plan.node, plan.updates, same_as)
        yield from _left_out_lines([f"{update.name} {update.version}" for update in plan.left_out])
        for move in plan.moves:
            yield f"    {move.guest} to {move.target}, live, {move.seconds:.0f} s"
        for problem in plan.problems:
            yield f"    cannot be updated: {problem}"
    for gate in closed:
        yield with_remedy(f"would not run: {gate.code}: {gate.said}", gate.remedy)
    seconds = sum(plan.seconds for plan in plans)
    if seconds:
        yield f"about {format_duration(seconds)} in all"


def _package_lines(node: str, updates: Sequence[PackageUpdate], same_as: dict[str, str]) -> Iterator[str]:
    """Yield the packages of a node; ``same_as`` remembers for the next one which node has had them first."""
    if updates:
        packages = ", ".join(f"{update.name} {update.installed or 'new'} -> {update.version}" for update in updates)
        first = same_as.setdefault(packages, node)
        yield f"    packages: {packages if first == node else f'the same as on {first}'}"


def _left_out_lines(packages: Sequence[str]) -> Iterator[str]:
    if packages:
        yield f"    left out ({update_run.WHY_LEFT_OUT}): {', '.join(packages)}"


def difference_lines(differences: Sequence[str]) -> Iterator[str]:
    """Yield the packages of which the nodes have different versions."""
    if differences:
        yield "the nodes have different packages:"
        yield from (f"    {sentence}" for sentence in differences)


def _format_work(plan: NodeUpdatePlan) -> str:
    if not plan.has_work:
        return "not known" if plan.problems else update_run.describe_idle_node(plan.left_out)
    work = format_count(len(plan.updates), "package")
    reboot = "a reboot" if plan.needs_reboot else "no reboot"
    return f"{work}, {reboot}, about {format_duration(plan.seconds)}"


def status_lines(run: UpdateRun, now: float, safe_state: str = "") -> Iterator[str]:
    """Yield the state of an update for people; of one that is over, its report.

    ``safe_state`` is in what state one that has stopped has left its next node.
    """
    when = dates.format_local(run.began_at, dates.MINUTE)
    if run.state == update_run.RUNNING:
        yield f"update of {when}: run from {run.runner}, about {format_duration(run.seconds_left(now))} left"
    else:
        yield f"update of {when}: {run.state}{f': {run.said}' if run.said else ''}"
    same_as: dict[str, str] = {}
    for node in run.nodes:
        yield f"{node.node}: {update_run.describe_node(node, now)}"
        yield from _package_lines(node.node, node.updates, same_as)
        yield from _left_out_lines(node.left_out)
        for name, seconds in sorted(node.pauses.items()):
            yield f"    a client of {name} waited {seconds:.2f} s at most"
    yield from difference_lines(run.differences)
    if safe_state:
        yield with_remedy(safe_state, advise("kvmha update run --continue", "goes on"))
