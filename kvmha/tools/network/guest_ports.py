"""The ports of running guests on this node's bridges: which have left theirs or are down, and how they are put back.

A bridge that is made anew, as by a restart of the network, has none of them, and libvirt does not notice that.

Invariant: a port comes back with its VLANs and its isolation, or not at all. One on another bridge is left alone.
"""

from __future__ import annotations

from kvmha.host import CommandError, Host
from kvmha.policy.networks import vlan_bridges
from kvmha.record import Record
from kvmha.store.files import PORT_VLANS
from kvmha.tools.domain import DomainXmlError, find_attribute, parse_tree
from kvmha.tools.network import bridges, guest_networks, rtnetlink
from kvmha.tools.network.guest_networks import LINKS, OVS, SWITCH_KINDS, find_link

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence
    from xml.etree.ElementTree import Element

    from kvmha.policy.networks.network_links import Link

VLAN_FLAGS = {"PVID": "pvid", "Egress Untagged": "untagged"}

IS_DOWN = "is down"

TIMEOUT_S = 10.0


class GuestPort(Record):
    """The link of this node behind a guest's network card."""

    name: str
    """Empty until libvirt has made it."""
    bridge: str
    """For a macvtap, the link that it lies on."""
    is_macvtap: bool = False
    is_isolated: bool = False
    may_be_down: bool = False
    """Its link is set down in libvirt; or it is a macvtap, which libvirt sets down while the guest does not run."""
    mtu: str = ""
    tags: tuple[str, ...] = ()
    """The VLANs of its definition, as columns of a Port in ovs-vswitchd.conf.db(5)."""
    external_ids: Mapping[str, str] = {}
    """By which a controller of Open vSwitch knows it."""


def parse_ports(status_xml: str) -> list[GuestPort]:
    """Return the ports in libvirt's status file of a guest; none if that is not whole."""
    try:
        domain = parse_tree(status_xml)
    except DomainXmlError:
        return []
    uuid = domain.findtext("uuid", "")
    head = status_xml.partition("<domain ")[0]
    # An asynchronous job, such as a migration, may set a port down.
    is_running = "<domstatus state='running'" in head and ("<job " not in head or "async='none'" in head)
    ports = (_parse_port(card, uuid, is_running=is_running) for card in domain.iterfind("devices/interface"))
    return [port for port in ports if port.bridge]


def _parse_port(card: Element, uuid: str, *, is_running: bool) -> GuestPort:
    # On a network of libvirt, this has what follows from the network and its port group too.
    actual = next(card.iterfind("actual"), card)
    is_macvtap = actual.get("type") == "direct"
    return GuestPort(
        name=find_attribute(card, "target", "dev"),
        bridge=find_attribute(actual, "source", "dev" if is_macvtap else "bridge"),
        is_macvtap=is_macvtap,
        is_isolated=(find_attribute(actual, "port", "isolated") or find_attribute(card, "port", "isolated")) == "yes",
        may_be_down=find_attribute(card, "link", "state") == "down" or (is_macvtap and not is_running),
        mtu=find_attribute(card, "mtu", "size"),
        tags=tuple(_parse_tags(actual)) or tuple(_parse_tags(card)),
        external_ids={
            "attached-mac": find_attribute(card, "mac", "address"),
            "iface-id": find_attribute(actual, "virtualport/parameters", "interfaceid"),
            "port-profile": find_attribute(actual, "virtualport/parameters", "profileid"),
            "vm-id": uuid,
            "iface-status": "active",
        },
    )


def _parse_tags(card: Element) -> Iterator[str]:
    numbers = ",".join(tag.get("id", "") for tag in card.iterfind("vlan/tag"))
    if numbers:
        yield f"trunks={numbers}" if find_attribute(card, "vlan", "trunk") == "yes" else f"tag={numbers}"
    for tag in card.iterfind("vlan/tag[@nativeMode]"):
        yield f"vlan_mode=native-{tag.get('nativeMode')}"
        yield f"tag={tag.get('id')}"


def why_unreachable(host: Host, status_xml: str, *, timeout: float) -> str:
    """Return why a card of the guest with this status file does not lead out of this node; empty if nothing says so."""
    ports = parse_ports(status_xml)
    try:
        links = rtnetlink.links() if ports else ()
    except OSError:
        return ""
    cut = (guest_networks.why_cut(host, port.bridge, links, timeout=timeout) for port in ports)
    detached = (why_detached(host, port, links, timeout=timeout) for port in ports)
    return next(filter(None, cut), "") or next(filter(None, detached), "")


def why_detached(host: Host, port: GuestPort, links: tuple[Link, ...], *, timeout: float = TIMEOUT_S) -> str:
    """Return what is missing between a guest and its bridge; empty if nothing is."""
    if not port.name:
        return ""
    link = find_link(port.name, links)
    if link is None:
        # A macvtap is deleted with the bond or VLAN below it.
        return f"its port {port.name} on {port.bridge} is gone"
    if not (port.is_macvtap or link.master or _is_on_switch(host, port, links, timeout)):
        return f"its port {port.name} has left {port.bridge}"
    joint = find_link(f"{vlan_bridges.name_links(port.bridge)}-p", links)
    if joint is not None and not joint.master:
        return f"its bridge {port.bridge} has left {vlan_bridges.parse_bridge(port.bridge)[0]}"
    return f"its port {port.name} {IS_DOWN}" if _is_down(port, link, links) else ""


