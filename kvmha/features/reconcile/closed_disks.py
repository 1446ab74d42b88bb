"""Untie a guest from the DRBD disks that its definition has lost earlier, and its QEMU by now."""

from __future__ import annotations

import functools
from collections.abc import Callable

from kvmha.actions.guest_config import change, open_disks, resource_change
from kvmha.actions.guest_config.guest_store import read_description
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.tools.pacemaker import cib, consent
from kvmha.tools.pacemaker.cib import Element


@on.change_of(on.configuration, on.open_disks)
def untie_closed_disks(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Untie the guests that run here or nowhere; tell whether nothing had to wait. Raises CommandError."""
    if not open_disks.read(live.records):
        return True
    described = read_description(live.host, live.document)[0]
    untied = dict[str, list[str]]()
    is_done = live.edit_when_quiet(functools.partial(_untie, live, described, untied))
    if is_done:
        for guest, disks in untied.items():
            say(f"{guest}: no longer depends on {', '.join(disks)}")
    return is_done


def _untie(
    live: LiveCluster, described: ClusterDescription | None, untied: dict[str, list[str]], root: Element
) -> None:
    untied.clear()
    records = cib.read_records(root)
    definitions = change.read_definitions(root)
    recorded = open_disks.read(records)
    ties = primary_role.list_ties(records)
    open_disks.write(root, remove=recorded.difference(*ties.values()))
    for name in (name for name, disks in ties.items() if recorded.intersection(disks)):
        seen = live.status.resource(name)
        resource = change.find_guest(records, name)
        if seen is None or seen.nodes not in ((), (live.here,)):
            continue
        if not consent.is_managed(live.document, live.status, name):
            continue
        before = change.describe_cluster(live.host, records, described, name)
        kept = definitions.get(resource.params.get("domain", "")) if resource.params.get("definition") else None
        # An earlier release may have given the disk back.
        wanted = open_disks.list_named(kept.xml, before.drbd) if kept is not None else set()
        leaving = recorded.intersection(ties[name]) - wanted
        closed = leaving - open_disks.find_open(live.host, resource, leaving, before.drbd)
        open_disks.write(root, remove=closed | wanted)
        if closed:
            guest = next(each for each in before.guests if each.name == name)
            rest = guest.replace(disks=tuple(disk for disk in guest.disks if disk not in closed))
            resource_change.ResourceChange(name, before, resource_change.with_guest(before, rest)).apply(root)
            untied[name] = sorted(closed)
