"""Whether a bridge or card that guests are on leads out of this node, also where the kernel alone does not tell."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError, Host, read_or_empty
from kvmha.policy.networks import vlan_bridges
from kvmha.policy.networks.cut_networks import INNER_PORTS, why_network_cut
from kvmha.policy.networks.network_links import Link
from kvmha.store.file_row import File
from kvmha.store.files import EXPECTED_UPLINKS, UPLINKS

LINKS = "/sys/class/net"

OVS = "ovs-vsctl"

SWITCH_KINDS = ("openvswitch", "tun")
"""The kinds of a bridge of Open vSwitch. In user space it is a tap."""

SWITCH_FORWARD_DELAY_S = 15
"""The default of stp-forward-delay in ovs-vswitchd.conf.db(5)."""


def find_link(name: str, links: tuple[Link, ...]) -> Link | None:
    """Return a link by one of its names."""
    return next((link for link in links if name in (link.name, *link.altnames)), None)


def find_outer_link(name: str, links: tuple[Link, ...]) -> Link | None:
    """Return the bridge or card of that name; for the bridge of a VLAN, its parent."""
    return find_link(vlan_bridges.find_needed(name, [link.name for link in links]), links)


def why_cut(host: Host, name: str, links: tuple[Link, ...], *, timeout: float) -> str:
    """Return why the bridge or card of that name does not lead out; empty if it does, or that is not known."""
    link = find_outer_link(name, links)
    if link is None:
        return ""
    links = _as_kernel_bridge(host, link, links, timeout)
    return why_network_cut(link.name, links) or _why_no_uplink(host, link, _name_uplink(link.name, links))


def find_uplink(host: Host, bridge: Link, links: tuple[Link, ...], *, timeout: float) -> str | None:
    """Return a bridge's uplink, whether it works or not; empty for none; None if unknown, or if it is no bridge."""
    return _name_uplink(bridge.name, _as_kernel_bridge(host, bridge, links, timeout))


def expect_uplink(host: Host, bridge: str, elsewhere: str) -> None:
    """Note the uplink that a bridge has on another node; empty if it has none on any."""
    _write_note(host, EXPECTED_UPLINKS.entry(bridge), elsewhere)


def read_stp_delay_s(host: Host, bridge: Link, *, timeout: float) -> int:
    """Return for how long spanning tree blocks a new port: it listens, and then learns, for one forward delay each."""
    if bridge.kind not in SWITCH_KINDS:
        folder = f"{LINKS}/{bridge.name}/bridge"
        hundredths = read_number(host, f"{folder}/forward_delay") if read_number(host, f"{folder}/stp_state") else 0
        return round(2 * hundredths / 100)
    try:
        parent = _query_parent(host, bridge, timeout / 2)
        columns = ("stp_enable", "other_config:stp-forward-delay")
        answer = host.run(OVS, "--if-exists", "get", "Bridge", parent, *columns, timeout=timeout / 2).out
        is_on, *delay = answer.replace('"', "").split()
        return 2 * int(delay[0] if delay else SWITCH_FORWARD_DELAY_S) if is_on == "true" else 0
    except (CommandError, ValueError):
        return 0


def read_number(host: Host, path: str) -> int:
    """Return the number in a file of the kernel; 0 without that file."""
    return int(read_or_empty(host, path) or 0)


def query_interfaces(host: Host, condition: str, timeout: float) -> set[str]:
    """Return the interfaces of Open vSwitch that have a value in a column. Raises CommandError."""
    return set(host.run(OVS, "--bare", "--columns=name", "find", "Interface", condition, timeout=timeout).out.split())


def _query_parent(host: Host, bridge: Link, timeout: float) -> str:
    return host.run(OVS, "br-to-parent", bridge.name, timeout=timeout).out.strip()


def _as_kernel_bridge(host: Host, bridge: Link, links: tuple[Link, ...], timeout: float) -> tuple[Link, ...]:
    """Return the links as if a bridge of Open vSwitch were the kernel's; none if it has a port that is no link."""
    if bridge.kind not in SWITCH_KINDS:
        return links
    try:
        # The bridge of one VLAN has the uplinks of its parent.
        parent = _query_parent(host, bridge, timeout / 3)
        ports = set(host.run(OVS, "list-ifaces", parent, timeout=timeout / 3).out.split())
        unknown = ports - {link.name for link in links}
        # A patch port, a tunnel or a card of DPDK may lead out. A card that is missing has no port number.
        if unknown and unknown - query_interfaces(host, "ofport=-1", timeout / 3):
            return ()
    except CommandError:
        return ()
    others = (link for link in links if link != bridge and link.kind != "openvswitch")
    return (
        Link(index=bridge.index, name=bridge.name, altnames=bridge.altnames, kind="bridge"),
        *(link.replace(master=bridge.index) if link.name in ports else link for link in others),
    )


def _name_uplink(name: str, links: tuple[Link, ...]) -> str | None:
    bridge = find_link(name, links)
    if bridge is None or bridge.kind != "bridge":
        return None
    # A veth is a container's port, unless this node is a container itself.
    has_card = any(not link.kind and link.name != "lo" for link in links)
    inner = (*INNER_PORTS, "veth") if has_card else INNER_PORTS
    ports = (port.name for port in links if port.master == bridge.index and port.kind not in inner)
    return next((port for port in ports if not vlan_bridges.OWN_LINK.fullmatch(port)), "")


def _why_no_uplink(host: Host, bridge: Link, uplink: str | None) -> str:
    """Note a bridge's uplink, and name it once the bridge has none: a card that has died, a VLAN that was deleted."""
    note = UPLINKS.entry(bridge.name)
    if uplink:
        _write_note(host, note, f"{bridge.index} {uplink}")
    if uplink != "":
        return ""
    if elsewhere := EXPECTED_UPLINKS.entry(bridge.name).read_text(host):
        return f"{bridge.name} has no uplink, but has {elsewhere}"
    index, _, former = note.read_text(host).partition(" ")
    is_lost = index == str(bridge.index)
    return f"{bridge.name} has lost its uplink {former} (if on purpose, remove {note.path})" if is_lost else ""


def _write_note(host: Host, note: File, text: str) -> None:
    if note.read_text(host) != text:
        with contextlib.suppress(OSError):
            note.write_text(host, text)
