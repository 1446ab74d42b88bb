"""What the cluster asks its fence devices to do, and how long that takes."""

from __future__ import annotations

from kvmha.cluster.facts.records import Facts, FenceDevice
from kvmha.policy import timing
from kvmha.policy.cluster.secret_names import is_secret
from kvmha.policy.fencing import fencing_levels, level_tests
from kvmha.policy.fencing.fencing_proof import FencePath, FenceTrial, parse_node_trials
from kvmha.policy.fencing.power_agents import SBD_AGENTS
from kvmha.policy.values.median import median
from kvmha.record import Record

PROMPT_LOOKS = 5
"""Looks at the power of a machine that obeys within seconds: one before it is switched, and a few after."""

KDUMP_WAIT_S = 60.0
"""fence_kdump(8): how long it waits for the crash kernel's message, unless its option ``timeout`` says otherwise."""

SWITCH_CALLS = 2
"""Calls of an agent for "off" or "on" after its first look: switch, and look (lib/fencing.py, set_power_fn)."""

REDFISH_SWITCH_CALLS = 3
"""fence_redfish reads where to post before it switches."""

REDFISH_STATUS_CALLS = 3
"""Without systems_uri it searches the system in two requests, once in each run. A look is one request."""

CYCLE_HEADROOM = 1.5
"""How many times as long as in its measured power cycle a device must be allowed to take."""

# How much of a monitor is the fence agent's own start, Python and its libraries, which comes once in each run, where
# nobody has measured it. In the lab a monitor of fence_ipmilan takes 0.28 s and a reboot 0.6 s on an idle machine, and
# 0.8 s and 1.0 to 1.6 s on a busy one; a slow management controller is what is beyond the most.
AGENT_START_SHARE = 0.7
AGENT_START_MOST_S = 0.7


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


def is_remapped(facts: Facts, device: FenceDevice) -> bool:
    """Tell whether a device shares a level: it is then run for ``off``, and after the others once more for ``on``."""
    topologies = (facts.topology_of(node) for node in facts.node_names)
    return any(len(names) > 1 and device.id in names for topology in topologies for names in topology.values())


def fence_timeout(facts: Facts, device: FenceDevice) -> tuple[float, str]:
    """Return the timeout of one run of a device in seconds, and the option that sets it."""
    wanted = "off" if is_remapped(facts, device) else facts.property_("stonith-action", "reboot")
    own = facts.fence_limit_s(device, wanted)
    if own is not None:
        return own, f"pcmk_{wanted}_timeout"
    return facts.seconds("stonith-timeout", timing.STONITH_TIMEOUT_S), "stonith-timeout"


def fence_times(facts: Facts, device: FenceDevice) -> timing.AgentTimes:
    """Return how long one run of a device takes, from its options and from its measured trials."""
    query_seconds = [
        max(min(trial.seconds) - trial.start_s, 0.0)
        for trial in parse_node_trials(facts.node_attributes)
        if trial.device == device.id and trial.is_good and trial.seconds and trial.start_s is not None
    ]
    return _time_run(facts, device, look_s=min(query_seconds, default=0.0) / _count_status_calls(device))


def _time_run(facts: Facts, device: FenceDevice, *, look_s: float) -> timing.AgentTimes:
    action = "off" if is_remapped(facts, device) else fence_action(facts, device)
    return timing.agent_times(device.agent, device.params, facts.agents.get(device.agent), action=action, look_s=look_s)


def find_needed_time(facts: Facts, device: FenceDevice) -> tuple[timing.AgentTimes, float]:
    """Return the time that a device's timeout has to allow, and what it needs even if the machine obeys at once."""
    measured = [off_s for node in facts.member_names if (off_s := measured_off_s(facts, device, node)) is not None]
    if not measured:
        prompt = device.replace(params={**device.params, "power_timeout": str(PROMPT_LOOKS)})
        return fence_times(facts, device), fence_times(facts, prompt).most_s
    switches = 2 if fence_action(facts, device) == "reboot" and not is_remapped(facts, device) else 1
    run_s = device.agent_delay_s + switches * max(measured)
    times = _time_run(facts, device, look_s=0.0)
    if CYCLE_HEADROOM * run_s > times.most_s:
        chain = f"{CYCLE_HEADROOM:g} x {run_s:.1f} s by its measured power cycle = {CYCLE_HEADROOM * run_s:.1f} s"
        times = times.replace(most_s=CYCLE_HEADROOM * run_s, chain=chain)
    return times, run_s


def options_digest(device: FenceDevice) -> str:
    """Return a word for what a device is reached by, and how it knows its targets: another one after a change.

    Secrets are left out: who may read this word may not be allowed to know them, and could try them by it.
    """
    import hashlib

    params = {
        name: value
        for name, value in device.params.items()
        if (not name.startswith("pcmk_") or name in ("pcmk_host_map", "pcmk_host_argument")) and not is_secret(name)
    }
    return hashlib.sha256(repr((device.agent, sorted(params.items()))).encode()).hexdigest()[:8]


