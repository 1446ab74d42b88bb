"""What the cluster asks its fence devices to do, and how long that takes."""

from __future__ import annotations

from kvmha.policy import fencing_levels, timing
from kvmha.policy.fencing_proof import parse_node_trials
from kvmha.policy.median import median
from kvmha.policy.power_agents import SBD_AGENTS
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.facts.records import Facts, FenceDevice
    from kvmha.policy.fencing_proof import FenceTrial

PROMPT_LOOKS = 5
"""Looks at the power of a machine that obeys within seconds: one before it is switched, and a few after."""

KDUMP_WAIT_S = 60.0
"""fence_kdump(8): how long it waits for the crash kernel's message, unless its option ``timeout`` says otherwise."""

CONVERSATIONS = 5
"""Calls that a reboot of fence-agents makes: look, switch off, look, switch on, look (lib/fencing.py, set_power_fn);
a monitor makes one."""

AGENT_START_SHARE, AGENT_START_MOST_S = 0.7, 0.7
"""How much of a monitor is the fence agent's own start, Python and its libraries, which comes once in each run, where
nobody has measured it. In the lab a monitor of fence_ipmilan takes 0.28 s and a reboot 0.6 s on an idle machine, and
0.8 s and 1.0 to 1.6 s on a busy one; a slow management controller is what is beyond the most."""


class QueryTime(Record):
    """What a question to a fence device takes."""

    asked_s: float
    start_s: float | None = None
    """How much of it is the agent's own start; None where nobody has measured it."""


class Duration(Record):
    """What a device takes for its part of a fencing, without Pacemaker's delays."""

    usual_s: float
    off_s: float | None = None
    most_s: float
    timeout_s: float
    is_measured: bool = False


def fence_action(facts: Facts, device: FenceDevice) -> str:
    """Return the action that the cluster asks of the device, usually ``reboot`` or ``off``."""
    wanted = facts.property_("stonith-action", "reboot")
    return device.params.get(f"pcmk_{wanted}_action", wanted)


def fence_timeout(facts: Facts, device: FenceDevice) -> tuple[float, str]:
    """Return the timeout of one run of a device in seconds, and the option that sets it."""
    wanted = facts.property_("stonith-action", "reboot")
    own = facts.fence_limit_s(device, wanted)
    if own is not None:
        return own, f"pcmk_{wanted}_timeout"
    return facts.seconds("stonith-timeout", timing.STONITH_TIMEOUT_S), "stonith-timeout"


def fence_times(facts: Facts, device: FenceDevice) -> timing.AgentTimes:
    """Return how long one fencing by a device takes, from its options and from its measured trials."""
    query_seconds = [
        max(min(trial.seconds) - trial.start_s, 0.0)
        for trial in _list_trials(facts)
        if trial.device == device.id and trial.is_good and trial.seconds and trial.start_s is not None
    ]
    return timing.agent_times(
        device.agent, device.params, facts.agents.get(device.agent), action=fence_action(facts, device),
        look_s=min(query_seconds, default=0.0),
    )  # fmt: skip


def fence_time_of_prompt_power(facts: Facts, device: FenceDevice) -> float:
    """Return the seconds that a fencing needs if the machine obeys at once, and not at the agent's last look."""
    return fence_times(facts, device.replace(params={**device.params, "power_timeout": str(PROMPT_LOOKS)})).most_s


def _list_trials(facts: Facts) -> tuple[FenceTrial, ...]:
    nodes = facts.cib.nodes if facts.cib is not None else ()
    return parse_node_trials({node.name: node.attributes for node in nodes})


def measured_query_times(facts: Facts) -> dict[str, QueryTime]:
    """Return what a question to each fence device takes as a rule, where somebody has tried it.

    A history has the first monitor of a device only, which ran while the whole cluster was starting.
    """
    good: dict[str, list[FenceTrial]] = {}
    for trial in _list_trials(facts):
        if trial.is_good and trial.seconds:
            good.setdefault(trial.device, []).append(trial)
    times_by_device = {}
    for device, trials in good.items():
        starts = [trial.start_s for trial in trials if trial.start_s is not None]
        # The start was measured with the last question; those before it had a start of their own.
        query_times = [trial.seconds[-1] for trial in trials if trial.start_s is not None or not starts]
        times_by_device[device] = QueryTime(asked_s=median(query_times), start_s=median(starts) if starts else None)
    return times_by_device


def predict_duration(facts: Facts, device: FenceDevice, query_time: QueryTime | None, *, is_alone: bool) -> Duration:
    """Return what a device takes, alone in its level or as one of several."""
    timeout_s = fence_timeout(facts, device)[0]
    if not is_alone:
        # Each device of such a level is asked for "off".
        timeout_s = facts.fence_limit_s(device, "off") or facts.seconds("stonith-timeout", timing.STONITH_TIMEOUT_S)
    limit_s = max(timeout_s, 1.0)
    kind = fencing_levels.kind_of(device.agent)
    if device.agent in SBD_AGENTS:
        wait_s = facts.sbd.msgwait_s if facts.sbd is not None else timing.msgwait_s(timing.SBD_WATCHDOG_S)
        return Duration(usual_s=wait_s, most_s=wait_s, timeout_s=timeout_s)
    if kind == fencing_levels.CONFIRMS:
        wait_s = min(kdump_wait_s(device), limit_s)
        return Duration(usual_s=wait_s, most_s=wait_s, timeout_s=timeout_s)
    if kind == fencing_levels.PERMITS:
        return Duration(usual_s=timing.FENCE_CALL_S, most_s=limit_s, timeout_s=timeout_s)
    action = fence_action(facts, device)
    return Duration(
        usual_s=_estimate_s(facts, device, action, query_time),
        off_s=_estimate_s(facts, device, "off", query_time) if action == "reboot" else None,
        most_s=min(fence_times(facts, device).most_s, limit_s),
        timeout_s=timeout_s,
        is_measured=query_time is not None,
    )


def kdump_wait_s(device: FenceDevice) -> float:
    """Return how long fence_kdump waits for the message of a crash kernel."""
    text = device.params.get("timeout", "")
    return float(text) if text.isdecimal() else KDUMP_WAIT_S


def _estimate_s(facts: Facts, device: FenceDevice, action: str, query_time: QueryTime | None) -> float:
    """Return what an action takes as a rule, by the device's options and by what a question to it takes."""
    least_s = timing.agent_times(device.agent, device.params, facts.agents.get(device.agent), action=action).least_s
    if query_time is None:
        return least_s
    calls = CONVERSATIONS if action == "reboot" else CONVERSATIONS - 2
    start_s = min(query_time.asked_s * AGENT_START_SHARE, AGENT_START_MOST_S)
    if query_time.start_s is not None:
        start_s = min(query_time.start_s, query_time.asked_s)
    # What it waits by its options stays; only the guess of how long a call takes is replaced by what one took.
    waits_s = least_s - timing.FENCE_CALL_S * (2 if action == "reboot" else 1)
    return max(waits_s, 0.0) + start_s + calls * (query_time.asked_s - start_s)
