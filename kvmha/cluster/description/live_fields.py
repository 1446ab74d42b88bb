"""Read the fields of cluster.yaml that a guest's resource and its constraints tell: the templates' way back.

Each is read as Pacemaker means it: with templates and defaults, and a score in any of its spellings.
"""

from __future__ import annotations

from kvmha.cluster.description.configuration.resources import UNLOCKED_FIRST
from kvmha.cluster.description.configuration.settings import APART
from kvmha.policy.guests.start_checks import NFS_LEASE_S
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import Cib, Resource, guest_order, is_true
from kvmha.tools.pacemaker.cib.configuration_items import is_same_value


class LiveFields(Record):
    """The fields of a guest, by their names in cluster.yaml."""

    priority: int | None
    """Also where it is the default; None if there is none, or it is no plain number."""
    prefers: str | None
    """The node of the constraint that the templates write, even if that node is banned."""
    banned: tuple[str, ...]
    """The nodes that any constraint bans it from."""
    left_out: tuple[str, ...]
    """Those of them that the field ``nodes`` has left out. Other bans are made by hand, and for a time."""
    apart_from: tuple[str, ...]
    never_with: tuple[str, ...]
    after: tuple[str, ...]
    migrate: bool
    memory: int | None
    vcpu: int | None


def read_fields(live: Cib, resource: Resource) -> LiveFields:
    """Return what a configuration says of a guest."""
    name = resource.id
    meta = live.effective(resource).meta
    by_id = {each.id: each.node for each in live.locations if each.resource == name and each.node}
    return LiveFields(
        priority=_parse_number(meta.get("priority", "")),
        prefers=next((node for key, node in by_id.items() if key == f"{name}-prefers-{node}"), None),
        banned=list_scored_nodes(live, name, "-INFINITY"),
        left_out=tuple(node for key, node in by_id.items() if key == f"{name}-not-on-{node}"),
        apart_from=list_colocated(live, name, -APART),
        never_with=list_colocated(live, name, "-INFINITY"),
        after=guest_order.list_named(live, name),
        migrate=is_true(meta.get("allow-migrate", "false")),
        memory=_parse_number(resource.utilization.get("hv_memory", "")),
        vcpu=_parse_number(resource.utilization.get("cpu", "")),
    )


def infer_lock_time(live: Cib, name: str, disks: tuple[str, ...], after: tuple[str, ...]) -> int | None:
    """Return a lock_time that keeps a guest's place in the order of starts; None where the default does."""
    sets = next((order.sets for order in live.orders if order.id == UNLOCKED_FIRST), ())
    places = [place for place, each in enumerate(sets) if name in each.resources]
    if not disks and places == [0]:
        return 0
    # A guest also starts late if it comes after one that does.
    if disks and not after and places == [1]:
        return NFS_LEASE_S
    return None


def list_scored_nodes(live: Cib, resource: str, score: int | str) -> tuple[str, ...]:
    """Return the nodes for which a plain constraint gives a resource this score."""
    own = (each for each in live.locations if each.resource == resource and each.node)
    return tuple(dict.fromkeys(each.node for each in own if is_same_value("score", each.score, str(score))))


def list_colocated(live: Cib, resource: str, score: int | str) -> tuple[str, ...]:
    """Return the resources that a resource is colocated with by this score."""
    own = (each for each in live.colocations if each.resource == resource)
    scored = (each for each in own if is_same_value("score", each.score or "0", str(score)))
    return tuple(dict.fromkeys(each.with_resource for each in scored))


def _parse_number(text: str) -> int | None:
    return int(text) if text.isdecimal() else None
