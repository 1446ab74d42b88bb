"""Start a guest only from the disks that it has last written, and record those that not every node has.

Invariant: before a guest runs on storage that is not shared, the cluster has that recorded.
"""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.disks import disk_places
from kvmha.policy.disks.disk_places import OWN, SHARED, DiskRecord
from kvmha.resources.virtual_domain.cluster_definition import query_stored
from kvmha.storage import left_disks
from kvmha.storage.places import read_places_within
from kvmha.store.blocks import PLACES
from kvmha.store.files import LEFT_DISKS
from kvmha.tools.pacemaker import cluster_mounts, crm_attribute

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition

LIMIT_S = 20.0


def record_places(agent: VirtualDomain, definition: Definition) -> None:
    """Record the disks of a guest that is about to start. Raises OcfError if they are not the recorded ones."""
    _refuse_left_disks(agent, definition)
    places = _find_places(agent, definition.xml)
    key = definition.guest.uuid or definition.guest.name
    if not any(places.values()):
        return
    name = agent.env.instance
    try:
        places, record = _query_cluster(agent, key, places)
        record = record or _find_lost_record(definition, key)
        for path in disk_places.find_other_disks(record, agent.env.node, places):
            assert record is not None, "without one nothing is another disk"
            where = disk_places.describe_place(record.places[path], record.nodes[0])
            raise OcfError(
                codes.ERR_GENERIC, f"{name}: last wrote {path} on {where}, and the disk here is a different one"
            )
        _write(agent, key, places, record)
    except (CommandError, ElementTree.ParseError) as error:
        if set(places.values()) - {"", SHARED}:
            raise OcfError(codes.ERR_GENERIC, f"{name}: cannot tell whether its disks are here: {error}") from None


def list_own_disks(agent: VirtualDomain, definition: Definition) -> list[str]:
    """Return the disks of a guest that this node alone has, and the cluster does not mount. Raises CommandError."""
    places = read_places_within(agent.host, definition.xml, min(LIMIT_S, agent.time_left() / 4))
    if OWN in places.values():
        places = _query_cluster(agent, definition.guest.uuid or definition.guest.name, places)[0]
    return [path for path, place in places.items() if place == OWN]


def _find_lost_record(definition: Definition, key: str) -> DiskRecord | None:
    lost = definition.node_copy.lost_records.get(PLACES.place, {}) if definition.node_copy else {}
    return disk_places.parse_record(lost.get(disk_places.property_name(key), ""))


def _refuse_left_disks(agent: VirtualDomain, definition: Definition) -> None:
    if not agent.param("definition"):
        return
    marks = agent.use_disk(LEFT_DISKS.path, lambda: left_disks.find(agent.host, definition.xml))
    if not marks:
        return
    name = agent.env.instance
    stored, _copy = query_stored(agent, definition.guest.name, timeout=min(LIMIT_S, agent.time_left() / 4))
    for mark in marks:
        if mark.is_newer_than(stored):
            raise OcfError(codes.ERR_GENERIC, mark.describe(name))


def record_arrival(agent: VirtualDomain, xml: str) -> None:
    """Record the disks of a guest that has brought them along in its migration. A failure is only logged."""
    try:
        places = _find_places(agent, xml)
        if OWN in places.values() or "--copy-storage" in agent.param("migrate_options"):
            guest = agent.read_definition().guest
            key = guest.uuid or guest.name
            _write(agent, key, *_query_cluster(agent, key, places))
    except (CommandError, ElementTree.ParseError, OcfError, ValueError) as error:
        agent.report.log(f"{agent.env.instance}: the place of its disks is not recorded: {error}", warning=True)


def _find_places(agent: VirtualDomain, xml: str) -> dict[str, str]:
    """Return none for a guest that is started by hand, past the cluster; only its scheduler names the node's id."""
    limit = min(LIMIT_S, agent.time_left() / 4)
    return read_places_within(agent.host, xml, limit) if "on_node_uuid" in agent.env.meta else {}


def _query_cluster(agent: VirtualDomain, key: str, places: dict[str, str]) -> tuple[dict[str, str], DiskRecord | None]:
    """Return the known places without those that the cluster mounts, and the record."""
    limit = min(LIMIT_S, agent.time_left() / 4)
    if set(places.values()) - {"", SHARED}:
        text = agent.host.run("cibadmin", "--query", "--scope", "configuration", timeout=limit).out
        mounts = cluster_mounts.read(ElementTree.fromstring(text))
        places = mounts.leave_out(agent.env.resource, places)
    text = crm_attribute.read_property(agent.host, disk_places.property_name(key), timeout=limit)
    return {path: place for path, place in places.items() if place}, disk_places.parse_record(text)


def _write(agent: VirtualDomain, key: str, places: dict[str, str], record: DiskRecord | None) -> None:
    """Write a record that says something new. That aborts a transition, so shared disks are left to the timer."""
    new = DiskRecord(nodes=(agent.env.node,), places=places)
    recorded = record.places if record is not None else {}
    is_new = any(place != recorded.get(path, SHARED) for path, place in places.items())
    if is_new or (OWN in places.values() and new != record):
        name = disk_places.property_name(key)
        limit = min(LIMIT_S, agent.time_left() / 4)
        crm_attribute.write_property(agent.host, PLACES.place, name, PLACES.render(new), timeout=limit)
