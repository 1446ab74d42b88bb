"""Find a guest's domain when its state file or definition is missing or out of date.

Invariant: a stop of an unidentified guest succeeds only if no process can be that guest: there is none, other resources
started them all, or the stop follows a start that was refused.

A typing error in a path must not cause fencing. Pacemaker answers a probe of 1 with a stop, and a stop of 1 with
fencing, on every node that runs a guest which is not the cluster's. So a probe returns 5 there: Pacemaker then keeps
the resource off that node, and does nothing to it (seen with crm_simulate 2.1.5). It takes 5 for "not here", so a start
on another node looks for this reason among the failed probes (peer_check.py).
"""

from __future__ import annotations

from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import OcfError
from kvmha.policy.guest import GuestIdentity
from kvmha.resources.virtual_domain import started_domains
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

DOUBT = "cannot tell whether the guest runs here"
"""How the reason of such a probe starts. Other nodes look for it, with older versions too: it never changes."""

NOT_STARTED = "VirtualDomain-not-begun"
"""The state file that exists while the last start of a resource here was refused."""


def current_identity(agent: VirtualDomain, guest: GuestIdentity) -> GuestIdentity:
    """Return the current identity of a recorded guest: one that was restarted by hand may have got another UUID.

    The name alone could be that of another guest, so the parameters must name the running one, or it must use a disk of
    the definition, as it does if each node has a definition with a UUID of its own.
    """
    if qemu_process.find_processes(agent.host, guest):
        return guest
    arrived = started_domains.find_arrived(agent.host, agent.env.instance)
    if arrived is not None:
        return arrived
    namesake = qemu_process.complete_identity(agent.host, guest.replace(uuid=""))
    configured = agent.guest_by_parameters() if namesake.uuid else None
    if configured is None:
        return guest
    if not qemu_process.is_same_guest(configured, namesake):
        from kvmha.resources.virtual_domain import running_disks

        if not running_disks.is_shared(agent, namesake):
            return guest
    agent.report.log(f"{namesake.name}: runs with the UUID {namesake.uuid}, and had {guest.uuid} before")
    agent.record_started(namesake)
    return namesake


def find_by_file_name(agent: VirtualDomain) -> GuestIdentity | None:
    """Return the guest that runs here under the name of its definition's file, if no other resource started it."""
    name = agent.param("config").rpartition("/")[2]
    running = qemu_process.complete_identity(
        agent.host, GuestIdentity(name=name[:-4] if name.endswith(".xml") else name)
    )
    return (
        running
        if running.uuid and not any(qemu_process.is_same_guest(running, other) for other in _other_guests(agent))
        else None
    )


def monitor_unidentified(agent: VirtualDomain) -> int:
    """Return the exit code for a guest that its definition does not identify."""
    running = find_by_file_name(agent)
    if running is not None:
        return agent.degraded(f"{running.name} runs, but could not start again: {agent.source} is not readable")
    reason = _why_not_absent(agent)
    if reason:
        raise OcfError(codes.ERR_INSTALLED if agent.env.is_probe else codes.ERR_GENERIC, reason)
    return codes.NOT_RUNNING


def stop_unidentified(agent: VirtualDomain) -> None:
    """Stop a guest that its definition does not identify. Raises OcfError unless it is certainly absent."""
    running = find_by_file_name(agent)
    if running is not None:
        from kvmha.resources.virtual_domain.stop import GuestStop

        GuestStop(agent, running).run()
        return
    reason = _why_not_absent(agent)
    if reason and not state_file.read(agent.host, NOT_STARTED, agent.env.instance):
        raise OcfError(codes.ERR_GENERIC, reason)


def record_not_started(agent: VirtualDomain) -> None:
    """Record that a start was refused: the stop after it has nothing to do, whichever guest it is."""
    try:
        state_file.write(agent.host, NOT_STARTED, agent.env.instance, {"source": agent.source or "none"})
    except OSError as error:
        agent.report.log(f"cannot record that nothing was started: {error}", warning=True)


def forget_not_started(agent: VirtualDomain) -> None:
    """Remove the record of a refused start."""
    state_file.discard(agent.host, NOT_STARTED, agent.env.instance)


def _why_not_absent(agent: VirtualDomain) -> str | None:
    """Return why the guest may be here, or None."""
    if not agent.source:
        # Neither a state file nor a parameter names a guest.
        return None
    others = _other_guests(agent)
    for pid in qemu_process.find_guests_and_proofs(agent.host)[0]:
        if not any(qemu_process.is_process_of_guest(agent.host, pid, other) for other in others):
            return f"{DOUBT}: {agent.source} is not readable, and process {pid} may be it"
    return None


def _other_guests(agent: VirtualDomain) -> list[GuestIdentity]:
    """Return the guests that other resources started here, from other definitions than ours."""
    started = started_domains.read_others(agent.host, agent.env.instance)
    return [other.guest for other in started if other.source != agent.source]
