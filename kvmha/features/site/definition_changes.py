"""What has been changed in a guest's definition and fields at the standby site. The way back brings only its data."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from xml.etree.ElementTree import Element

from kvmha.actions.backup_store import cluster_files, stored_fields
from kvmha.actions.backup_store.new_home import adapt_guest
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.site import pull
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.standby import Standby
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.sites.site import Replica
from kvmha.tools.domain import completion, find_attribute, parse_tree
from kvmha.tools.domain.differences import describe_differences
from kvmha.tools.domain.disk_elements import STORAGE_PARTS, make_driver
from kvmha.tools.domain.disks import parse_hard_disks, read_disk
from kvmha.tools.domain.new_machine import with_storage

OWN_FIELDS = ("name", "nodes", "prefers", "lock_time", "options.domain")
"""Each site has its own."""

RELATIONS = ("after", "apart_from", "never_with")


def list_changes(standby: Standby, replica: Replica) -> list[str]:
    """Return a line for each setting, device or field that is no longer as the switch has brought it from the home."""
    try:
        stored = pull.read_stored(standby, replica)
    except FAILURES as error:
        standby.report(f"{replica.guest}: its definition is not compared with that of its home: {error}")
        return []
    # A single machine has no fields.
    fields = () if standby.settings.folder else _compare_fields(standby, replica, stored)
    return [*_compare_definitions(standby, replica, stored), *fields]


def _compare_definitions(standby: Standby, replica: Replica, stored: StoredGuest) -> list[str]:
    current = standby.read_definition(replica)
    # The way back checks the disks that were added or removed, by their targets and sizes.
    current = with_storage(current, dict.fromkeys(parse_hard_disks(current).keys() - stored.backup.disks.keys()))
    elements = {read_disk(disk).target: disk for disk in parse_tree(current).findall("devices/disk")}
    disks = {target: _copy_storage(elements[target]) for target in parse_hard_disks(current)}
    brought = adapt_guest(stored, disks=disks, networks=standby.settings.networks, nodes=(), is_trusted=False)
    # What the home's definition has left open, such as the version of its machine type, was chosen at its arrival.
    first, _notes = completion.complete(
        brought.xml, completion.read_identity(current), uuid=lambda: replica.uuid, mac=lambda: "", machine=lambda: ""
    )
    lines = describe_differences(first, current, hides_texts=True)
    return [line for line in lines if not line.startswith("genid")]


def _copy_storage(disk: Element) -> Element:
    """Return a disk as a switch gives it to a guest: where it lies now, and with the driver of a new one."""
    storage = copy.deepcopy(disk)
    places = (part for part in storage if part.tag in STORAGE_PARTS and part.tag != "driver")
    storage[:] = [make_driver(find_attribute(disk, "driver", "type") or "raw"), *places]
    storage.attrib = {"type": disk.get("type", "file"), "device": "disk"}
    return storage


def _compare_fields(standby: Standby, replica: Replica, stored: StoredGuest) -> Iterator[str]:
    described = cluster_source.read_applied_description(LiveCluster(standby.host).require().records)[0]
    values = cluster_files.find_fields(described, replica.guest)
    if described is None or values is None:
        return
    current = stored_fields.format_fields(values)[0]
    # A guest has lost its relations to those that came after it.
    later = {name for name, each in standby.read_state().replicas.items() if each.switched_at > replica.switched_at}
    related = {name for place in RELATIONS for name in current.get(place, "").split(",")}
    guests = {guest.name for guest in described.guests} - later | related
    nodes = [node.name for node in described.nodes]
    adapted = adapt_guest(stored, disks={}, networks={}, nodes=nodes, is_trusted=False, guests=guests)
    brought = stored_fields.parse_assignments(adapted.fields)
    if replica.guest in standby.settings.services:
        brought["service.probe"] = standby.settings.services[replica.guest]
    for place in sorted({*brought, *current} - {*OWN_FIELDS}):
        old = _format_field(brought, place)
        new = _format_field(current, place)
        if old != new:
            yield f"{place}: {hide_addresses(old)} -> {hide_addresses(new)}"


def _format_field(fields: Mapping[str, str], place: str) -> str:
    text = fields.get(place, "default")
    return ",".join(sorted(text.split(","))) if place in RELATIONS else text
