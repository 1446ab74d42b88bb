"""The guests' networks that do not lead out of a node, as it tells the others, and what follows for the guests.

Invariant: a cut network stops no guest, and keeps none from its only node. It only lowers a node's rank, and that only
while another node has the network.
"""

from __future__ import annotations

from kvmha.policy.networks.network_links import Link, why_link_cut
from kvmha.record import Record
from kvmha.store.attributes import CUT_NETWORKS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping
    from typing import Any


PATIENCE_S = 25.0
"""How long a network is cut before guests leave: all nodes have reported by then if a switch restarts."""

INNER_PORTS = ("tun", "dummy", "ifb")
"""Kinds of ports that lead nowhere. A bridge that has no others on any node has no uplink on purpose."""

_PORTS = "the ports of "


class CutNetworks(Record):
    """A node's report."""

    reasons: Mapping[str, str]
    """By the name that definitions have for a network, why it does not lead out."""
    since: int


def why_network_cut(name: str, links: tuple[Link, ...]) -> str:
    """Return why the bridge or card of that name does not lead out; empty if it does, or is not meant to."""
    link = next((link for link in links if name in (link.name, *link.altnames)), None)
    # The kernel does not tell the ports of a bridge of Open vSwitch.
    if link is None or link.kind in ("openvswitch", *INNER_PORTS):
        return ""
    if link.kind == "bridge" and all(port.kind in INNER_PORTS for port in links if port.master == link.index):
        return ""
    # Without guests a bridge loses its carrier with its uplink, and that is the one to name.
    return why_link_cut(link.replace(has_carrier=link.has_carrier or link.kind == "bridge"), links) or ""


def name_ports(guest: str) -> str:
    """Return the name by which a report has a guest's own ports, as if they were one more of its networks."""
    return _PORTS + guest


def parse_ports_name(name: str) -> str:
    """Return the guest of such a name; empty for the name of a network."""
    return name.removeprefix(_PORTS) if name.startswith(_PORTS) else ""


def describe_cut(name: str, reason: str) -> str:
    """Return an entry of a report in words that follow the node's name."""
    return f"{parse_ports_name(name) or f'guests on {name}'} cannot be reached there: {reason}"


def renew_report(before: str, reasons: Mapping[str, str], *, now: float) -> str:
    """Return the value of the attribute. Its time is that at which the last of these networks was found cut."""
    known = parse_report(before)
    since = known.since if known is not None and reasons.keys() <= known.reasons.keys() else int(now)
    return CUT_NETWORKS.render({"since": since, "networks": dict(reasons)}) if reasons else ""


def parse_report(text: str) -> CutNetworks | None:
    """Return a node's report; None for none, and for one of another version."""
    return CUT_NETWORKS.load(text, _decode_report)


def _decode_report(values: Mapping[str, Any]) -> CutNetworks:
    reasons = {str(name): str(reason) for name, reason in values["networks"].items()}
    return CutNetworks(reasons=reasons, since=int(values["since"]))


def parse_node_reports(attributes: Mapping[str, Mapping[str, str]]) -> dict[str, CutNetworks]:
    """Return the reports by node, from the attributes of each node."""
    reports = {node: parse_report(CUT_NETWORKS.find(values)) for node, values in attributes.items()}
    return {node: report for node, report in reports.items() if report is not None}


def find_cut_nodes(reports: Mapping[str, CutNetworks], networks: Iterable[str]) -> dict[str, str]:
    """Return the nodes on which one of a guest's networks is cut, each with the reason."""
    names = sorted(networks)
    return {node: each.reasons[name] for node, each in reports.items() for name in names if name in each.reasons}


def find_avoided(cut: Collection[str], usable: Collection[str], runs_on: Collection[str]) -> tuple[str, ...]:
    """Return the nodes that the scheduler is to rank lower for a guest; none if no usable node has its networks.

    Its own node is never among them: the scheduler would move it, if need be by a restart.
    """
    return tuple(sorted({*cut} - {*runs_on})) if {*usable} - {*cut} else ()
