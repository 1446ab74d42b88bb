"""Fit an imported machine to this cluster: its name and identity, its bridges, and what this node's QEMU has."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence

from kvmha.actions.admission import definition, libvirt_access
from kvmha.actions.guest_config import guest_ports, guest_processor
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.host import Host
from kvmha.policy.imports.foreign_machine import Card, Machine, SourceError, connect_cards
from kvmha.policy.imports.offered_devices import fit_devices
from kvmha.tools.domain import imported_definition, new_machine
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from kvmha.tools.network import bridges, guest_networks
from kvmha.tools.qemu import qemu_devices

TAGS_ON_LINUX_BRIDGES = 11_000_000
"""The first libvirt that sets the VLANs of a card on a bridge which is not Open vSwitch's."""


def with_identity(machine: Machine, name: str, digest: str) -> Machine:
    """Return a machine with its name in the cluster, a UUID and MAC addresses; the same source gets the same again."""
    name = name or definition.resource_name(machine.name)
    changed = [f"name: {name}, was {machine.name}"] if name != machine.name else []
    own = machine.uuid or str(uuid.uuid5(uuid.NAMESPACE_URL, f"kvmha:import:{name}:{digest}"))
    if not machine.uuid:
        changed.append("UUID: a new one, as the source has none")
    cards = []
    for number, card in enumerate(machine.cards):
        cards.append(card if card.mac else card.replace(mac=new_machine.derive_mac(own, number)))
        if not card.mac:
            changed.append(f"{card.key}: MAC address {cards[-1].mac}, as the source has none")
    return machine.replace(name=name, uuid=own, cards=tuple(cards)).with_notes(changed=changed)


def with_bridges(host: Host, machine: Machine, networks: Mapping[str, str]) -> Machine:
    """Return a machine whose cards are on this node's bridges. Raises SourceError, LibvirtError."""
    connected = connect_cards(machine, networks)
    old = {card.key: card.network for card in machine.cards}
    return connected.replace(cards=tuple(_plug_in(host, card, old[card.key]) for card in connected.cards))


def _plug_in(host: Host, card: Card, old: str) -> Card:
    link = f"{guest_networks.LINKS}/{card.network}"
    if not host.exists(f"{link}/bridge"):
        if bridges.query_kind(host, card.network) == bridges.OPEN_VSWITCH:
            return card.replace(is_on_open_vswitch=True)
        raise SourceError(
            f'{card.key}: no such bridge on {host.name()}: {card.network} (network="{old}:br0" chooses another bridge)'
        )
    if card.vlan or card.trunks:
        filtering = f"{link}/bridge/vlan_filtering"
        is_filtering = host.exists(filtering) and host.read(filtering).strip() == "1"
        if not is_filtering or libvirt_access.connect(host).versions()[0] < TAGS_ON_LINUX_BRIDGES:
            if not card.trunks:
                return card.replace(has_vlan_bridge=True)
            remedy = "expected Open vSwitch, or libvirt 11 and a bridge with vlan_filtering"
            if card.vlan:
                remedy += f"; or {_suggest_bridge(card, old)}"
            raise SourceError(f"{card.key}: libvirt cannot give it its VLANs on {card.network} ({remedy})")
    return card


def _suggest_bridge(card: Card, old: str) -> str:
    return f"give network={old}.{card.vlan}:br{card.vlan} if you have a bridge for this VLAN alone"


def refuse_lost_vlans(store: GuestStore, machine: Machine, source: Machine, fields: Sequence[str]) -> None:
    """Raise UserError if a node of the guest with these fields cannot make the bridge of a card's VLAN."""
    old = {card.key: card.network for card in source.cards}
    for card in (card for card in machine.cards if card.has_vlan_bridge):
        nodes = guest_processor.list_allowed(store, machine.name, fields)
        _, objections = guest_ports.plan_port(store, machine.name, card.network, card.vlan, nodes=nodes)
        store.refuse([f"{objection}; or {_suggest_bridge(card, old[card.key])}" for objection in objections])


def with_offered_devices(host: Host, machine: Machine) -> Machine:
    """Return a machine without devices that this node's QEMU lacks. Raises CommandError."""
    offered = qemu_devices.query_names(host)
    return fit_devices(machine, offered) if offered else machine


def with_machine_type(host: Host, machine: Machine) -> tuple[Machine, str]:
    """Return a machine in a version that this node's QEMU has, and the type of its domain. Raises LibvirtError."""

    def is_there(candidate: Machine, kind: str) -> bool:
        name = imported_definition.name_machine_type(candidate)
        xml = f"<domain type='{kind}'><os><type arch='x86_64' machine='{name}'>hvm</type></os></domain>"
        try:
            return bool(libvirt_access.connect(host).exact_machine_type(xml))
        except LibvirtUnreachable:
            raise
        except LibvirtError:
            return False

    newest = machine.replace(version="")
    kind = "kvm" if is_there(newest, "kvm") else "qemu"
    changed = [f"processor: emulated, as {host.name()} has no KVM"] if kind != "kvm" else []
    if machine.version and not is_there(machine, kind):
        old = imported_definition.name_machine_type(machine)
        changed.append(f"machine: the newest {machine.chipset}, as QEMU on {host.name()} has no {old}")
        was_native = machine.chipset == "q35" and tuple(map(int, machine.version.split("."))) < (6, 1)
        machine = newest.replace(has_native_hotplug=was_native)
    return machine.with_notes(changed=changed), kind
