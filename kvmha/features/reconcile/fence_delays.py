"""kvmha survivor --apply: give the fence devices of a pair the delays that let the right node survive a split."""

from __future__ import annotations

from kvmha.actions.command_frame.frame import record_task
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.cluster.whatif import survivor
from kvmha.features.reconcile import device_vote
from kvmha.host import Host
from kvmha.policy.fencing.survivor import KEEP
from kvmha.tools.systemd import timer_rest


def plan_for_timer(host: Host, files: ClusterFiles) -> survivor.SurvivorPlan:
    """Return the plan, and update the mark; if all is right, the timer rests. Raises OSError, and as the plan does."""
    rest = timer_rest.TimerRest(host, timer_rest.SURVIVOR)
    plan = survivor.plan_survivor(host, files)
    is_mark_right = device_vote.update_mark(host, plan.snapshot)
    if plan.decision.act == KEEP and is_mark_right and rest.is_possible:
        rest.last_until(rest.began_at + timer_rest.LONGEST_S)
    return plan


def apply_delays(host: Host, plan: survivor.SurvivorPlan, *, is_background: bool) -> None:
    """Write the delays of a plan that changes them, as a task. Raises ClusterChanged, CommandError."""
    choice = plan.decision.choice
    with record_task(host, "survivor", details=choice.node if choice else "", is_background=is_background):
        survivor.write_delays(host, plan)