def measured_off_s(facts: Facts, device: FenceDevice, node: str) -> float | None:
    """Return the seconds in which a device, as it is now, has switched a node off in a test; None if it has not."""
    tests = level_tests.parse_tests(node, facts.attributes_of(node))
    if not tests:
        return None
    path = FencePath(device=device.id, target=node, node="", options=options_digest(device))
    return level_tests.find_off_times(tests, (path,)).get((device.id, node))


def measured_query_times(facts: Facts) -> dict[str, QueryTime]:
    """Return what a question to each fence device takes as a rule, where somebody has tried it.

    A history has the first monitor of a device only, which ran while the whole cluster was starting.
    """
    good: dict[str, list[FenceTrial]] = {}
    for trial in parse_node_trials(facts.node_attributes):
        if trial.is_good and trial.seconds:
            good.setdefault(trial.device, []).append(trial)
    times_by_device = {}
    for device, trials in good.items():
        starts = [trial.start_s for trial in trials if trial.start_s is not None]
        # The start was measured with the last question; those before it had a start of their own.
        query_times = [trial.seconds[-1] for trial in trials if trial.start_s is not None or not starts]
        times_by_device[device] = QueryTime(asked_s=median(query_times), start_s=median(starts) if starts else None)
    return times_by_device


def predict_duration(facts: Facts, device: FenceDevice, node: str, query_time: QueryTime | None) -> Duration:
    """Return what a device takes to fence a node: by its power cycle, else by a question to it, else by its options."""
    timeout_s = fence_timeout(facts, device)[0]
    limit_s = max(timeout_s, 1.0)
    kind = fencing_levels.kind_of(device.agent)
    if device.agent in SBD_AGENTS:
        wait_s = facts.sbd.msgwait_s if facts.sbd is not None else timing.msgwait_s(timing.SBD_WATCHDOG_S)
        return Duration(usual_s=wait_s, most_s=wait_s, timeout_s=timeout_s)
    if kind == fencing_levels.CONFIRMS:
        wait_s = min(_kdump_wait_s(device), limit_s)
        return Duration(usual_s=wait_s, most_s=wait_s, timeout_s=timeout_s)
    if kind == fencing_levels.PERMITS:
        return Duration(usual_s=device.agent_delay_s + timing.FENCE_CALL_S, most_s=limit_s, timeout_s=timeout_s)
    action = fence_action(facts, device)
    off_s = _estimate_s(facts, device, "off", query_time)
    on_s = max(_estimate_s(facts, device, action, query_time) - off_s, 0.0)
    measured_s = measured_off_s(facts, device, node)
    if measured_s is not None:
        off_s = device.agent_delay_s + measured_s
    runs = 2 if action == "reboot" and is_remapped(facts, device) else 1
    most_s = runs * min(max(fence_times(facts, device).most_s, off_s + on_s), limit_s)
    return Duration(
        usual_s=off_s + on_s,
        off_s=off_s if on_s else None,
        most_s=most_s,
        timeout_s=timeout_s,
        is_measured=query_time is not None or measured_s is not None,
    )


def _kdump_wait_s(device: FenceDevice) -> float:
    """Return how long fence_kdump waits for the message of a crash kernel."""
    text = device.params.get("timeout", "")
    return float(text) if text.isdecimal() else KDUMP_WAIT_S


def _estimate_s(facts: Facts, device: FenceDevice, action: str, query_time: QueryTime | None) -> float:
    """Return what an action takes as a rule, by the device's options and by what a question to it takes."""
    least_s = timing.agent_times(device.agent, device.params, facts.agents.get(device.agent), action=action).least_s
    if query_time is None:
        return least_s
    switches = 2 if action == "reboot" else 1
    calls = switches * (REDFISH_SWITCH_CALLS if device.agent == "fence_redfish" else SWITCH_CALLS)
    start_s = min(query_time.asked_s * AGENT_START_SHARE, AGENT_START_MOST_S)
    if query_time.start_s is not None:
        start_s = min(query_time.start_s, query_time.asked_s)
    # What it waits by its options stays; only the guess of how long a call takes is replaced by what one took.
    waits_s = max(least_s - timing.FENCE_CALL_S * switches, 0.0)
    return waits_s + query_time.asked_s + calls * (query_time.asked_s - start_s) / _count_status_calls(device)


def _count_status_calls(device: FenceDevice) -> int:
    """Return how many requests a question for the power makes."""
    knows_system = device.params.get("systems_uri") or device.params.get("systems-uri")
    return REDFISH_STATUS_CALLS if device.agent == "fence_redfish" and not knows_system else 1
