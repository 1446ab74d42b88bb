"""Change an alert field by field; recipients, events and options that are not named stay as they are."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Any

from kvmha.tools.pacemaker.cib import Element, editor
from kvmha.tools.pacemaker.cib.configuration_items import RECIPIENT_PREFIX
from kvmha.tools.pacemaker.cib.difference import FieldChange
from kvmha.tools.pacemaker.cib.records import Alert

BLOCKS = {"params": "instance_attributes", "meta": "meta_attributes"}


def change_alert(root: Element, old: Element, new: Element, fields: Iterable[FieldChange]) -> None:
    """Change the alert ``old`` in the configuration ``root`` in place; ``new`` is what is described."""
    for change in fields:
        block, _, name = change.field.partition(".")
        if change.field.startswith(RECIPIENT_PREFIX):
            _change_recipient(root, old, new, change.field[len(RECIPIENT_PREFIX) :])
        elif block in BLOCKS and name:
            editor.set_value(root, old, BLOCKS[block], name, change.wanted)
        elif change.field == "events":
            _change_events(old, new)
        else:
            editor.set_attribute(old, change.field, change.wanted)


def _change_recipient(root: Element, old: Element, new: Element, value: str) -> None:
    """Give an alert a recipient as described, or remove one that is not described."""
    live, wanted = (
        next((recipient for recipient in alert.iterchildren("recipient") if recipient.get("value") == value), None)
        for alert in (old, new)
    )
    if wanted is None:
        if live is not None:
            old.remove(live)
        return
    copied = copy.deepcopy(wanted)
    if live is not None:
        old.replace(live, copied)
        copied.set("id", live.get("id", ""))
        return
    # A recipient that was added by hand may have this id.
    for element in copied.iter("*"):
        if element.get("id"):
            element.set("id", editor.unused_id(root, element.get("id", "")))
    old.append(copied)


def _change_events(old: Element, new: Element) -> None:
    """Select the described events; settings of an event, such as names of attributes, stay."""
    live = old.find("select")
    wanted = new.find("select")
    if wanted is None or live is None:
        if live is not None:
            old.remove(live)
        if wanted is not None:
            first = next((place for place, child in enumerate(old) if child.tag == "recipient"), len(old))
            old.insert(first, copy.deepcopy(wanted))
        return
    names = {event.tag for event in wanted}
    for event in [event for event in live if event.tag not in names]:
        live.remove(event)
    there = {event.tag for event in live}
    live.extend(copy.deepcopy(event) for event in wanted if event.tag not in there)


def changed_alert(live: Alert, wanted: Alert, fields: Iterable[FieldChange]) -> Alert:
    """Return an alert as ``change_alert`` leaves it, as a value."""
    params = dict(live.params)
    meta = dict(live.meta)
    recipients = {recipient.value: recipient for recipient in live.recipients}
    described = {recipient.value: recipient for recipient in wanted.recipients}
    own: dict[str, Any] = {}
    for change in fields:
        block, _, name = change.field.partition(".")
        if change.field.startswith(RECIPIENT_PREFIX):
            value = change.field[len(RECIPIENT_PREFIX) :]
            before = recipients.pop(value, None)
            if value in described:
                taken = {other.id for other in recipients.values()}
                wish = before.id if before is not None else described[value].id
                recipients[value] = described[value].replace(id=editor.choose_id(wish, taken))
        elif block in BLOCKS and name:
            values = params if block == "params" else meta
            values.pop(name, None)
            values.update({} if change.wanted is None else {name: change.wanted})
        else:
            own[change.field] = wanted.events if change.field == "events" else change.wanted or ""
    return live.replace(params=params, meta=meta, recipients=tuple(recipients.values()), **own)
