"""Definitions that ``cluster apply`` brings from files beside cluster.yaml, compared and written as a guest's field.

The cluster keeps them by name of the guest's domain (``guest_definitions``). As a field of the guest's
resource they are changed, kept if changed by hand, and overwritten as every other field.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.record import plain
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.pacemaker import cib, guest_definitions
from kvmha.tools.pacemaker.cib import Element, applied_digests, own_properties
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions
from kvmha.tools.pacemaker.cib.applied_digests import Digests
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib.difference import Difference

FIELD = "definition"


def read(live: cib.Cib) -> dict[str, StoredDefinition]:
    """Return the definitions that a cluster keeps, by domain. Raises UserError if they are damaged."""
    try:
        return guest_definitions.from_properties(own_properties.read(live, DEFINITIONS))
    except guest_definitions.DefinitionsError as error:
        raise UserError(f"the guests' definitions: {error}") from None


def kept_domain(item: Item) -> str:
    """Return the domain of a guest whose definition the cluster keeps; empty for any other resource."""
    return item.fields.get("params.domain", "") if item.fields.get("params.definition") else ""


def add_fields(
    wanted_items: dict[str, Item], live_items: dict[str, Item], wanted: Mapping[str, StoredDefinition], live: cib.Cib
) -> None:
    """Add the definitions that are described to the items of their guests, and those that the cluster has instead."""
    stored = read(live) if wanted else {}
    for name, item in wanted_items.items():
        domain = kept_domain(item)
        if domain not in wanted:
            continue
        wanted_items[name] = _with_field(item, wanted[domain])
        if domain in stored and name in live_items:
            live_items[name] = _with_field(live_items[name], stored[domain])


def _with_field(item: Item, definition: StoredDefinition) -> Item:
    return item.replace(fields={**item.fields, FIELD: _fingerprint(definition)})


def _fingerprint(definition: StoredDefinition) -> str:
    """Return a value that changes with the text or a password of a definition, and shows neither."""
    text = f"{definition.xml}\0{sorted(plain(definition.passwords).items())}"
    return f"sha256 {hashlib.sha256(text.encode()).hexdigest()[:12]}"


def _digest(definition: StoredDefinition) -> str:
    return applied_digests.digest(_fingerprint(definition))


def list_edited(live: cib.Cib) -> set[str]:
    """Return the guests whose definition in the cluster is not one that was applied from a file. Raises UserError."""
    stored = read(live)
    digests = applied_digests.read(live)
    domains = {each.id: each.params.get("domain", "") for each in live.primitives() if each.params.get("definition")}
    return {
        name
        for name, domain in domains.items()
        if domain in stored and digests.get(name, {}).get(FIELD) != _digest(stored[domain])
    }


def reword(root: Element, texts: Mapping[str, str]) -> None:
    """Give guests, by resource, definitions that mean the same: no new revisions, and no changes by hand."""
    live = cib.read_records(root)
    stored = cib_definitions.read(root)
    before = applied_digests.read(live)
    digests = dict(before)
    for resource in filter(None, map(live.resource, texts)):
        old = stored[resource.params["domain"]]
        new = stored[resource.params["domain"]] = old.replace(xml=texts[resource.id])
        if digests.get(resource.id, {}).get(FIELD) == _digest(old):
            digests[resource.id] = {**digests[resource.id], FIELD: _digest(new)}
    if texts:
        cib_definitions.write(root, stored)
    if digests != before:
        applied_digests.write(root, digests)


def find_newly_kept(differences: Iterable[Difference]) -> tuple[Item, ...]:
    """Return the guests that are to start from a definition in the cluster, and did not until now."""
    return tuple(
        difference.item
        for difference in differences
        if any(change.field == "params.definition" and change.wanted for change in difference.fields)
    )


def find_changed(differences: Iterable[Difference]) -> tuple[Item, ...]:
    """Return the guests that get a definition in the cluster, or another one."""
    return tuple(
        difference.item
        for difference in differences
        if any(change.field in (FIELD, "params.definition") and change.wanted for change in difference.fields)
    )


def write(
    root: Element, wanted: Mapping[str, StoredDefinition], differences: Iterable[Difference], digests: Digests
) -> None:
    """Write the definitions that are among the differences, and remove those that leave with their guests.

    ``digests`` are those of what was applied last: only what came from a file, and is as it was, is removed.
    """
    before = cib_definitions.read(root)
    after = dict(before)
    for difference in differences:
        domain = kept_domain(difference.item)
        applied = digests.get(difference.item.id, {}).get(FIELD)
        if any(change.field == FIELD and change.wanted for change in difference.fields):
            old = before.get(domain)
            after[domain] = wanted[domain].replace(revision=old.revision + 1 if old is not None else 1)
        elif domain in after and difference.act == "remove" and _digest(after[domain]) == applied:
            del after[domain]
    if after != before:
        cib_definitions.write(root, after)
