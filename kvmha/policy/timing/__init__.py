"""The arithmetic of a cluster: its timeouts, how they follow from each other, and how long recovery takes.

Every other place that needs one of these numbers, the templates as well as the check, asks here.
"""

from __future__ import annotations

from kvmha.policy.timing.fence_agents import (
    AGENT_NUMBERS,
    FENCE_CALL_S,
    SBD_WATCHDOG_S,
    STONITH_TIMEOUT_S,
    WATCHDOG_COUNTED_SINCE,
    WATCHDOG_TURN_FACTOR,
    AgentTimes,
    agent_times,
    msgwait_s,
)
from kvmha.policy.timing.operations import (
    CLEARED_MIB_S,
    FREED_MIB_S,
    MONITOR,
    START_BASE_S,
    STOP_RESERVE_S,
    STOP_SLACK_S,
    DrbdTimeouts,
    GuestTimeouts,
    drbd_timeouts,
    estimate_precopy,
    least_guest_timeouts,
    peer_lost_s,
)
from kvmha.policy.timing.recovery import (
    TRANSITION_DELAY_MS,
    Recovery,
    TimeRange,
    decision_time,
    detect_loss,
    exact_time,
    predict_guest_back,
    start_time,
    wait_for_locks,
)
from kvmha.policy.timing.totem import HOLD_MS, QuorumDeviceTimes, Totem, totem

__all__ = [
    "AGENT_NUMBERS",
    "CLEARED_MIB_S",
    "FENCE_CALL_S",
    "FREED_MIB_S",
    "HOLD_MS",
    "MONITOR",
    "SBD_WATCHDOG_S",
    "START_BASE_S",
    "STONITH_TIMEOUT_S",
    "STOP_RESERVE_S",
    "STOP_SLACK_S",
    "TRANSITION_DELAY_MS",
    "WATCHDOG_COUNTED_SINCE",
    "WATCHDOG_TURN_FACTOR",
    "AgentTimes",
    "DrbdTimeouts",
    "GuestTimeouts",
    "QuorumDeviceTimes",
    "Recovery",
    "TimeRange",
    "Totem",
    "agent_times",
    "decision_time",
    "detect_loss",
    "drbd_timeouts",
    "estimate_precopy",
    "exact_time",
    "least_guest_timeouts",
    "msgwait_s",
    "peer_lost_s",
    "predict_guest_back",
    "start_time",
    "totem",
    "wait_for_locks",
]
