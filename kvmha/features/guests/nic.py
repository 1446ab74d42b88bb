"""Add a network interface to a guest, plug one in elsewhere, or remove one.

The definition changes before the running guest does, and the same command brings the guest up to it.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Collection, Sequence
from typing import Literal

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.actions.guest_config import change, guest_ports
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.errors import UserError, no_such
from kvmha.features.guests.live_guest import NO_FREE_SLOT, LiveGuest, claim_devices
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.networks import vlan_bridges
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import addresses, find_attribute, interfaces
from kvmha.tools.domain.interfaces import Interface, Port
from kvmha.tools.domain.new_machine import MAC_PREFIX
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from kvmha.tools.network import bridges

InterfaceResult = Literal["added", "changed", "removed", "unchanged", "waiting"]

MODELS = ("virtio", "e1000e", "e1000", "rtl8139", "vmxnet3")

POLL_S = 0.2

UNSUPPORTED = "Operation not supported"
"""libvirt changes the bridge of a running guest only for another one of its kind."""


class InterfaceChange(Record):
    """What a command has done with an interface; in a dry run, what it would do."""

    guest: str
    mac: str
    bridge: str
    vlan: int
    result: InterfaceResult
    """added, changed, removed or unchanged; waiting if it holds from the guest's next start on."""


def add_interface(host: Host, name: str, bridge: str, words: Sequence[str], options: ChangeOptions) -> InterfaceChange:
    """Add an interface. Raises UserError, CommandError."""
    fields = _parse_fields(name, words, ("vlan", "model", "mac"))
    vlan = guest_ports.parse_vlan(name, fields.get("vlan", guest_ports.NO_VLAN))
    mac = _parse_mac(name, fields["mac"]) if "mac" in fields else ""
    model = fields.get("model", "")
    if model not in ("", *MODELS):
        raise UserError(about(name, f'model: not valid: "{model}" (expected {", ".join(MODELS)})'))
    with claim_devices(host, name, options, "add", bridge, *words) as guest:
        port, objections = guest_ports.plan_port(guest.store, name, bridge, vlan, nodes=guest.allowed_nodes)
        known = _find_added(guest, port, mac, model)
        if known is None:
            mac = mac or f"{MAC_PREFIX}:{secrets.token_bytes(3).hex(':')}"
            # Its system has a driver for that.
            usual = (each.model for each in interfaces.list_interfaces(guest.xml) if each.model in MODELS)
            xml = interfaces.add_interface(guest.xml, port, mac=mac, model=model or next(usual, MODELS[0]))
            guest.store_devices(xml, objections)
        mac = mac if known is None else known.mac
        is_behind = bool(guest.node) and _find(guest.running_xml, mac) is None
        obstacle = _plug(guest, mac, port) if is_behind else ""
        return _report(guest, _require(guest, mac), "added" if known is None or is_behind else "unchanged", obstacle)


def set_interface(
    host: Host, name: str, mac: str, bridge: str, words: Sequence[str], options: ChangeOptions
) -> InterfaceChange:
    """Plug an interface into a bridge; it keeps its VLAN unless the words name one. Raises UserError, CommandError."""
    mac = _parse_mac(name, mac)
    fields = _parse_fields(name, words, ("vlan",))
    with claim_devices(host, name, options, "set", mac, bridge, *words) as guest:
        own = _require(guest, mac)
        if own.kind in ("hostdev", "vhostuser", "vdpa"):
            raise UserError(
                about(name, f"{mac} is of the type {own.kind}"), "change it with " + advise(f"kvmha guest edit {name}")
            )
        vlan = guest_ports.parse_vlan(name, fields["vlan"]) if fields else own.vlan
        port, objections = guest_ports.plan_port(guest.store, name, bridge, vlan, nodes=guest.allowed_nodes)
        trunk = () if fields else own.trunk
        if trunk and not port.is_open_vswitch:
            raise UserError(
                about(name, f"{mac} is a trunk, and {bridge} is not an Open vSwitch (give vlan=, or vlan=none)")
            )
        wanted = own.replace(kind="bridge", bridge=bridge, vlan=vlan, trunk=trunk)
        if wanted != own:
            guest.store_devices(interfaces.connect(guest.xml, mac, port, keeps_trunk=bool(trunk)), objections)
        running = _find(guest.running_xml, mac)
        obstacle = ""
        is_behind = bool(guest.node) and (running is None or running.replace(model=own.model) != wanted)
        if is_behind:
            obstacle = _plug(guest, mac, port) if running is None else _reconnect(guest, running, port, bool(trunk))
        return _report(guest, wanted, "changed" if wanted != own or is_behind else "unchanged", obstacle)


