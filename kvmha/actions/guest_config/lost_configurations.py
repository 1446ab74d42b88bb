"""A configuration that has lost against that of another node: what is missing of it, and where it is kept."""

from __future__ import annotations

from kvmha.cluster.facts.records import DRBD_AGENTS, GUEST_AGENTS
from kvmha.host import Host, dates
from kvmha.policy.values.formats import format_count
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.store.attributes import LOST_CONFIGURATION
from kvmha.store.blocks import DESCRIPTION
from kvmha.store.files import LOST_CIBS
from kvmha.tools.pacemaker.cib import Document, guest_definitions, own_properties, pool_disks
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError, StoredDefinition

MISSING = "missing"
"""A line for each thing that the cluster lacks. People remove this file when they have seen to it."""


MOST_NAMED = 8


def read_definitions(document: Document) -> dict[str, StoredDefinition]:
    """Return the definitions of a configuration; none if they are damaged."""
    try:
        return guest_definitions.read(document.root)
    except DefinitionsError:
        return {}


def find_missing(shared: Document, own: Document, live: Document) -> list[str]:
    """Return the changes from ``shared`` to ``own`` that ``live`` does not have. Raises UserError."""
    before, after, now = map(_list_contents, (shared, own, live))
    lost = [name for name in after | before if after.get(name) not in (before.get(name), now.get(name))]
    return [
        *(name for name in lost if name not in now),
        *(f"changes of {name}" for name in lost if name in now and name in after),
        *(f"the removal of {name}" for name in lost if name not in after),
    ]


def _list_contents(document: Document) -> dict[str, object]:
    """Return what people have configured, by its name in a message."""
    records = document.records
    definitions = read_definitions(document)
    contents: dict[str, object] = {}
    for resource in records.primitives():
        if resource.agent in GUEST_AGENTS:
            stored = definitions.get(resource.params.get("domain", ""))
            contents[f"guest {resource.id}"] = (resource.params, resource.meta, stored and stored.xml)
        elif resource.agent not in DRBD_AGENTS:
            contents[f"resource {resource.id}"] = (resource.params, resource.meta)
    for disk in pool_disks.read(records).values():
        contents[f"disk {disk.name} in {disk.pool}"] = (disk.id, disk.size)
    contents["cluster.yaml"] = own_properties.read(records, DESCRIPTION)
    return contents


def keep(host: Host, own: Document, missing: list[str]) -> str:
    """Keep a configuration with the list of what is missing of it; return the folder. Raises OSError."""
    folder = f"{LOST_CIBS.path}/{dates.format_utc(host.wall_clock(), dates.STAMP)}"
    host.write(f"{folder}/cib.xml", own.text, mode=0o600)
    for name, stored in read_definitions(own).items():
        host.write(f"{folder}/guests/{name.replace('/', '_')}.xml", stored.xml, mode=0o600)
    host.write(f"{folder}/{MISSING}", "".join(f"{line}\n" for line in missing))
    return folder


def set_resources_aside(host: Host, own: Document, live: Document, folder: str) -> None:
    """Move the DRBD files of disks that the cluster lacks to a folder; their volumes stay. Raises OSError, UserError.

    The cluster may have given their devices and ports to new disks, which could get no replica here.
    """
    from kvmha.actions.pools import drbd_node

    for name in sorted(pool_disks.read(own.records).keys() - pool_disks.read(live.records).keys()):
        path = f"{drbd_node.FOLDER}/{name}.res"
        if host.exists(path):
            host.write(f"{folder}/drbd/{name}.res", host.read(path), mode=0o600)
            host.remove(path)


def summarize(missing: list[str]) -> str:
    """Return a list of missing things for a sentence."""
    named = ", ".join(missing[:MOST_NAMED])
    rest = missing[MOST_NAMED:]
    return f"{named}, and {format_count(len(rest), 'more change')}" if rest else named


def make_attribute(host: Host) -> str:
    """Return what this node has to tell: the oldest loss that nobody has seen to, or nothing. Raises OSError."""
    paths = (f"{LOST_CIBS.path}/{name}/{MISSING}" for name in sorted(host.list_names(LOST_CIBS.path)))
    path = next(filter(host.exists, paths), "")
    return f"{path} {summarize(host.read(path).splitlines())}" if path else ""


def make_points(status: ClusterStatus) -> list[Problem]:
    """Return the lines of the status."""
    points = []
    for node in status.nodes:
        path, _, summary = LOST_CONFIGURATION.find(node.attributes).partition(" ")
        if path:
            text = f"the configuration of {node.name} was replaced when it joined; missing now: {summary}"
            condition = f"take what you need from {path.rpartition('/')[0]}; then"
            remedy = advise(("rm", path), node=node.name, condition=condition)
            points.append(Problem(code="lost changes", level=REDUCED, said=text, remedy=remedy))
    return points
