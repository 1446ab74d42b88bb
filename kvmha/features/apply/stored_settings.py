"""How the settings differ that only the stored description holds, and no resource, constraint or property."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from kvmha.cluster.description import stored_description
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.record import plain
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.cib.difference import CHANGE, MAKE, REMOVE, Difference, DifferenceAct, FieldChange

NODE_OFFERS = ("networks", "devices", "storage", "cpu")

GUEST_FIELDS = ("recovery_limit", "boot_time", "dirty_rate")
"""Those that only predictions may use."""


def read_applied(live: Cib) -> ClusterDescription | None:
    """Return the description that was applied last; None if there is none, or it cannot be read."""
    try:
        return stored_description.read(live)
    except UserError:
        return None


def find_differences(wanted: ClusterDescription, live: Cib) -> tuple[Difference, ...]:
    """Return how the settings differ from those that the cluster keeps: those of backups, and the others."""
    applied = read_applied(live)
    if applied is not None:
        # A guest that is not described keeps its own, or is removed as a whole.
        names = {guest.name for guest in wanted.guests}
        applied = applied.replace(guests=tuple(guest for guest in applied.guests if guest.name in names))
    found = (
        _compare("backup", "settings of backups", _list_backup_fields, applied, wanted),
        _compare("settings", "settings of kvmha", _list_other_fields, applied, wanted),
    )
    return tuple(filter(None, found))


def _compare(
    kind: str,
    title: str,
    list_fields: Callable[[ClusterDescription], dict[str, str]],
    applied: ClusterDescription | None,
    wanted: ClusterDescription,
) -> Difference | None:
    before = list_fields(applied) if applied is not None else {}
    after = list_fields(wanted)
    changes = tuple(
        FieldChange(field=name, live=before.get(name), wanted=after.get(name))
        for name in dict.fromkeys((*after, *before))
        if before.get(name) != after.get(name)
    )
    if not changes:
        return None
    item = Item(id=kind, kind=kind, title=title, fields=after or before)
    act: DifferenceAct = CHANGE if before and after else MAKE if after else REMOVE
    return Difference(act=act, item=item, live_id=item.id if before else "", fields=changes, kept=())


def _list_backup_fields(description: ClusterDescription) -> dict[str, str]:
    """Return all settings of backups, snapshots and the second site by their places in cluster.yaml."""
    sections: dict[str, Any] = {"backup": description.backup, "snapshots": description.snapshots}
    sections["site"] = description.site
    sections.update({f"guests.{guest.name}.backup": guest.backup for guest in description.guests})
    return dict(flatten(plain(sections), ""))


def _list_other_fields(description: ClusterDescription) -> dict[str, str]:
    """Return the other settings by their places in cluster.yaml."""
    sections: dict[str, Any] = {f"pools.{pool.name}": pool for pool in description.pools}
    sections["new_guests"] = description.new_guests
    if description.power is not None:
        # The stored description lacks the password; a changed login shows in the hosts' files.
        sections["power"] = description.power.replace(login={})
    if (notify := description.notify) is not None:
        # All else of it is secret, or shows in the hosts' files.
        others = {"mail": notify.mail, "webhooks": len(notify.webhooks) or None, "report": notify.report}
        sections["notify"] = "none" if notify.is_empty else others
    if description.quorum.device is not None:
        sections["quorum.device.room"] = description.quorum.device.room
    for node in description.nodes:
        sections[f"nodes.{node.name}.room"] = node.room
        for field in NODE_OFFERS:
            offered = getattr(node, field)
            sections[f"nodes.{node.name}.{field}"] = "none" if offered == () else offered
    for guest in description.guests:
        sections |= {f"guests.{guest.name}.{field}": getattr(guest, field) for field in GUEST_FIELDS}
    return dict(flatten(plain(sections), ""))


def flatten(values: dict[str, Any], place: str) -> Iterator[tuple[str, str]]:
    """Yield each value that is given, as text, with its place."""
    for name, value in values.items():
        if isinstance(value, dict):
            yield from flatten(value, f"{place}{name}.")
        elif value not in (None, []):
            text = ("no", "yes")[value] if isinstance(value, bool) else value
            yield f"{place}{name}", ", ".join(text) if isinstance(text, list) else str(text)
