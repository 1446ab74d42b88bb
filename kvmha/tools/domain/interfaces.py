"""The network interfaces of a definition, by their MAC addresses."""

from __future__ import annotations

from xml.etree.ElementTree import Element

from kvmha.policy.networks import vlan_bridges
from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
    remove,
    remove_parts,
)

SOURCE_ATTRIBUTES = {"bridge": "bridge", "network": "network", "direct": "dev"}
"""By type of an interface, the attribute of its source that names where it is plugged in."""

DEFAULT_MODEL = "rtl8139"
"""What libvirt takes for an interface without one."""


class Port(Record):
    """Where an interface is to be plugged in."""

    bridge: str
    vlan: int = 0
    is_open_vswitch: bool = False


class Interface(Record):
    """A network interface."""

    mac: str
    kind: str
    """libvirt's type: bridge, network, direct and others."""
    bridge: str
    """Or the network of libvirt, or the link below a macvtap; empty for other kinds."""
    vlan: int
    """0 without a tag, and for a trunk."""
    model: str
    trunk: tuple[int, ...] = ()

    @property
    def place(self) -> str:
        """Where it is plugged in, for messages."""
        tags = " ".join(map(str, self.trunk or filter(None, [self.vlan])))
        return f"{self.bridge or self.kind}{f', VLAN {tags}' if tags else ''}"


def list_interfaces(xml: str) -> tuple[Interface, ...]:
    """Return the interfaces of a definition, in its order; none of an empty text."""
    return tuple(map(_read_interface, parse_tree(xml).findall("devices/interface") if xml else ()))


def _read_interface(interface: Element) -> Interface:
    # A running guest shows a network of libvirt as what that has given it.
    kind = "network" if find_attribute(interface, "source", "network") else interface.get("type", "")
    name = find_attribute(interface, "source", SOURCE_ATTRIBUTES.get(kind, ""))
    name, vlan = vlan_bridges.parse_bridge(name) if kind == "bridge" else (name, 0)
    tags = tuple(parse_number(tag.get("id", "")) for tag in interface.findall("vlan/tag"))
    is_trunk = len(tags) > 1 or find_attribute(interface, "vlan", "trunk") == "yes"
    return Interface(
        mac=_read_mac(interface),
        kind=kind,
        bridge=name,
        vlan=tags[0] if tags and not is_trunk else vlan,
        model=find_attribute(interface, "model", "type", DEFAULT_MODEL),
        trunk=tags if is_trunk else (),
    )


def _read_mac(interface: Element) -> str:
    return find_attribute(interface, "mac", "address").lower()


def find_element(xml: str, mac: str) -> Element | None:
    """Return the interface with a MAC address in lower case."""
    return next((each for each in parse_tree(xml).findall("devices/interface") if _read_mac(each) == mac), None)


def _make_source(port: Port, *, has_switch: bool = False) -> list[Element]:
    """Return the parts of an interface that say where it is plugged in; ``has_switch`` if it has its virtual port."""
    if not port.is_open_vswitch:
        return [make("source", bridge=vlan_bridges.name_bridge(port.bridge, port.vlan))]
    parts = [make("source", bridge=port.bridge)]
    if port.vlan:
        parts.append(make("vlan", make("tag", id=str(port.vlan))))
    if not has_switch:
        parts.append(make("virtualport", type="openvswitch"))
    return parts


def _select(editor: DomainEditor, mac: str) -> list[Element]:
    return [interface for interface in editor.find("devices/interface") if _read_mac(interface) == mac]


def add_interface(xml: str, port: Port, *, mac: str, model: str) -> str:
    """Return a definition with one more interface, behind its others."""
    editor = DomainEditor(xml)
    parts = make("mac", address=mac), *_make_source(port), make("model", type=model)
    editor.add_device(make("interface", *parts, type="bridge"))
    return editor.xml


def connect(xml: str, mac: str, port: Port, *, keeps_trunk: bool = False) -> str:
    """Return a definition whose interface is plugged in elsewhere, and is the same device for the guest."""
    editor = DomainEditor(xml)
    for interface in _select(editor, mac):
        has_switch = port.is_open_vswitch and interface.find("virtualport[@type='openvswitch']") is not None
        gone = ["source", *(["vlan"] if not keeps_trunk else []), *(["virtualport"] if not has_switch else [])]
        # A macvtap's name, and what a backend in user space has, mean nothing on a bridge.
        if interface.get("type") not in ("bridge", "network"):
            gone += ["target", "script", "backend", "ip", "route", "portForward"]
        interface.set("type", "bridge")
        remove_parts(interface, gone)
        prepend(interface, *_make_source(port, has_switch=has_switch))
    return editor.xml


def with_link_down(xml: str, mac: str) -> str:
    """Return a definition in which the cable of an interface is pulled."""
    editor = DomainEditor(xml)
    for interface in _select(editor, mac):
        remove_parts(interface, ["link"])
        prepend(interface, make("link", state="down"))
    return editor.xml


def remove_interface(xml: str, mac: str) -> str:
    """Return a definition without an interface."""
    editor = DomainEditor(xml)
    remove(*_select(editor, mac))
    return editor.xml
