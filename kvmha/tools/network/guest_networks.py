"""Whether a bridge or card that guests are on leads out of this node, also where the kernel alone does not tell."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.policy import vlan_bridges
from kvmha.policy.cut_networks import INNER_PORTS, why_network_cut
from kvmha.policy.network_links import Link

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

UPLINKS = "/run/kvmha/watch-uplinks"
"""A folder with a file for each bridge that has had an uplink: the bridge's index, and the uplink's name."""

OVS = "ovs-vsctl"


def why_cut(host: Host, name: str, links: tuple[Link, ...], *, timeout: float) -> str:
    """Return why the bridge or card of that name does not lead out; empty if it does, or that is not known."""
    name = vlan_bridges.find_needed(name, [link.name for link in links])
    link = next((link for link in links if name in (link.name, *link.altnames)), None)
    # A bridge of an Open vSwitch in user space is a tap.
    if link is not None and link.kind in ("openvswitch", "tun"):
        return why_network_cut(name, _as_kernel_bridge(host, link, links, timeout))
    is_bridge = link is not None and link.kind == "bridge"
    return why_network_cut(name, links) or (_find_lost_uplink(host, link, links) if link and is_bridge else "")


def _as_kernel_bridge(host: Host, bridge: Link, links: tuple[Link, ...], timeout: float) -> tuple[Link, ...]:
    """Return the links as if a bridge of Open vSwitch were the kernel's; none if it has a port that is no link."""
    try:
        # The bridge of one VLAN has the uplinks of its parent.
        parent = host.run(OVS, "br-to-parent", bridge.name, timeout=timeout / 2).out.strip()
        ports = set(host.run(OVS, "list-ifaces", parent, timeout=timeout / 2).out.split())
    except CommandError:
        return ()
    if ports - {link.name for link in links}:
        # A patch port, a tunnel or a card of DPDK may lead out.
        return ()
    others = (link for link in links if link != bridge and link.kind != "openvswitch")
    return (
        Link(index=bridge.index, name=bridge.name, altnames=bridge.altnames, kind="bridge"),
        *(link.replace(master=bridge.index) if link.name in ports else link for link in others),
    )


def _find_lost_uplink(host: Host, bridge: Link, links: tuple[Link, ...]) -> str:
    """Note a bridge's uplink, and name it once the bridge has none: a card that has died, a VLAN that was deleted."""
    # A veth is a container's port, unless this node is a container itself.
    has_card = any(not link.kind and link.name != "lo" for link in links)
    inner = (*INNER_PORTS, "veth") if has_card else INNER_PORTS
    ports = (port.name for port in links if port.master == bridge.index and port.kind not in inner)
    uplink = next((name for name in ports if not vlan_bridges.OWN_LINK.fullmatch(name)), "")
    path, noted = f"{UPLINKS}/{bridge.name}", ""
    with contextlib.suppress(OSError):
        noted = host.read(path)
    if uplink and noted != f"{bridge.index} {uplink}":
        with contextlib.suppress(OSError):
            host.write(path, f"{bridge.index} {uplink}")
    index, _, former = noted.partition(" ")
    is_lost = not uplink and index == str(bridge.index)
    return f"{bridge.name} has lost its uplink {former} (if on purpose, remove {path})" if is_lost else ""
