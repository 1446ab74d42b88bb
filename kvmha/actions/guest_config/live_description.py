"""What the running configuration says of the cluster and its guests, in the terms of cluster.yaml.

It takes the place of a description where there is none, and completes one that lacks guests. Only what tells guests
apart, or places them, is read: a change is then the difference between two descriptions, and touches nothing else.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from kvmha.cluster.description import pool_resources, primary_role
from kvmha.cluster.description.fields import CLUSTER, ClusterDescription, DrbdResource, Guest, Node
from kvmha.cluster.description.fields.resources import GUEST
from kvmha.cluster.description.live_fields import infer_lock_time, read_fields
from kvmha.cluster.description.yaml_reader import build_record, defaults
from kvmha.host import Host
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import Cib, Resource, pool_disks

DRBD_LINKS = "/dev/drbd/by-res"
"""Where udev links the devices of each DRBD resource, by volume."""

LIVE_FIELDS = ("priority", "prefers", "nodes", "apart_from", "never_with", "after", "migrate")
"""The fields of a guest that the configuration tells in full."""

MIGRATION_PARAMETERS = {"transport": "migration_transport", "suffix": "migration_network_suffix"}
"""By field of ``migration``, the parameter of a guest's resource that follows from it."""


def with_live_guests(description: ClusterDescription, live: Cib) -> ClusterDescription:
    """Return a description with the guests that it lacks and the cluster runs."""
    described = {guest.name for guest in description.guests}
    others = (guest for guest in list_guests(live) if guest.name not in described)
    return description.replace(guests=(*description.guests, *others))


def complete(host: Host, live: Cib, described: ClusterDescription | None) -> ClusterDescription:
    """Return the description, or the running cluster, with all guests; one without ``disks`` gets its live ties."""
    description = with_live_guests(describe(host, live) if described is None else described, live)
    tied = {guest.name: guest.disks for guest in list_guests(live)}
    guests = (guest.replace(disks=guest.disks or tied.get(guest.name, ())) for guest in description.guests)
    return description.replace(guests=tuple(guests))


def with_live_fields(guest: Guest, live: Cib, places: Iterable[tuple[str, ...]]) -> Guest:
    """Return a described guest with what its resource has in these places, which somebody may have changed by hand."""
    resource = live.resource(guest.name)
    if resource is None:
        return guest
    now = _guest(live, resource, guest.disks)
    for field, *inner in places:
        if field in LIVE_FIELDS:
            guest = guest.replace(**{field: getattr(now, field)})
        elif field == "options" and inner:
            options = {name: value for name, value in guest.options.items() if name != inner[0]}
            guest = guest.replace(
                options=options | {name: resource.params[name] for name in resource.params.keys() & inner}
            )
    return guest


def with_live_sizes(guest: Guest, live: Cib) -> Guest:
    """Return a described guest with the memory and vcpu that its resource counts, where it leaves them out."""
    resource = live.resource(guest.name)
    if resource is None:
        return guest
    now = _guest(live, resource, guest.disks)
    return guest.replace(memory=guest.memory or now.memory, vcpu=guest.vcpu or now.vcpu)


def describe(host: Host, live: Cib) -> ClusterDescription:
    """Return a running cluster as far as guests depend on it; migrations go the way that most of its guests go."""
    values = {**defaults(CLUSTER), "cluster": live.properties.get("cluster-name", ""), "nodes": ()}
    empty: ClusterDescription = build_record(values, CLUSTER, ClusterDescription)
    guests = [resource for resource in live.primitives() if resource.agent == GUEST_AGENT]
    used: dict[str, Any] = {
        field: Counter(guest.params.get(name, "") for guest in guests).most_common(1)[0][0]
        for field, name in MIGRATION_PARAMETERS.items()
        if guests
    }
    migration = empty.migration.replace(**used)
    limit = live.properties.get("migration-limit", "")
    if limit.isdecimal() and int(limit):
        migration = migration.replace(limit=int(limit))
    address = "by its suffix" if used.get("suffix") else None
    described = empty.replace(
        nodes=tuple(_node(node.name, address) for node in live.nodes if node.kind != "remote"),
        migration=migration,
        drbd=tuple(describe_resource(host, name) for name in primary_role.list_held(live).values()),
        guests=tuple(list_guests(live)),
    )
    return pool_resources.with_pool_disks(described, pool_disks.read(live).values())


def _node(name: str, migration_address: str | None) -> Node:
    values: dict[str, Any] = dict.fromkeys(Node._fields)
    values.update(name=name, addresses=(), fencing=(), migration_address=migration_address)
    return Node(**values)


def describe_resource(host: Host, name: str) -> DrbdResource:
    """Return a DRBD resource as far as guests depend on it."""
    return DrbdResource(name=name, minor=_minor(host, name), disk="", port=0, nodes=(), diskless=(), options={})


def _minor(host: Host, resource: str) -> int:
    """Return the number of the device of a DRBD resource; -1 if it is not up here."""
    number = host.link(f"{DRBD_LINKS}/{resource}/0").rpartition("drbd")[2]
    return int(number) if number.isdecimal() else -1


def list_guests(live: Cib) -> Iterator[Guest]:
    """Yield what a configuration says of its guests."""
    ties = primary_role.list_ties(live)
    for resource in live.primitives():
        if resource.agent == GUEST_AGENT and not resource.parent:
            yield _guest(live, resource, ties.get(resource.id, ()))


def make_guest(name: str) -> Guest:
    """Return a guest of which cluster.yaml says only the name."""
    return Guest(**{**defaults(GUEST), "name": name})


def _guest(live: Cib, resource: Resource, disks: tuple[str, ...]) -> Guest:
    """Return what the configuration says of a guest, where cluster.yaml would say the same."""
    name = resource.id
    fields = read_fields(live, resource)
    allowed = tuple(node.name for node in live.nodes if node.name not in fields.banned)
    options = {"domain": resource.params["domain"]} if resource.params.get("domain", name) != name else {}
    return make_guest(name).replace(
        config=resource.params.get("config"),
        memory=fields.memory,
        vcpu=fields.vcpu,
        priority=fields.priority,
        prefers=None if fields.prefers in fields.banned else fields.prefers,
        nodes=allowed if fields.banned else (),
        apart_from=fields.apart_from,
        never_with=fields.never_with,
        after=fields.after,
        disks=disks,
        migrate=fields.migrate,
        lock_time=infer_lock_time(live, name, disks, fields.after),
        options=options,
    )
