"""The bridges of a node, and the making of a VLAN's bridge. Only commands are run, so the host may be another node.

    guest -- br0.v20 -- VLAN link -- veth -- br0 -- uplink

A VLAN link on the uplink would take the VLAN from all else on br0, the node's own br0.20 included. With one on br0
itself, br0 would learn no guest's address, and flood all ports with its traffic.
"""

from __future__ import annotations

import contextlib
import json

from kvmha.host import CommandError, CommandMissing, Host
from kvmha.policy.networks import vlan_bridges
from kvmha.tools.network.guest_networks import LINKS, OVS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


TIMEOUT_S = 20.0

LINUX = "linux"
OPEN_VSWITCH = "openvswitch"

HAS_VLANS = "[ -d /proc/net/vlan ] || modprobe --quiet --dry-run 8021q"

MAKE = """\
set -e
parent=$1 vlan=$2 bridge=$3 port=$4-p trunk=$4-t tagged=$4-v net=/sys/class/net
[ -d "$net/$parent/bridge" ] || exit 0
[ -e "$net/$port" ] || [ ! -e "$net/$bridge" ] || exit 0
add() {
    name=$1; shift
    error=$(ip link add name "$name" "$@" 2>&1) || [ -e "$net/$name" ] || { echo "$error" >&2; return 1; }
}
add "$port" address fe:ff:ff:ff:ff:ff type veth peer name "$trunk"
add "$tagged" link "$trunk" type vlan id "$vlan" || { ip link delete dev "$port"; exit 1; }
add "$bridge" type bridge
read -r mtu < "$net/$parent/mtu"
for link in "$port" "$trunk" "$tagged" "$bridge"; do
    ipv6=/proc/sys/net/ipv6/conf/$link/disable_ipv6
    [ ! -e "$ipv6" ] || echo 1 > "$ipv6"
    ip link set dev "$link" mtu "$mtu" arp off up
done
ip link set dev "$tagged" master "$bridge"
ip link set dev "$port" master "$parent"
[ "$(cat "$net/$parent/bridge/vlan_filtering" 2>/dev/null)" != 1 ] || bridge vlan add dev "$port" vid "$vlan"
"""
"""Each step may be made again, also by two guests that start at once. An administrator's bridge of that name stays.

A bridge takes the lowest address of its ports, hence the highest one. Without ARP and IPv6 the node neither answers on
these links nor gets an address or a route there.
"""


def make_vlan_bridge(host: Host, name: str) -> None:
    """Make the bridge of a VLAN, or what it lacks; nothing for another name, or without its parent.

    Raises CommandError.
    """
    parent, vlan = vlan_bridges.parse_bridge(name)
    if vlan:
        words = (parent, str(vlan), name, vlan_bridges.name_links(name))
        done = host.run("sh", "-s", "--", *words, given=MAKE, timeout=TIMEOUT_S, ok=None)
        if done.rc:
            raise CommandError(("ip",), f"says: {' '.join(done.err.split()) or f'exit code {done.rc}'}")


def query_kind(host: Host, name: str) -> str:
    """Return LINUX or OPEN_VSWITCH; nothing if there is no such bridge. Raises CommandError."""
    if not host.run("sh", "-c", 'test -d "$0"', f"{LINKS}/{name}/bridge", timeout=TIMEOUT_S, ok=(0, 1)).rc:
        return LINUX
    return OPEN_VSWITCH if name in _list_switches(host) else ""


def is_switch(host: Host, name: str) -> bool:
    """Tell whether a link of this node is a bridge of Open vSwitch. Raises CommandError."""
    is_other = host.exists(f"{LINKS}/{name}") and not host.exists(f"{LINKS}/{name}/bridge")
    return is_other and bool(host.which(OVS)) and name in _list_switches(host)


def list_own(host: Host) -> dict[str, str]:
    """Return the kind of each bridge of this node, without those of VLANs."""
    links = host.list_names(LINKS)
    own = (name for name in links if vlan_bridges.find_needed(name, links) == name)
    kinds = {name: LINUX for name in own if host.exists(f"{LINKS}/{name}/bridge")}
    return dict(sorted({**kinds, **dict.fromkeys(_list_switches(host), OPEN_VSWITCH)}.items()))


def read_mtu(host: Host, name: str) -> int:
    """Return the MTU of a bridge of this node, or of a VLAN's parent; 0 if there is none."""
    with contextlib.suppress(OSError, ValueError):
        return int(host.read(f"{LINKS}/{vlan_bridges.find_needed(name, host.list_names(LINKS))}/mtu"))
    return 0


def _list_switches(host: Host) -> list[str]:
    with contextlib.suppress(CommandMissing):
        # It fails where Open vSwitch is installed and does not run.
        return host.run(OVS, "--timeout=5", "list-br", timeout=TIMEOUT_S, ok=None).out.split()
    return []


def find_vlan_error(host: Host, parent: str, vlan: int) -> str:
    """Return why the frames of a VLAN would not pass a Linux bridge; nothing if they would. Raises CommandError."""
    if host.run("sh", "-c", HAS_VLANS, timeout=TIMEOUT_S, ok=(0, 1, 127)).rc:
        return "its kernel has no module 8021q (install it, or use Open vSwitch)"
    links = query_json(host, "ip", "-json", "-details", "link", "show")
    details = {link.get("ifname"): link.get("linkinfo", {}) for link in links}
    ports = [link["ifname"] for link in links if link.get("master") == parent]
    for link in (link for link in links if link.get("link") in ports):
        own = details[link["ifname"]]
        if own.get("info_kind") == "vlan" and own.get("info_data", {}).get("id") == vlan:
            remedy = f"name its bridge {link['master']}" if link.get("master") else f"put that link on {parent}"
            return f"{link['ifname']} takes the VLAN before {parent} gets it ({remedy})"
    uplinks = [
        port for port in ports if details[port].get("info_kind") != "tun" and not vlan_bridges.OWN_LINK.fullmatch(port)
    ]
    if not uplinks or not details.get(parent, {}).get("info_data", {}).get("vlan_filtering"):
        return ""
    for port in query_json(host, "bridge", "-json", "vlan", "show"):
        ranges = (range(each["vlan"], each.get("vlanEnd", each["vlan"]) + 1) for each in port.get("vlans", ()))
        if port.get("ifname") in uplinks and any(vlan in numbers for numbers in ranges):
            return ""
    return f"{parent} filters VLANs, and {uplinks[0]} lacks this one (add it to the VLANs of that port)"


def query_json(host: Host, *argv: str) -> Any:
    """Return what ip or bridge prints as JSON. Raises CommandError."""
    try:
        return json.loads(host.run(*argv, timeout=TIMEOUT_S).out)
    except ValueError:
        raise CommandError(argv, "printed no JSON") from None
