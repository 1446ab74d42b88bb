"""Compare the wanted with the live configuration, and tell changes of the description from changes by hand.

Three configurations count: the wanted one, the live one, and what was applied last (``applied_digests``).
A live field that is as it was applied may follow the description. Any other was changed by hand: it is shown and kept,
unless it is to be overwritten. If nothing was ever applied, everything live was made by hand, and what is missing has
simply not been created yet. What kvmha's other commands have written since counts as applied.

Invariant: what was made by hand is changed or removed only if it is named, or by ``all``. So is a guest that a command
has added or removed, and a definition that one has changed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, Literal

from kvmha.policy.cluster.secret_names import is_secret
from kvmha.record import Record
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import applied_digests, definition_changes
from kvmha.tools.pacemaker.cib.configuration_items import CONSTRAINT, LEVEL, RESOURCE, TAG, Item, is_same_value, items
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

IsSameParameter = Callable[[str, str, "str | None", "str | None"], "bool | None"]
"""Tells of an agent's parameter whether the wanted and the live value mean the same; None if it does not know."""

ALL = "all"

DifferenceAct = Literal["make", "change", "remove"]
MAKE: Final = "make"
CHANGE: Final = "change"
REMOVE: Final = "remove"

DEFINING = (definition_changes.FIELD, "params.definition", "params.config", "params.domain")
"""The fields that say which definition a guest starts from. An older one may name disks that are out of date."""

KEPT = "kept "
"""Before an id among the digests: they are of a resource that is not described, and that no apply may remove."""


class Written(Record):
    """What kvmha's other commands have made of the configuration."""

    items: Mapping[str, Item]
    staying: frozenset[str] = frozenset()
    """The constraints that belong to guests which stay although they are not described."""

    def has(self, item: str, field: str, value: str | None) -> bool:
        """Tell whether they have given a field this value, or left it out."""
        if item not in self.items:
            return False
        own = self.items[item].fields.get(field)
        return own == value or (own is not None and value is not None and is_same_value(field, own, value))


class FieldChange(Record):
    """A field that is to get another value; None means that it is absent."""

    field: str
    live: str | None
    wanted: str | None
    by_command: bool = False
    """The live value is kvmha's own."""

    @property
    def is_secret(self) -> bool:
        """Whether its values must not be shown."""
        return (self.field.startswith("params.") or "." not in self.field) and is_secret(self.field)


class Difference(Record):
    """One item that is to be created, changed or removed, or that was created, changed or removed by hand."""

    act: DifferenceAct
    item: Item
    """The wanted item; the live one if it is to be removed."""
    live_id: str
    """Its id in the live configuration, where a constraint may have another one; empty if it is not there."""
    fields: tuple[FieldChange, ...]
    """The changes to apply."""
    kept: tuple[FieldChange, ...]
    """The changes by hand, which are kept."""
    by_hand: bool = False
    """The whole item was created or removed by hand, and stays so."""
    by_command: bool = False
    """That was done by a command of kvmha."""

    @property
    def is_open(self) -> bool:
        """Whether there is something to apply."""
        return not self.by_hand and (self.act != CHANGE or bool(self.fields))


class Comparison(Record):
    """All differences, in an order in which they can be applied, and what could not be compared."""

    differences: tuple[Difference, ...]
    unread: tuple[str, ...]
    was_applied: bool
    """Whether anything was ever applied."""
    wanted: tuple[Item, ...]
    """All items that are described, with the live spelling of each value that means the same."""

    def to_do(self) -> tuple[Difference, ...]:
        """Return what applying would change."""
        return tuple(difference for difference in self.differences if difference.is_open)

    def by_hand(self) -> tuple[Difference, ...]:
        """Return what was changed by hand and would be kept."""
        return tuple(difference for difference in self.differences if difference.by_hand or difference.kept)


