"""How the described settings of backups differ from those that were applied."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cluster.description import stored_description
from kvmha.errors import UserError
from kvmha.record import plain
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.cib.difference import CHANGE, MAKE, REMOVE, Difference, FieldChange

if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.tools.pacemaker.cib import Cib
    from kvmha.tools.pacemaker.cib.difference import DifferenceAct


def find_difference(wanted: ClusterDescription, live: Cib) -> Difference | None:
    """Return how the settings differ from those that the cluster keeps; None if they do not."""
    try:
        applied = stored_description.read(live)
    except UserError:
        applied = None
    # A guest that is not described keeps its own, or is removed as a whole.
    names = {guest.name for guest in wanted.guests}
    guests = tuple(guest for guest in applied.guests if guest.name in names) if applied is not None else ()
    before = _list_fields(applied.replace(guests=guests)) if applied is not None else {}
    after = _list_fields(wanted)
    changes = tuple(
        FieldChange(field=name, live=before.get(name), wanted=after.get(name))
        for name in dict.fromkeys((*after, *before))
        if before.get(name) != after.get(name)
    )
    if not changes:
        return None
    item = Item(id="backup", kind="backup", title="settings of backups", fields=after or before)
    act: DifferenceAct = CHANGE if before and after else MAKE if after else REMOVE
    return Difference(act=act, item=item, live_id=item.id if before else "", fields=changes, kept=())


def _list_fields(description: ClusterDescription) -> dict[str, str]:
    """Return all settings of backups, snapshots and the second site by their places in cluster.yaml."""
    sections: dict[str, Any] = {"backup": description.backup, "snapshots": description.snapshots}
    sections["site"] = description.site
    sections.update({f"guests.{guest.name}.backup": guest.backup for guest in description.guests})
    return dict(_flatten(plain(sections), ""))


def _flatten(values: dict[str, Any], place: str) -> Iterator[tuple[str, str]]:
    for name, value in values.items():
        if isinstance(value, dict):
            yield from _flatten(value, f"{place}{name}.")
        elif value not in (None, []):
            text = ("no", "yes")[value] if isinstance(value, bool) else value
            yield f"{place}{name}", ", ".join(text) if isinstance(text, list) else str(text)