def _is_down(port: GuestPort, link: Link, links: tuple[Link, ...]) -> bool:
    is_elsewhere = any(
        each.index == link.master and each.kind == "bridge" and each != find_link(port.bridge, links) for each in links
    )
    return not (link.is_up or port.may_be_down or is_elsewhere)


def _is_on_switch(host: Host, port: GuestPort, links: tuple[Link, ...], timeout: float) -> bool:
    """Tell whether Open vSwitch may have a port; in user space it is not the port's master."""
    bridge = find_link(port.bridge, links)
    if bridge is None or bridge.kind not in SWITCH_KINDS:
        return False
    try:
        return bool(guest_networks.query_interfaces(host, f'name="{port.name}"', timeout))
    except CommandError:
        return True


def put_back(host: Host, port: GuestPort) -> str:
    """Connect a detached port as it was; return why that cannot be done, or nothing. Raises CommandError, OSError."""
    bridges.make_vlan_bridge(host, port.bridge)
    links = rtnetlink.links()
    link = find_link(port.name, links)
    bridge = find_link(port.bridge, links)
    if link is None:
        return "only a migration or a restart makes a new one"
    links_if_up = tuple(each.replace(is_up=True) for each in links)
    if bridge is None or (link.master and why_detached(host, port, links_if_up)):
        return "that bridge is missing"
    is_down = _is_down(port, link, links)
    if is_down and (port.is_macvtap or _is_on_switch(host, port, links, TIMEOUT_S)):
        host.run("ip", "link", "set", "dev", port.name, "up", timeout=TIMEOUT_S)
        return ""
    # One that is down gets all its settings again: a run that was killed leaves it on the bridge without them.
    if (link.master or port.is_macvtap) and not is_down:
        return ""
    vlans = _read_noted_vlans(host).get(str(link.index))
    is_filtering = _is_filtering(host, bridge.name)
    is_switch = bridge.kind in SWITCH_KINDS
    if is_filtering and vlans is None:
        return "its VLANs are not known"
    if not is_filtering and (vlans is not None or (port.tags and not is_switch)):
        return f"{bridge.name} no longer filters VLANs"
    if is_switch:
        _add_to_switch(host, port)
    else:
        _add_to_bridge(host, port, vlans)
    return ""


def _add_to_switch(host: Host, port: GuestPort) -> None:
    ids = (f'external-ids:{key}="{value}"' for key, value in port.external_ids.items() if value)
    add = ("add-port", port.bridge, port.name, *port.tags)
    host.run(OVS, *add, "--", "set", "Interface", port.name, *ids, timeout=TIMEOUT_S)


def _add_to_bridge(host: Host, port: GuestPort, vlans: Sequence[Sequence[str]] | None) -> None:
    def set_link(*words: str) -> None:
        host.run("ip", "link", "set", "dev", port.name, *words, timeout=TIMEOUT_S)

    # A bridge takes the smallest MTU of its ports.
    mtu = port.mtu or bridges.read_mtu(host, port.bridge)
    join = ("mtu", str(mtu), "master", port.bridge) if mtu else ("master", port.bridge)
    if vlans is None and not port.is_isolated:
        set_link(*join, "up")
        return
    # No frame passes until it has its settings.
    set_link(*join, "down")
    try:
        if port.is_isolated:
            set_link("type", "bridge_slave", "isolated", "on")
        if vlans is not None:
            lines = [f"vlan del dev {port.name} vid {words[0]}\n" for words in _query_vlans(host).get(port.name, ())]
            lines += [f"vlan add dev {port.name} vid {' '.join(words)}\n" for words in vlans]
            host.run("bridge", "-batch", "-", given="".join(lines), timeout=TIMEOUT_S)
        set_link("up")
    except CommandError:
        set_link("nomaster")
        raise


def note_vlans(host: Host, ports: Iterable[GuestPort]) -> None:
    """Note the VLANs of these ports, which the kernel forgets when they leave. Raises CommandError, OSError."""
    filtered = {port.name: _is_filtering(host, port.bridge) for port in ports}
    before = _read_noted_vlans(host)
    vlans = _query_vlans(host) if any(filtered.values()) else {}
    noted = {}
    # Read last: a port that is on its bridge now was so for the answers above.
    for link in rtnetlink.links():
        key = str(link.index)
        is_attached = link.name in filtered and link.master and link.is_up
        if is_attached and filtered[link.name]:
            noted[key] = vlans.get(link.name, [])
        elif not is_attached and key in before:
            noted[key] = before[key]
    if noted != before:
        PORT_VLANS.write(host, noted)


def _read_noted_vlans(host: Host) -> dict[str, list[list[str]]]:
    """Return by the index of each port on a bridge that filters VLANs what follows ``vid`` in bridge(8) for each.

    The definition does not tell them: before libvirt 11 an administrator's hook sets them.
    """
    return PORT_VLANS.read(host, dict) or {}


def _is_filtering(host: Host, bridge: str) -> bool:
    return bool(guest_networks.read_number(host, f"{LINKS}/{bridge}/bridge/vlan_filtering"))


def _query_vlans(host: Host) -> dict[str, list[list[str]]]:
    by_port: dict[str, list[list[str]]] = {}
    for port in bridges.query_json(host, "bridge", "-json", "-compressvlans", "vlan", "show"):
        for vlan in port.get("vlans", ()):
            numbers = "-".join(str(vlan[key]) for key in ("vlan", "vlanEnd") if key in vlan)
            flags = (word for flag, word in VLAN_FLAGS.items() if flag in vlan.get("flags", ()))
            by_port.setdefault(port["ifname"], []).append([numbers, *flags])
    return by_port
