"""What the cluster asks its fence devices to do, and how long that takes."""

from __future__ import annotations

from kvmha.policy import timing
from kvmha.policy.fencing_proof import parse_node_trials

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.facts.records import Facts, FenceDevice

PROMPT_LOOKS = 5
"""Looks at the power of a machine that obeys within seconds: one before it is switched, and a few after."""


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
    nodes = facts.cib.nodes if facts.cib is not None else ()
    query_seconds = [
        max(min(trial.seconds) - trial.start_s, 0.0)
        for trial in parse_node_trials({node.name: node.attributes for node in nodes})
        if trial.device == device.id and trial.is_good and trial.seconds and trial.start_s is not None
    ]
    return timing.agent_times(
        device.agent, device.params, facts.agents.get(device.agent), action=fence_action(facts, device),
        look_s=min(query_seconds, default=0.0),
    )  # fmt: skip


def fence_time_of_prompt_power(facts: Facts, device: FenceDevice) -> float:
    """Return the seconds that a fencing needs if the machine obeys at once, and not at the agent's last look."""
    return fence_times(facts, device.replace(params={**device.params, "power_timeout": str(PROMPT_LOOKS)})).most_s
