"""Find a guest's domain when its state file or definition is missing or out of date.

A definition on a file system of the cluster is absent wherever that is not mounted, and other guests run there. So an
absent file alone is no reason for doubt.

Invariant: an unidentified guest counts as not running only if nothing points from its resource to a running guest: no
record of this node, no name, no file beside the definition. A file that is here and that this node has never understood
points to every guest that no other resource has started.

A typing error in a path must not cause fencing. Pacemaker answers a probe of 1 with a stop, and a stop of 1 with
fencing. So a probe in doubt returns 5: Pacemaker then keeps the resource off that node, and does nothing to it (seen
with crm_simulate 2.1.5). It takes 5 for "not here", so a start on another node looks for this reason among the failed
probes (peer_check.py).
"""

from __future__ import annotations

from kvmha.host import CommandTimeout
from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain import definition, started_domains
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

DOUBT = "cannot tell whether the guest runs here"
"""How the reason of such a probe starts. Other nodes look for it, with older versions too: it never changes."""

NOT_STARTED = "VirtualDomain-not-begun"
"""The state file that exists while the last start of a resource here was refused."""

ID_AFFIXES = frozenset({"p", "prim", "res", "rsc", "vm", "kvm", "virt", "guest", "dom", "domain", "virtualdomain"})
"""Words that administrators add to a guest's name to make the id of its resource, as in p_vm_web1."""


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
        from kvmha.resources.virtual_domain.disks import running_disks

        if not running_disks.is_shared(agent, namesake):
            return guest
    agent.report.log(f"{namesake.name}: runs with the UUID {namesake.uuid}, and had {guest.uuid} before")
    agent.record_started(namesake)
    return namesake


def find_without_definition(agent: VirtualDomain) -> GuestIdentity | None:
    """Return the running guest that the file defined when it was last read, or else the one with the file's name."""
    running = _find_unclaimed(agent).values()
    try:
        recorded = definition.read_known_guest(agent, agent.time_left() / 4) if running else None
    except CommandTimeout:
        # The record may name another guest than the file's name does.
        return None
    for wanted in (recorded, GuestIdentity(name=_file_name(agent).removesuffix(".xml"))):
        for guest in running:
            if wanted is not None and qemu_process.is_same_guest(wanted, guest):
                return guest
    return None


def monitor_unidentified(agent: VirtualDomain) -> int:
    """Return the exit code for a guest that its definition does not identify."""
    running = find_without_definition(agent)
    if running is not None:
        return agent.degraded(f"{running.name} runs, but could not start again: {agent.source} is not readable")
    reason = _why_not_absent(agent)
    if reason:
        raise OcfError(codes.ERR_INSTALLED if agent.env.is_probe else codes.ERR_GENERIC, reason)
    return codes.NOT_RUNNING


def require_absent(agent: VirtualDomain) -> None:
    """Raise OcfError unless a guest is certainly absent that nothing identifies."""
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
    for pid, guest in _find_unclaimed(agent).items():
        if _may_be_ours(agent, guest):
            return f"{DOUBT}: {agent.source} is not readable, and {guest.name} (process {pid}) may be it"
    return None


def _may_be_ours(agent: VirtualDomain, guest: GuestIdentity) -> bool:
    """Tell whether something points from the resource to a running guest, though not enough to stop that."""
    host = agent.host
    # The resource has started it from another path, or under another id.
    records = [started_domains.read(host, agent.env.instance), *started_domains.read_others(host, agent.env.instance)]
    if any(record is not None and qemu_process.is_same_guest(record.guest, guest) for record in records):
        return True
    try:
        recorded = definition.read_known_guest(agent, agent.time_left() / 4)
    except CommandTimeout:
        return True
    if recorded is not None:
        return recorded.name == guest.name
    if not agent.is_definition_absent:
        return True
    names = (agent.env.resource, _file_name(agent).rpartition(".")[0])
    if any(_strip_affixes(name) == _strip_affixes(guest.name) for name in names):
        return True
    # The file was deleted, or its file system was detached while the guest has its disks open (umount --lazy).
    folder = agent.source.rpartition("/")[0]
    return bool(folder) and f"='{folder}/" in qemu_process.read_disks(host, guest)


def _strip_affixes(name: str) -> list[str]:
    words = name.lower().replace("_", "-").split("-")
    return [word for word in words if word not in ID_AFFIXES] or words


def _file_name(agent: VirtualDomain) -> str:
    return str(agent.param("config")).rpartition("/")[2]


def _find_unclaimed(agent: VirtualDomain) -> dict[int, GuestIdentity]:
    """Return the running guests by process, but for those that other resources started from other definitions."""
    started = started_domains.read_others(agent.host, agent.env.instance)
    claimed = [other.guest for other in started if other.source != agent.source]
    running = {pid: qemu_process.guest_of_process(agent.host, pid) for pid in agent.host.pids()}
    return {
        pid: guest
        for pid, guest in running.items()
        if guest is not None
        and not guest.is_proof
        and not any(qemu_process.is_same_guest(guest, other) for other in claimed)
    }
