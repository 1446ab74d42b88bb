"""Which guest of a running cluster holds the Primary role of which DRBD disk."""

from __future__ import annotations

from kvmha.cluster.description.resource_ids import drbd_clone_id
from kvmha.errors import UserError
from kvmha.remedy import about
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.cib import Cib, Resource, is_true

PARAMETER = "drbd_resources"
"""The parameter of a guest that names the disks which it holds."""


RETIRED_AGENT = "ocf:kvmha:DRBDPrimary"
"""Until kvmha 0.4 it could hold the role in the guest's place. A saved configuration may still have it."""

RETIRED = f"needs conversion: kvmha no longer has {RETIRED_AGENT}"

CONVERSION = "install kvmha 0.4 again for its verb drbd convert, or convert it by hand as docs/drbd.md shows"


def list_named(guest: Resource) -> list[str]:
    """Return the DRBD resources that a guest holds."""
    return guest.params.get(PARAMETER, "").split()


def list_held(live: Cib) -> dict[str, str]:
    """Return the DRBD resources that are a plain clone as cluster.yaml makes it, by the clone's id."""
    held = {}
    for replica in (each for each in live.primitives() if each.agent == DRBD_AGENT):
        name = replica.params.get("drbd_resource", "")
        clone = live.resource(replica.parent) if replica.parent == drbd_clone_id(name) else None
        is_plain = clone is not None and clone.kind == "clone" and not is_true(clone.meta.get("promotable", "false"))
        if is_plain:
            held[replica.parent] = name
    return held


def list_ties(live: Cib) -> dict[str, tuple[str, ...]]:
    """Return, by resource, the disks that it is tied to."""
    disks = list_held(live)
    ties: dict[str, tuple[str, ...]] = {}
    for each in live.colocations:
        if each.with_resource in disks and each.score == "INFINITY":
            ties[each.resource] = tuple(dict.fromkeys((*ties.get(each.resource, ()), disks[each.with_resource])))
    return ties


def list_retired(live: Cib) -> list[str]:
    """Return the resources of RETIRED_AGENT."""
    return [each.id for each in live.primitives() if live.effective(each).agent == RETIRED_AGENT]


def refuse_retired(live: Cib) -> None:
    """Raise UserError for a cluster with RETIRED_AGENT: its guests would count as having no DRBD disks."""
    if retired := list_retired(live):
        raise UserError(about(", ".join(retired), RETIRED), CONVERSION)