def remove_interface(host: Host, name: str, mac: str, options: ChangeOptions, *, timeout_s: float) -> InterfaceChange:
    """Remove an interface, waiting so long for the guest. Raises UserError, CommandError."""
    mac = _parse_mac(name, mac)
    with claim_devices(host, name, options, "remove", mac) as guest:
        own = _find(guest.running_xml, mac) or _find(guest.xml, mac)
        if own is None:
            return _report(guest, _find_removed(guest, mac) or _require(guest, mac), "removed", "")
        if _find(guest.xml, mac) is not None:
            xml = interfaces.remove_interface(guest.xml, mac)
            is_cut_off = guest.params.get("service_probe") and not interfaces.list_interfaces(xml)
            risk = f"{name}: {mac} is its last network interface, and its service check would restart it"
            guest.store_devices(xml, [risk] if is_cut_off else [])
        if _find(guest.running_xml, mac) is not None and guest.operation.proceed():
            _unplug(guest, mac, timeout_s)
        return _report(guest, own, "removed", "")


def _parse_fields(name: str, words: Sequence[str], known: Collection[str]) -> dict[str, str]:
    fields: dict[str, str] = {}
    for word in words:
        field, _, value = word.partition("=")
        if field not in known or field in fields or not value:
            raise UserError(
                about(name, f'not valid: "{word}" (expected {"=, ".join(known)}=, with a value, once at most)')
            )
        fields[field] = value
    return fields


def _parse_mac(name: str, text: str) -> str:
    mac = text.lower().replace("-", ":")
    # An odd first byte is a multicast address.
    if not re.fullmatch(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}", mac) or not mac.strip("0:"):
        raise UserError(about(name, f'not a MAC address: "{text}" (expected one such as {MAC_PREFIX}:12:34:56)'))
    return mac


def _find(xml: str, mac: str) -> Interface | None:
    return next((each for each in interfaces.list_interfaces(xml) if each.mac == mac), None)


def _require(guest: LiveGuest, mac: str) -> Interface:
    own = _find(guest.xml, mac)
    if own is None and _find(guest.running_xml, mac) is not None:
        remedy = "to store it there, run " + advise(f"kvmha guest take {guest.name}")
        raise UserError(about(guest.name, f"runs with {mac}, which is not in its definition"), remedy)
    if own is None:
        macs = [each.mac for each in interfaces.list_interfaces(guest.xml)]
        raise no_such("interface", mac, macs, option=guest.name)
    return own


def _find_added(guest: LiveGuest, port: Port, mac: str, model: str) -> Interface | None:
    """Return the interface that the same command has added before: by its address, or as the guest still lacks it."""
    for own in interfaces.list_interfaces(guest.xml):
        is_alike = (own.bridge, own.vlan) == (port.bridge, port.vlan) and model in ("", own.model)
        if own.mac == mac and not is_alike:
            raise UserError(
                about(guest.name, f"has {mac} already, on {own.place}"),
                advise(f"kvmha guest nic {guest.name} set {mac} BRIDGE", "moves it", blanks=["BRIDGE"]),
            )
        if own.mac == mac or (is_alike and not mac and guest.node and _find(guest.running_xml, own.mac) is None):
            return own
    if mac and _find(guest.running_xml, mac) is not None:
        remedy = "run " + advise(f"kvmha guest nic {guest.name} remove {mac}") + " first"
        raise UserError(about(guest.name, f"runs with {mac}, which is not in its definition"), remedy)
    return None


def _find_removed(guest: LiveGuest, mac: str) -> Interface | None:
    """Return the interface that the last change has taken out of the definition: the guest has let go of it since."""
    current = change.read_kept_definition(guest.live.document, guest.name)
    revisions = guest.store.history(guest.name).revisions(guest.identity.name, current)
    return next((_find(earlier.xml, mac) for earlier in revisions[1:2]), None)


