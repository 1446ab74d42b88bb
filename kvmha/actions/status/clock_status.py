"""The line "clocks" of the status: nodes whose time of day is not that of the others."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.host import Host
from kvmha.policy.values.formats import format_duration, format_list
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.tools.pacemaker import node_clocks


def gather_points(host: Host, here: str, nodes: Collection[str]) -> tuple[Problem, ...]:
    """Return one point with those of these nodes whose clocks differ; none if all agree."""
    ahead = {node: seconds for node, seconds in node_clocks.read_differences(host).items() if node in nodes}
    if not ahead:
        return ()
    others = [node for node in nodes if node not in ahead]
    if len(ahead) > len(others) and max(ahead.values()) - min(ahead.values()) <= node_clocks.TOLERANCE_S:
        # The others agree with each other.
        ahead, others = {here: -max(ahead.values())}, list(ahead)
    differences = [f"{node} is {_describe(seconds)} {format_list(others)}" for node, seconds in ahead.items()]
    remedy = advise(
        "systemctl restart chrony",
        "sets it from the time servers (chronyd on other systems)",
        place="on the host whose clock is wrong",
    )
    summary = f"{'; '.join(differences)}: backups and logs get wrong dates, and old backups and disks stay longer"
    point = Problem(code="clocks", level=REDUCED, said=summary, remedy=remedy, part="clock")
    # Of two clocks either may be the wrong one.
    return (point.replace(subjects=tuple(ahead if len(others) > len(ahead) else nodes)),)


def _describe(ahead_s: float) -> str:
    return f"about {format_duration(abs(ahead_s))} {'ahead of' if ahead_s > 0 else 'behind'}"