def compare(
    wanted: cib.Cib,
    live: cib.Cib,
    overwrite: Collection[str] = (),
    corosync: tuple[Mapping[str, Item], Mapping[str, Item]] = ({}, {}),
    definitions: Mapping[str, StoredDefinition] = {},
    is_same_parameter: IsSameParameter = lambda *_values: None,
    written: Written | None = None,
) -> Comparison:
    """Return the differences; ``overwrite`` names items whose changes by hand are overwritten, or is all.

    ``corosync`` are the items of the wanted and the live corosync.conf, ``definitions`` those of guests that come from
    files, by domain.
    """
    digests = applied_digests.read(live)
    wanted_items = {**corosync[0], **items(wanted)}
    live_items = {**corosync[1], **items(live)}
    definition_changes.add_fields(wanted_items, live_items, definitions, live)
    names = _match_ids(wanted_items, live_items)
    for name, live_name in names.items():
        wanted_items[name] = _in_live_words(wanted_items[name], live_items[live_name], is_same_parameter)
    differences: list[Difference] = []
    for item in wanted_items.values():
        old = live_items.get(names.get(item.id, ""))
        is_overwritten = ALL in overwrite or item.id in overwrite or item.parent in overwrite
        difference = (
            _compare_missing(item, digests, written, differences, is_overwritten=is_overwritten)
            if old is None
            else _compare_existing(item, old, digests, written, is_overwritten=is_overwritten)
        )
        if difference is not None:
            differences.append(difference)
    gone = _compare_undescribed(wanted_items, live_items, set(names.values()), digests, written, overwrite)
    unread = tuple(f"{part.place} (live)" for part in live.unread) + tuple(part.place for part in wanted.unread)
    return Comparison(
        differences=(*differences, *gone), unread=unread, was_applied=bool(digests), wanted=tuple(wanted_items.values())
    )


def _match_ids(wanted_items: Mapping[str, Item], live_items: Mapping[str, Item]) -> dict[str, str]:
    """Return the live id of each wanted item: its own, or that of an equivalent constraint."""
    names = {name: name for name in wanted_items if name in live_items}
    unmatched = {name: item for name, item in live_items.items() if name not in names and item.kind == CONSTRAINT}
    for item in wanted_items.values():
        if item.id in names or item.kind != CONSTRAINT:
            continue
        twin = next((name for name, other in unmatched.items() if _is_same_item(item, other)), None)
        if twin is not None:
            names[item.id] = twin
            del unmatched[twin]
    return names


def _is_same_item(left: Item, right: Item) -> bool:
    keys = {*left.fields, *right.fields}
    return all(is_same_value(key, left.fields.get(key, ""), right.fields.get(key, "")) for key in keys)


def _compare_missing(
    item: Item,
    digests: applied_digests.Digests,
    written: Written | None,
    earlier: Iterable[Difference],
    *,
    is_overwritten: bool,
) -> Difference | None:
    if not item.fields:
        return None
    fields = tuple(FieldChange(field=name, live=None, wanted=value) for name, value in item.fields.items())
    difference = Difference(act=MAKE, item=item, live_id="", fields=fields, kept=())
    for gone in (each for each in earlier if each.by_hand and each.item.id in item.refers):
        return difference.replace(by_hand=True, by_command=gone.by_command)
    if item.id not in digests or is_overwritten:
        return difference
    # It was applied once, and somebody has removed it.
    by_command = written is not None and item.id not in written.items
    is_made_again = by_command and item.kind == CONSTRAINT
    return difference if is_made_again else difference.replace(by_hand=True, by_command=by_command)


def _compare_existing(
    item: Item, live_item: Item, digests: applied_digests.Digests, written: Written | None, *, is_overwritten: bool
) -> Difference | None:
    before = digests.get(item.id, digests.get(KEPT + item.id))
    fields = []
    kept = []
    for name in dict.fromkeys((*item.fields, *live_item.fields)):
        wanted = item.fields.get(name)
        live = live_item.fields.get(name)
        if wanted == live:
            continue
        by_command = name == definition_changes.FIELD or (written is not None and written.has(item.id, name, live))
        change = FieldChange(field=name, live=live, wanted=wanted, by_command=by_command)
        is_applied = _is_as_applied(digests.get(item.id) if name in DEFINING else before, name, live)
        if is_overwritten or is_applied or (by_command and name not in DEFINING):
            fields.append(change)
        else:
            kept.append(change)
    if not fields and not kept:
        return None
    # What can only be replaced as a whole is also kept as a whole.
    held = {replaced_unit(item, live_item, change.field) for change in kept}
    kept += [change for change in fields if replaced_unit(item, live_item, change.field) in held]
    fields = [change for change in fields if change not in kept]
    return Difference(act=CHANGE, item=item, live_id=live_item.id, fields=tuple(fields), kept=tuple(kept))


def replaced_unit(item: Item, live_item: Item, field: str) -> str:
    """Return the unit in which a field is replaced: a whole constraint, level, tag or new operation, or itself."""
    if item.kind in (CONSTRAINT, LEVEL, TAG):
        return ""
    operation = f"{field.partition('.')[0]}."
    is_there = [any(name.startswith(operation) for name in compared.fields) for compared in (item, live_item)]
    return operation if field.startswith("op ") and not all(is_there) else field


