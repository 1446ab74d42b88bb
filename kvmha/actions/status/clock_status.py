"""The line "clocks" of the status: nodes whose time of day is not this node's."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.host import Host
from kvmha.policy.protection import REDUCED, ProtectionPoint
from kvmha.policy.values.formats import format_duration
from kvmha.remedy import advise
from kvmha.tools.pacemaker import node_clocks


def gather_points(host: Host, here: str, nodes: Collection[str]) -> tuple[ProtectionPoint, ...]:
    """Return one point with those of these nodes whose clocks differ; none if all agree."""
    differences = [
        f"{node} is about {format_duration(abs(seconds))} {'ahead of' if seconds > 0 else 'behind'} {here}"
        for node, seconds in node_clocks.read_differences(host).items()
        if node in nodes
    ]
    if not differences:
        return ()
    remedy = advise(
        "systemctl restart chrony",
        "sets it from the time servers (chronyd on other systems)",
        place="on the host whose clock is wrong",
    )
    summary = f"{'; '.join(differences)}: backups and logs get wrong dates, and old backups and disks stay longer"
    return (ProtectionPoint(name="clocks", level=REDUCED, said=summary, remedy=remedy),)
