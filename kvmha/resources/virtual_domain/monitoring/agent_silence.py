"""Judge a guest by the silence of its guest agent over several monitors, for on_agent_silent=failed.

Invariant: a guest counts as failed only if its agent has been silent in two monitors or more in a row, for SILENCE_S,
with no other cause in sight, and if restarts have not proved useless. Until then it is degraded.
"""

from __future__ import annotations

import contextlib

from kvmha.ocf import codes, state_file
from kvmha.policy.guests.service_check import MOST_RESTARTS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.monitoring.service_probes import Finding

STATE_FILE = "VirtualDomain-agent-silence"
"""Exists while the agent is silent. Of the process ``pid``: ``since`` and ``seen``, the first and the last silence, by
the node's own clock; ``outcome``. ``restarts`` outlives the process, for a node without a cluster."""


FAILED = "failed"
GIVEN_UP = "given-up"

SILENCE_S = 30.0


def judge_silence(agent: VirtualDomain, guest: GuestIdentity, pid: int, finding: Finding) -> Finding:
    """Return what follows from this monitor's finding about the guest agent, and from those before."""
    instance = agent.env.instance
    now = agent.host.now()
    stored = state_file.read(agent.host, STATE_FILE, instance)
    if finding.code != codes.ERR_GENERIC:
        if stored:
            state_file.discard(agent.host, STATE_FILE, instance)
        return finding
    # The monitors may have rested meanwhile, as in maintenance or while the guest was paused.
    longest_gap_s = 2 * (agent.env.interval + (agent.env.timeout or SILENCE_S))
    is_in_a_row = stored.get("pid") == str(pid) and now - float(stored.get("seen", "-inf")) <= longest_gap_s
    run = stored if is_in_a_row else {"pid": str(pid), "since": f"{now:.1f}", "restarts": stored.get("restarts", "")}
    run["seen"] = f"{now:.1f}"
    remark = ""
    is_due = "outcome" not in run and now - float(run["since"]) >= SILENCE_S
    if is_due and (fault := agent.find_shared_fault(guest)):
        run["since"] = run["seen"]
        remark = f", but {fault}"
    elif is_due:
        _decide(agent, guest, run)
    # A full /run is not the guest's fault.
    with contextlib.suppress(OSError):
        state_file.write(agent.host, STATE_FILE, instance, run)
    if run.get("outcome") == FAILED:
        return finding
    remark = f", and {MOST_RESTARTS} restarts have not helped" if "outcome" in run else remark
    reason = f"{guest.label}: the guest agent does not answer{remark}" if remark else finding.reason
    return finding.replace(code=codes.DEGRADED, reason=reason)


def _decide(agent: VirtualDomain, guest: GuestIdentity, run: dict[str, str]) -> None:
    """Record whether the guest is restarted; if not, send an alert."""
    from kvmha.resources.virtual_domain import guest_alert
    from kvmha.resources.virtual_domain.monitoring import restart_count
    from kvmha.store.attributes import AGENT_RESTARTS

    began = agent.host.wall_clock() - (agent.host.now() - float(run["since"]))
    count = restart_count.read(agent, AGENT_RESTARTS, run.get("restarts", ""), failed_at=began)
    run["outcome"] = FAILED if count < MOST_RESTARTS else GIVEN_UP
    run["restarts"] = restart_count.note(agent, AGENT_RESTARTS, min(count + 1, MOST_RESTARTS))
    if run["outcome"] == GIVEN_UP:
        sentence = f"its guest agent is silent after {MOST_RESTARTS} restarts, and the guest is not restarted again"
        guest_alert.send(agent, "service-down", f"{guest.label}: {sentence}")
