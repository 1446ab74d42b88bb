"""Definitions against each other: the one guard that every change of the guests' configuration passes.

It finds what ``kvmha cluster check`` would find afterwards, and the disks of pools with the data of a guest that no
longer names them. A conflict that is there already stops no change.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator

from kvmha.cluster.facts import Facts, facts_from_files
from kvmha.cluster.facts.guest_conflicts import has_common_node
from kvmha.cluster.facts.records import definition_path
from kvmha.cluster.state.cluster import gather_definitions
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.disks.pool_users import list_names
from kvmha.policy.disks.pools import FIRST_MINOR, PoolDisk, belongs_to
from kvmha.policy.guests import guest_uses
from kvmha.policy.guests.guest_uses import BELOW_DISK, READ_DISK, REMEDIES, SAME_DISK, SHARES, WRITES, Conflict, Use
from kvmha.policy.hosts.node_facts import GuestDefinition
from kvmha.remedy import about, join
from kvmha.storage.exclusive_use import with_aliases
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, pool_disks

REMEDY = "remove it from the definition"


def find_objections(host: Host, before: str, after: str, *, warn: Callable[[str], object], name: str = "") -> list[str]:
    """Return the new conflicts in the configuration ``after`` that can be overridden; ``name`` is the changed guest.

    Raises UserError for one that would destroy a disk. Guests without a common node may mean two by one path.
    """
    facts = _gather_facts(host, after)
    live = cib.parse(before or after)
    foreign = list(dict.fromkeys(_find_foreign_disks(facts, live)))
    known: tuple[Conflict, ...] = ()
    if before and (facts.conflicts or foreign):
        earlier = _gather_facts(host, before)
        known = earlier.conflicts
        had = set(_find_foreign_disks(earlier, live))
        foreign = [message for message in foreign if message not in had]
    errors: list[str] = []
    objections: list[str] = []
    for conflict in (each.seen_from(name) for each in facts.conflicts if each not in known):
        message = about(conflict.guest, f"{conflict.said} ({REMEDIES[conflict.code]})")
        if conflict.code == READ_DISK:
            warn(message)
        elif conflict.code in (SAME_DISK, BELOW_DISK) and has_common_node(facts, conflict):
            errors.append(message)
        else:
            objections.append(message)
    if errors:
        raise UserError(join("\n", (*errors, *objections)))
    return [*objections, *foreign]


def _find_foreign_disks(facts: Facts, live: Cib) -> Iterator[str]:
    """Yield a message for each disk of a pool that a guest names, and that has the data of another or is deleted."""
    by_key = {key: disk for disk in pool_disks.read(live).values() for key in _list_keys(disk)}
    given = range(FIRST_MINOR, pool_disks.read_highest_deleted(live) + 1)
    definitions = {each.path: each for node in facts.nodes for each in node.definitions or ()}
    for guest in facts.guests:
        own = definitions.get(definition_path(guest.resource.params), GuestDefinition(path=""))
        for used in own.claims:
            disk = next(filter(None, map(by_key.get, used.keys)), None)
            number = used.label.removeprefix("/dev/drbd")
            if disk is None:
                # A device that is there has a second key: it is a resource that was set up by hand.
                if number.isdecimal() and int(number) in given and used.keys == (f"/dev/drbd{number}",):
                    yield about(guest.id, f"{used.label} was a disk of a pool, and is deleted ({REMEDY})")
            elif not belongs_to(disk, guest.id, own.uuid) and (used.use != SHARES or disk.unused_since):
                owner = disk.guest if disk.guest != guest.id else "another guest of that name"
                yield about(guest.id, f"{disk.source} is {disk.name}, with the data of {owner} ({REMEDY})")


def _list_keys(disk: PoolDisk) -> tuple[str, ...]:
    """Return the keys by which uses name a disk of a pool."""
    if disk.kind == "rbd":
        return (f"rbd {disk.source}",)
    return (*map(posixpath.normpath, list_names(disk)), *([f"device drbd{disk.minor}"] if disk.kind == "drbd" else []))


def find_users(host: Host, text: str, path: str) -> Iterator[str]:
    """Yield the guests of a configuration that have a file or device, or stand on it, under any name."""
    facts = _gather_facts(host, text)
    own = {"": tuple(with_aliases(host, Use(use=WRITES, label=path, keys=(path,))))}
    uses = {each.path: each.claims for node in facts.nodes for each in node.definitions or ()}
    for guest in facts.guests:
        conflicts = guest_uses.find_conflicts({**own, guest.id: uses.get(definition_path(guest.resource.params), ())})
        if any("" in (conflict.guest, conflict.other) for conflict in conflicts):
            yield guest.id


def _gather_facts(host: Host, text: str) -> Facts:
    return facts_from_files(cib=text, nodes=gather_definitions(host, text))
