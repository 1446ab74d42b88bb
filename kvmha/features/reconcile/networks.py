"""Report the guests' networks that are cut here, keep guests from such nodes, and migrate this node's away."""

from __future__ import annotations

import functools
from collections.abc import Callable

from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import GuestFacts
from kvmha.cluster.state import node_bridges
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration import balance
from kvmha.features.reconcile import departures
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.ports import put_ports_back
from kvmha.policy.networks import cut_networks
from kvmha.store.attributes import CUT_NETWORKS
from kvmha.tools.libvirt import network_bridges
from kvmha.tools.network import guest_networks, rtnetlink
from kvmha.tools.pacemaker import consent, node_attributes
from kvmha.tools.pacemaker.cib import Element, editor, network_constraint, node_status

TIMEOUT_S = 20.0


@on.change_of(*on.CLUSTER, on.networks)
def publish_and_rank(live: LiveCluster, facts: Facts, say: Callable[[str], None]) -> bool:
    """Put ports back, and write this node's report and the constraints; tell whether nothing was amiss anywhere.

    Raises CommandError, OSError.
    """
    host = live.host
    here = live.here
    detached = put_ports_back(live, say)
    _compare_uplinks(live, _list_needed(live, facts))
    before = CUT_NETWORKS.find(node_status.transient_attributes(live.root).get(here, {}))
    reasons = _find_cut_networks(live, facts)
    reasons.update({cut_networks.name_ports(guest): error for guest, error in detached.items() if error})
    text = cut_networks.renew_report(before, reasons, now=host.wall_clock())
    if text != before:
        node_attributes.write(host, CUT_NETWORKS, text, timeout=TIMEOUT_S)
        say("; ".join(reasons.values()) or "all networks of the guests have a working uplink on this node again")
    is_ranked = LiveCluster(host).edit_when_quiet(functools.partial(_rank_nodes, live, facts))
    return is_ranked and not (text or detached or facts.cut_networks)


def _compare_uplinks(live: LiveCluster, networks: list[str]) -> None:
    """Tell the others of this node's bridges, and note which have an uplink there. The notes outlast those nodes."""
    if not networks:
        return
    own = node_bridges.gather_bridges(live.host, networks)
    by_node = node_bridges.query(live.host)
    if by_node.pop(live.here, ()) != own:
        node_bridges.publish(live.host, own)
    for bridge in own:
        others = {node: each.uplink for node in by_node for each in by_node[node] if each.network == bridge.network}
        if others:
            uplinks = (f"{uplink} on {node}" for node, uplink in others.items() if uplink)
            guest_networks.expect_uplink(live.host, bridge.name, next(uplinks, ""))


def _list_needed(live: LiveCluster, facts: Facts) -> list[str]:
    own = [guest for guest in facts.guests if consent.is_own(live.records, guest.id)]
    guests = [guest for guest in own if live.here in facts.allowed_nodes(guest.id)]
    return sorted({name for guest in guests for name in _list_networks(guest)})


def _find_cut_networks(live: LiveCluster, facts: Facts) -> dict[str, str]:
    names = _list_needed(live, facts)
    links = rtnetlink.links() if names else ()
    cut = {}
    for name in names:
        behind = network_bridges.read_links(live.host, name) or [name]
        reasons = [guest_networks.why_cut(live.host, each, links, timeout=TIMEOUT_S) for each in behind]
        if all(reasons):
            cut[name] = reasons[0]
    return cut


def _list_networks(guest: GuestFacts) -> tuple[str, ...]:
    return guest.needs.networks if guest.needs is not None else ()


def _list_usable(live: LiveCluster, facts: Facts, guest: str) -> list[str]:
    usable = {node.name for node in live.status.nodes if node.is_online and not node.is_standby}
    return [node for node in facts.allowed_nodes(guest) if node in usable]


def _rank_nodes(live: LiveCluster, facts: Facts, root: Element) -> None:
    reports = cut_networks.parse_node_reports(node_status.transient_attributes(root))
    status = live.refresh_status() if reports else live.status
    avoided = {}
    if reports:
        for guest in facts.guests:
            seen = status.resource(guest.id)
            if (
                seen is not None
                and editor.find_element(root, guest.id) is not None
                and consent.is_own(live.records, guest.id)
            ):
                cut = cut_networks.find_cut_nodes(reports, _list_networks(guest))
                avoided[guest.id] = cut_networks.find_avoided(cut, _list_usable(live, facts, guest.id), seen.nodes)
    unmanaged = [guest.id for guest in facts.guests if not consent.is_managed(live.document, status, guest.id)]
    network_constraint.write(root, avoided, untouched=unmanaged)


@on.change_of(on.status, on.networks)
def move_guest_away(live: LiveCluster, facts: Facts, say: Callable[[str], None]) -> bool:
    """Migrate one guest whose network has been cut here for a while; the next run looks again. Tell if none is cut.

    Raises CommandError.
    """
    host = live.host
    report = facts.cut_networks.get(live.here)
    if report is None or host.wall_clock() - report.since < cut_networks.PATIENCE_S or balance.cluster_errors(live):
        return report is None
    detached = {cut_networks.name_ports(guest) for guest, error in put_ports_back(live, say).items() if error}
    still_cut = {*_find_cut_networks(live, facts), *detached}.intersection(report.reasons)
    for guest in facts.guests:
        names = (*_list_networks(guest), cut_networks.name_ports(guest.id))
        cut = cut_networks.find_cut_nodes(facts.cut_networks, names)
        targets = [node for node in _list_usable(live, facts, guest.id) if node not in cut]
        is_here = live.status.nodes_of(guest.id) == (live.here,)
        if not (is_here and targets and still_cut.intersection(names) and departures.is_due(host, guest.id)):
            continue
        if not consent.may_act(live.document, live.status, guest.id):
            continue
        if not LiveCluster(host).is_quiet():
            break
        if departures.try_to_migrate(
            host, guest.id, targets, cut[live.here], say, gain="its network", otherwise="stays without its network"
        ):
            LiveCluster(host).edit_when_quiet(functools.partial(_rank_nodes, live, facts))
            break
    return False