def _is_as_applied(before: Mapping[str, str] | None, name: str, live: str | None) -> bool:
    """Tell whether a field has the value that was applied, and was not changed by hand."""
    if before is None or name not in before:
        # It was never applied: a live value was set by hand.
        return live is None
    return live is not None and applied_digests.digest(live) == before[name]


def _compare_undescribed(
    wanted_items: Mapping[str, Item],
    live_items: Mapping[str, Item],
    matched: set[str],
    digests: applied_digests.Digests,
    written: Written | None,
    overwrite: Collection[str],
) -> list[Difference]:
    """Return what is live but not described, with dependent items first."""
    differences = []
    extra = {
        name: item
        for name, item in live_items.items()
        if name not in matched and name not in wanted_items and item.fields
    }
    written = written or Written(items={})
    removed: set[str] = set()
    for name, item in extra.items():
        is_overwritten = (ALL in overwrite or name in overwrite) and not item.is_passing
        before = digests.get(name)
        is_ours = before is not None and all(
            _is_as_applied(before, field, value) for field, value in item.fields.items()
        )
        if item.kind == CONSTRAINT and name in written.items:
            is_ours = is_ours or _is_same_item(item, written.items[name])
        if is_overwritten or (is_ours and name not in written.staying):
            removed.add(name)
    # A constraint, level or tag cannot stay without what it refers to.
    for name, item in extra.items():
        if removed & {*item.refers, item.parent}:
            removed.add(name)
    for name, item in reversed(list(extra.items())):
        if item.is_passing and name not in removed:
            continue
        fields = tuple(
            FieldChange(
                field=key,
                live=value,
                wanted=None,
                by_command=written.has(name, key, value) or _is_as_applied(digests.get(KEPT + name), key, value),
            )
            for key, value in item.fields.items()
        )
        difference = Difference(act=REMOVE, item=item, live_id=name, fields=fields, kept=())
        if name not in removed:
            by_command = name in written.items or item.fields.get("params.definition") == "cluster"
            difference = difference.replace(by_hand=True, by_command=by_command)
        differences.append(difference)
    return differences


def digests_after(comparison: Comparison, live: cib.Cib, done: Collection[str]) -> applied_digests.Digests:
    """Return the digests to store once the items ``done`` have been applied.

    A live field with the wanted value counts as applied, also if it was set by hand; one that was changed by hand
    keeps its old digest, so that it is still recognised as such.
    """
    before = applied_digests.read(live)
    differences = {difference.item.id: difference for difference in comparison.differences}
    after: applied_digests.Digests = {}
    for item in comparison.wanted:
        difference = differences.get(item.id)
        old = before.get(item.id, {})
        if difference is None:
            after[item.id] = {name: applied_digests.digest(value) for name, value in item.fields.items()}
            continue
        is_done = item.id in done or not difference.is_open
        if difference.by_hand or (difference.act == MAKE and not is_done):
            if item.id in before:
                after[item.id] = old
            continue
        other = {change.field for change in difference.kept}
        other |= set() if is_done else {change.field for change in difference.fields}
        fields = {name: applied_digests.digest(value) for name, value in item.fields.items() if name not in other}
        after[item.id] = {**fields, **{name: old[name] for name in other if name in old}}
    # What is still to be removed keeps its digests until it is gone.
    for difference in comparison.differences:
        if difference.act == REMOVE and difference.item.id in before and difference.item.id not in done:
            after[difference.item.id] = before[difference.item.id]
        # The settings with which a command has made it may be others by the time that it is described.
        if difference.act == REMOVE and difference.by_command and difference.item.kind == RESOURCE:
            own = (change for change in difference.fields if change.by_command)
            after[KEPT + difference.item.id] = {each.field: applied_digests.digest(each.live or "") for each in own}
    return after


def _in_live_words(item: Item, live_item: Item, is_same_parameter: IsSameParameter) -> Item:
    """Return an item with the live spelling of each value that means the same, as that one stays."""
    fields = dict(item.fields)
    agent = item.fields.get("agent", "")
    for name in dict.fromkeys((*item.fields, *live_item.fields)):
        wanted = item.fields.get(name)
        live = live_item.fields.get(name)
        if wanted == live:
            continue
        is_parameter = name.startswith("params.") and agent == live_item.fields.get("agent")
        is_same = is_same_parameter(agent, name.partition(".")[2], wanted, live) if is_parameter else None
        if is_same is None:
            is_same = wanted is not None and live is not None and is_same_value(name, wanted, live)
        if is_same and live is None:
            del fields[name]
        elif is_same and live is not None:
            fields[name] = live
    return item.replace(fields=fields)
