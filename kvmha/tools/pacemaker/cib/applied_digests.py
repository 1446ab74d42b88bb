"""Remember what was applied last: a digest of every field, kept in the configuration itself.

The digests tell a change by hand from a change of the description.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from kvmha.store.blocks import APPLIED
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, configuration_items, own_properties

DIGEST_LENGTH = 6

Digests = dict[str, dict[str, str]]
"""Digests by item and field."""


def digest(value: str) -> str:
    """Return a short digest of a value; short, because some values are passwords."""
    import hashlib

    return hashlib.sha256(value.encode()).hexdigest()[:DIGEST_LENGTH]


def read(live: cib.Cib) -> Digests:
    """Return what was applied last; nothing if nothing was, or if the property is damaged."""
    return APPLIED.find(own_properties.read(live, APPLIED), _decode) or {}


def _decode(digests: Digests) -> Digests:
    return {str(item): {str(key): str(value) for key, value in fields.items()} for item, fields in digests.items()}


def follow(root: Element, before: cib.Cib, names: Iterable[str], only: Collection[str] = ()) -> None:
    """Have a change of these items count as applied, and not as made by hand; with ``only``, that of these fields."""
    digests = read(before)
    if not digests:
        return
    old = configuration_items.items(before)
    new = configuration_items.items(cib.read_records(root))
    for name in names:
        if name not in new:
            digests.pop(name, None)
        elif name not in old:
            digests[name] = {field: digest(value) for field, value in new[name].fields.items()}
        elif name in digests:
            for field in only or {*old[name].fields, *new[name].fields}:
                was, now = (
                    digest(each.fields[field]) if field in each.fields else None for each in (old[name], new[name])
                )
                if digests[name].get(field) == was:
                    digests[name].pop(field, None)
                    digests[name].update({field: now} if now else {})
    write(root, digests)


def write(root: Element, digests: Mapping[str, Mapping[str, str]]) -> None:
    """Write digests into a configuration, in place of the old ones."""
    own_properties.put(root, APPLIED, "", APPLIED.render(digests))
