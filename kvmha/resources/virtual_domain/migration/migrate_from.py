"""migrate_from: take over a guest that was migrated to this node, or report that it did not arrive."""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.resources.virtual_domain.migration.migrate_to import PEER_LIMIT, POLL
from kvmha.tools import libvirt as libvirtd
from kvmha.tools.libvirt import LibvirtError, is_waiting_for_memory
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity, GuestState
    from kvmha.resources.virtual_domain import VirtualDomain

RUN_LIMIT = 5.0
"""Seconds in which an arrived guest should run; after that the source is asked repeatedly whether it has a copy."""


def take_over_guest(agent: VirtualDomain) -> int:
    """Take over the migrated guest, and return its exit code. Raises OcfError if it does not run here.

    migrate_to succeeds only when the guest runs here, so that a guest which is not here at all will not come any more.
    """
    from kvmha.resources.virtual_domain import firmware
    from kvmha.resources.virtual_domain.disks import disk_record
    from kvmha.resources.virtual_domain.starting import utilization
    from kvmha.resources.virtual_domain.stopping import saved_state

    guest = _find_arrived_guest(agent)
    status = _wait_until_running(agent, guest)
    libvirt = agent.libvirt()
    status_xml = qemu_process.read_status_xml(agent.host, guest)
    # Without the definition's digest: the file of this node may be older than a change made on the source.
    agent.record_started(guest, disks=_find_known_disks(agent, status_xml))
    firmware.trust(agent, guest)
    if running := qemu_process.parse_definition(status_xml):
        disk_record.record_arrival(agent, running)
    started = agent.read_started()
    errors = agent.record_restart_errors(started) if started is not None else ""
    if errors:
        agent.report.log(f"{guest.label}: arrived, but could not start again here: {errors}", warning=True)
    code = agent.report_state(guest, status)
    if code == codes.SUCCESS:
        saved_state.renew_persistent(agent, guest, libvirt)
        utilization.write(agent, guest, libvirt)
    # Pacemaker's scheduler takes a 190 of this action for a move that failed; the monitor says it.
    return codes.SUCCESS if code == codes.DEGRADED else code


def _find_known_disks(agent: VirtualDomain, status_xml: str) -> str:
    """Return the guest's disks if they were those of the cluster's definition: a change since then waits on purpose.

    A definition in a file has to be compared again, as each node has its own.
    """
    disks = qemu_process.parse_disks(status_xml)
    is_known = qemu_process.parse_disks_mark(status_xml) == started_domains.digest_disks(disks)
    return disks if is_known and agent.param("definition") else ""


def _find_arrived_guest(agent: VirtualDomain) -> GuestIdentity:
    """Return the guest that has arrived. Raises OcfError if it cannot be identified.

    What the definition says comes last: it may have gone, or be another guest's.
    """
    host = agent.host
    instance = agent.env.instance
    marked = started_domains.find_arrived(host, instance)
    if marked is not None:
        return marked
    expected = agent.find_guest()
    others = started_domains.read_others(host, instance)
    running = qemu_process.find_guests(host).values()
    unclaimed = [
        guest for guest in running if not any(qemu_process.is_same_guest(guest, other.guest) for other in others)
    ]
    if expected is not None:
        # By its process, as a definition of the same UUID may have another name by now.
        named = [guest for guest in unclaimed if qemu_process.is_same_guest(expected, guest)]
        if named:
            return named[0]
    # libvirt has refused the mark.
    arrived = [guest for guest in unclaimed if _has_arrived(host, guest)]
    return arrived[0] if len(arrived) == 1 else expected or agent.read_definition().guest


def _has_arrived(host: Host, guest: GuestIdentity) -> bool:
    """Tell whether a guest came here by a migration, or is arriving."""
    status = qemu_process.read_status(host, guest)
    if status is None:
        return False
    return is_waiting_for_memory(status) or (status.state == "running" and status.reason == "migrated")


def _wait_until_running(agent: VirtualDomain, guest: GuestIdentity) -> GuestState:
    """Return the guest's state once its migration has ended here. Raises OcfError."""
    host = agent.host
    source = agent.env.migrate_source or "another node"
    ask_at = host.now() + min(RUN_LIMIT, agent.time_left() * 0.3)
    while True:
        status = qemu_process.read_status(host, guest)
        if status is not None and not is_waiting_for_memory(status):
            return status
        if status is None and not qemu_process.find_processes(host, guest):
            raise OcfError(codes.ERR_GENERIC, f"{guest.label} did not arrive from {source}")
        if agent.time_left() < POLL:
            raise OcfError(codes.ERR_GENERIC, f"{guest.label}: arrived from {source}, but does not run")
        if status is not None and host.now() >= ask_at:
            _resume_if_source_has_none(agent, guest)
            ask_at = host.now() + RUN_LIMIT
        host.sleep(POLL)


def _resume_if_source_has_none(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Resume a guest that is still paused after its migration, if the source says that it has no copy.

    libvirt refuses that for one whose memory is not here as a whole.
    """
    source = agent.env.migrate_source
    if not source:
        return
    try:
        peer = libvirtd.Libvirt(agent.host, migration_parameters.peer_uri(agent, source), agent.time_left)
        source_domain = peer.domain(guest, limit=PEER_LIMIT)
        if source_domain is None or not source_domain.is_active:
            agent.libvirt().resume(guest)
            agent.report.log(f"{guest.label}: resumed, as {source} has no copy of it", warning=True)
    except LibvirtError as error:
        agent.report.log(f"{guest.label}: arrived, and is still paused: {error}", warning=True)