def _make_bridge(guest: LiveGuest, port: Port) -> None:
    """Make the bridge of a VLAN on the guest's node: libvirt calls no hook for a device that is plugged in."""
    try:
        if port.vlan and not port.is_open_vswitch:
            node = NodeAccess(guest.host).host_of(guest.node)
            bridges.make_vlan_bridge(node, vlan_bridges.name_bridge(port.bridge, port.vlan))
    except CommandError as error:
        raise CommandError((f"{guest.name}:",), f"cannot make VLAN {port.vlan} on {guest.node}: {error}") from None


def _plug(guest: LiveGuest, mac: str, port: Port) -> str:
    """Plug an interface of the definition into the running guest; return why it has to wait for the next start."""
    element = interfaces.find_element(guest.xml, mac)
    if element is None:
        raise UserError(
            about(guest.name, f"{mac} was removed in the meantime"), "see " + advise(f"kvmha guest log {guest.name}")
        )
    if addresses.plan_plugging(guest.xml, element, guest.running_xml) is None:
        return NO_FREE_SLOT
    if not guest.operation.proceed():
        return ""
    _make_bridge(guest, port)
    return guest.plug(element)


def _reconnect(guest: LiveGuest, running: Interface, port: Port, keeps_trunk: bool) -> str:
    """Move a running guest's interface to a port; return why that has to wait for the next start."""
    old = interfaces.find_element(guest.running_xml, running.mac)
    new = interfaces.find_element(
        interfaces.connect(guest.running_xml, running.mac, port, keeps_trunk=keeps_trunk), running.mac
    )
    assert old is not None, "the running guest has it"
    assert new is not None
    is_on_switch = find_attribute(old, "virtualport", "type") == "openvswitch"
    if not find_attribute(old, "source", "bridge") or is_on_switch != port.is_open_vswitch:
        return "libvirt moves a running guest's interface only between bridges of one kind"
    mtus = [bridges.read_mtu(guest.host, each) for each in (find_attribute(old, "source", "bridge"), port.bridge)]
    if all(mtus) and mtus[0] != mtus[1]:
        # Its tap keeps its MTU, and a bridge takes the smallest of its ports.
        return f"{port.bridge} has the MTU {mtus[1]}, and the interface {mtus[0]}"
    try:
        if guest.operation.proceed():
            _make_bridge(guest, port)
            guest.libvirt.update(guest.identity, new)
    except LibvirtError as error:
        if UNSUPPORTED not in str(error):
            raise
        return str(error)
    return ""


def _unplug(guest: LiveGuest, mac: str, timeout_s: float) -> None:
    """Unplug an interface that the definition no longer has. Raises UnfinishedError if the guest keeps it."""
    libvirt = guest.libvirt
    identity = guest.identity
    reason = f"has not released {mac} within {timeout_s:g} s"
    element = interfaces.find_element(guest.running_xml, mac)
    assert element is not None, "the running guest has it"
    try:
        libvirt.request_release(identity, element)
        if any(_find(libvirt.query_running(identity), mac) is None for _ in guest.host.poll(timeout_s, POLL_S)):
            return
        reason += _cut_link(guest, mac)
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        reason = f"{mac} cannot be unplugged: {error}"
    guest.read()
    if _find(guest.running_xml, mac) is not None:
        remedy = "repeat the command once its system runs, or run " + advise(f"kvmha guest restart {guest.name}")
        raise UnfinishedError(
            with_remedy(
                about(guest.name, f"{reason}. The guest will not have the interface after its next start"), remedy
            )
        )


def _cut_link(guest: LiveGuest, mac: str) -> str:
    """Take the guest off the network of an interface that it keeps, and return the words for that."""
    element = interfaces.find_element(interfaces.with_link_down(guest.running_xml, mac), mac)
    try:
        if element is not None:
            guest.libvirt.update(guest.identity, element)
    except LibvirtError as error:
        return f", and its link cannot be set down: {error}"
    return ", so its link is set down"


def _report(guest: LiveGuest, own: Interface, result: InterfaceResult, obstacle: str) -> InterfaceChange:
    what = f"interface {own.mac} on {own.place}"
    if obstacle:
        guest.report_waiting(f"{'would have' if guest.options.is_dry_run else 'has'} the {what}", obstacle)
    else:
        tense = "would be " if guest.options.is_dry_run and result != "unchanged" else ""
        guest.options.report(f"{guest.name}: {what}: {tense}{result}")
    result = "waiting" if obstacle else result
    return InterfaceChange(guest=guest.name, mac=own.mac, bridge=own.bridge, vlan=own.vlan, result=result)
