"""kvmha survivor --apply: give the fence devices of a pair the delays that let the right node survive a split."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.command_frame.frame import record_task
from kvmha.cluster.whatif import survivor

if TYPE_CHECKING:
    from kvmha.host import Host


def apply_delays(host: Host, plan: survivor.SurvivorPlan, *, is_background: bool) -> None:
    """Write the delays of a plan that changes them, as a task. Raises ClusterChanged, CommandError."""
    choice = plan.decision.choice
    with record_task(host, "survivor", details=choice.node if choice else "", is_background=is_background):
        survivor.write_delays(host, plan)
