"""What would make a start, a migration or a fencing fail now, as far as this node can see without trying."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.guest_sizes import can_migrate
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_levels import list_levels
from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.live import LiveCluster
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.fencing.fencing_levels import NODE_LOST
from kvmha.policy.guests import guest_state
from kvmha.policy.networks.address_ranges import is_in_network
from kvmha.policy.networks.network_links import split_zone
from kvmha.tools import drbd
from kvmha.tools.drbd import commands, configuration
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.linux import unwritable_folders
from kvmha.tools.network import rtnetlink, service_probe
from kvmha.tools.pacemaker import promotion_constraints
from kvmha.tools.pacemaker.agent_names import ADDRESS_AGENT, DRBD_AGENT, GUEST_AGENT
from kvmha.tools.pacemaker.cib import Resource
from kvmha.tools.qemu import qemu_process

LIBVIRT_TIMEOUT_S = 5.0
SERVICE_TIMEOUT_S = 2.0


def why_no_start(live: LiveCluster, facts: Facts, resource: Resource) -> str:
    """Return what this node lacks for a resource of kvmha, or for a fence device. Raises CommandError, UserError."""
    if resource.is_fence_device:
        paths = [path for path in fence_trials.fence_paths(facts) if path.device == resource.id]
        return next(iter(_try_paths(live, facts, paths[:1]).values()), "")
    if resource.agent == GUEST_AGENT:
        lacks = _list_lacks(live, facts, GuestResource(live, resource.id), live.here)
        return _why_in_doubt(live, resource.id) or next(lacks, "") or _why_unwritable(live)
    if resource.agent == ADDRESS_AGENT:
        return _why_no_address(live, resource.params)
    needed: list[str] = []
    if resource.agent == DRBD_AGENT:
        conf = resource.params.get("drbdconf", commands.DEFAULT_CONFIGURATION)
        try:
            own = configuration.read(live.host, resource.params["drbd_resource"], conf).host(live.host.name())
        except configuration.ConfigurationError as error:
            return str(error)
        needed = [disk for disk in own.disks if disk != "none"] if own is not None else []
    return next((f"{live.here} lacks {path}" for path in needed if not live.host.exists(path)), "")


def why_no_migration(live: LiveCluster, facts: Facts, guest: GuestResource, target: str) -> str:
    """Return what keeps a guest of this node from migrating there. Raises CommandError."""
    state = qemu_process.read_status(live.host, guest.identity)
    if state is not None and (state.state, state.reason) == guest_state.IO_ERROR:
        return f"it is {guest_state.PAUSED_BY_IO_ERROR}"
    xml = qemu_process.parse_definition(qemu_process.read_status_xml(live.host, guest.identity))
    if xml and not can_migrate(xml, guest.resource.params):
        return "its devices or its migration_mode rule out a live migration"
    if not target:
        return "no other node can take it"
    for disk in primary_role.list_named(guest.resource):
        replica = drbd.replica(live.host, disk)
        if replica is not None and not any(peer.is_up_to_date for peer in replica.peers):
            return f"{disk} has no second current replica"
    return next(_list_lacks(live, facts, guest, target), "")


def why_no_fencing(live: LiveCluster, facts: Facts, target: str) -> str:
    """Return why this node can use none of the levels that fence another one."""
    paths = [path for path in fence_trials.fence_paths(facts) if (path.node, path.target) == (live.here, target)]
    errors = _try_paths(live, facts, paths)
    levels = (level for level in list_levels(facts, target) if level.find_failing(NODE_LOST) is None)
    is_possible = any(errors.keys().isdisjoint(level.names) for level in levels)
    return "" if is_possible else "; ".join(errors.values()) or "it has no fence device"


def _why_in_doubt(live: LiveCluster, guest: str) -> str:
    """Return the lost node on which a guest may still run, as nothing fences it. The agent refuses such a start."""
    offline = [node.name for node in live.status.nodes if not node.is_online]
    if live.status.is_fencing_on or not offline:
        return ""
    absent = promotion_constraints.parse_absent_nodes(live.text, guest)
    return next((f"{name} is offline, and fencing is off" for name in offline if name not in absent), "")


def _why_no_address(live: LiveCluster, params: Mapping[str, str]) -> str:
    """Return what a floating IP lacks here: its link, a carrier, or its service. Raises OSError."""
    if params.get("network_namespace"):
        return ""
    ip, zone = split_zone(params.get("ip", ""))
    nic = params.get("nic") or zone
    indexes = set() if nic else _find_networks(ip)
    links = [link for link in rtnetlink.links() if link.name == nic or link.index in indexes]
    if not links:
        return f"{live.here} lacks {nic or f'a network for {ip}'}"
    # The start sets a link up by itself.
    if all(link.is_up and not link.has_carrier for link in links):
        return f"{links[0].name} has no carrier"
    probe = params.get("start_probe")
    return service_probe.find_error(live.host, probe, SERVICE_TIMEOUT_S) if probe else ""


def _find_networks(ip: str) -> set[int]:
    """Return the numbers of the links that have an address in the same network."""
    packed = rtnetlink.pack_address(ip) or b""
    return {
        each.index
        for each in rtnetlink.addresses()
        if is_in_network(packed, rtnetlink.pack_address(each.address) or b"", each.prefix)
    }


def _why_unwritable(live: LiveCluster) -> str:
    """Return where libvirt cannot write. A start makes space in /run by itself."""
    for word in unwritable_folders.list_faults(live.host):
        fault, _, folder = word.partition(":")
        if folder.startswith("/var"):
            return f"{folder} is {fault}"
    return ""


def _try_paths(live: LiveCluster, facts: Facts, paths: Iterable[fencing_proof.FencePath]) -> dict[str, str]:
    """Ask devices from this node for their status, and return the errors by device."""
    trials = fence_trials.try_paths(live.host, facts, paths, count=1)
    return {each.device: f"{each.device}: {each.said}" for each in trials if each.state == fencing_proof.FAILED}


def _list_lacks(live: LiveCluster, facts: Facts, guest: GuestResource, node: str) -> Iterator[str]:
    for each in facts.guests:
        if each.id == guest.name and each.missing.get(node):
            yield f"{node} lacks {', '.join(each.missing[node])}"
    state = live.status.node(node)
    for disk in primary_role.list_named(guest.resource):
        if state is None or PROMOTION_SCORE_PREFIX + disk not in state.attributes:
            yield f"{node} has no current replica of {disk}"
    try:
        guest.reusable_libvirt(node, LIBVIRT_TIMEOUT_S).domain(guest.identity)
    except LibvirtError as error:
        yield f"libvirt on {node}: {error}"
