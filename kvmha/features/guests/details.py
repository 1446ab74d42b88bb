"""What one guest has: size, disks, interfaces with their addresses, drives, limits, boot order, and its fields."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.guest_store import read_description
from kvmha.actions.guest_config.live_description import LIVE_FIELDS
from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.state.cluster_source import read_applied_description
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.features.guests.overview import GuestOverview
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.guests.rate_limits import format_value
from kvmha.record import Record, plain
from kvmha.tools.domain import DomainXmlError, boot_order, drives, interfaces, parse_tree
from kvmha.tools.domain.boot_order import Firmware
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.domain.memory import parse_memory, parse_vcpus
from kvmha.tools.domain.rate_limits import read_limits
from kvmha.tools.libvirt import device_changes
from kvmha.tools.pacemaker.cib import Document


class ShownInterface(Record):
    """An interface as the definition has it; as the running guest has it, if only that does."""

    mac: str
    kind: str
    bridge: str
    vlan: int
    model: str
    trunk: tuple[int, ...]
    is_defined: bool
    is_plugged: bool | None
    """None for a guest that does not run, or whose libvirt does not answer."""
    addresses: tuple[str, ...]


class ShownDrive(Record):
    """The same of a CD drive."""

    target: str
    bus: str
    source: str
    running_source: str | None
    """None if no running guest is known to have the drive."""
    is_open: bool


class ShownLimit(Record):
    """A limit that a guest can have, with values as ``guest set`` takes them."""

    name: str
    defined: str
    present: str | None
    """What the running guest has, or else what a start gives it; None if that is not known."""


class PresentParts(Record):
    """What a guest runs with; of a stopped one, what a start gives it."""

    memory_mib: int
    vcpus: int
    disks: Mapping[str, str]


class GuestDetails(Record):
    """The parts of a guest."""

    present: PresentParts | None = None
    """None if its libvirt does not answer, or where the definition is not known."""
    limits: tuple[ShownLimit, ...] = ()
    interfaces: tuple[ShownInterface, ...] = ()
    drives: tuple[ShownDrive, ...] = ()
    firmware: Firmware | None = None
    """None where the definition is not known."""
    boot_order: tuple[str, ...] = ()
    boot_once: str = ""


def query_details(host: Host, live: Document, guest: GuestOverview, xml: str) -> GuestDetails:
    """Return the parts of a guest with this definition, which may be a comment in the place of one."""
    running, addresses = _query_running(host, live, guest) if guest.node else ("", {})
    try:
        parse_tree(xml)
    except DomainXmlError:
        xml = running
    if not xml:
        return GuestDetails()
    defined, plugged = ({each.mac: each for each in interfaces.list_interfaces(text)} for text in (xml, running))
    stored, loaded = ({each.target: each for each in drives.list_drives(text)} for text in (xml, running))
    present = running if guest.node else xml
    in_force = read_limits(present) if present else {}
    return GuestDetails(
        present=_read_present(present) if present else None,
        limits=tuple(
            ShownLimit(
                name=name,
                defined=format_value(name, value),
                present=format_value(name, in_force.get(name, 0)) if present else None,
            )
            for name, value in {**dict.fromkeys(in_force, 0), **read_limits(xml)}.items()
        ),
        interfaces=tuple(
            ShownInterface(
                **{**plain(own), "trunk": own.trunk},
                is_defined=mac in defined,
                is_plugged=mac in plugged if running else None,
                addresses=addresses.get(mac, ()),
            )
            for mac, own in {**defined, **plugged, **defined}.items()
        ),
        drives=tuple(
            ShownDrive(
                target=target,
                bus=own.bus,
                source=own.source if target in stored else "",
                running_source=loaded[target].source if target in loaded else None,
                is_open=loaded.get(target, own).is_open,
            )
            for target, own in {**stored, **loaded, **stored}.items()
        ),
        firmware=boot_order.read_firmware(xml),
        boot_order=boot_order.read_order(xml),
        boot_once=boot_order.read_boot_once(xml),
    )


def _read_present(xml: str) -> PresentParts:
    disks = {target: disk.image.label for target, disk in parse_hard_disks(xml).items()}
    return PresentParts(memory_mib=parse_memory(xml).mib, vcpus=parse_vcpus(xml) or 1, disks=disks)


def _query_running(host: Host, live: Document, guest: GuestOverview) -> tuple[str, Mapping[str, tuple[str, ...]]]:
    """Return what a guest runs with, and its addresses; nothing of what its libvirt does not tell."""
    running = ""
    addresses = {}
    uri = libvirt_access.node_uri(host, effective_params(live.records, guest.name), guest.node)
    libvirt = device_changes.DeviceChanges(host, uri, lambda: libvirt_access.LIBVIRT_TIMEOUT_S)
    with contextlib.suppress(CommandError):
        identity = find_identity(host, live.records, guest.name)
        running = libvirt.live_definition(identity) or ""
        addresses = libvirt.query_addresses(identity, running) if interfaces.list_interfaces(running) else {}
    return running, addresses


def read_fields(host: Host, live: Document, name: str) -> dict[str, Any]:
    """Return the fields of cluster.yaml that place a guest, as the cluster has them; its backups and probe."""
    # Backups follow what was applied, also where this node has a cluster.yaml.
    described = read_applied_description(live.records)[0] or read_description(host, live)[0]
    cluster = change.describe_cluster(host, live.records, described, name, LIVE_FIELDS)
    guest = next((guest for guest in cluster.guests if guest.name == name), None)
    if guest is None:
        return {}
    every = (guest.backup and guest.backup.every) or (cluster.backup and cluster.backup.every)
    probe = hide_addresses(effective_params(live.records, name).get("service_probe", "")) or None
    return {**{field: getattr(guest, field) for field in LIVE_FIELDS}, "backup_every": every, "probe": probe}
