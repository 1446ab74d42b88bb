"""The guests' ``limits`` of a cluster.yaml, compared with their definitions and set as ``kvmha guest set`` does.

A guest without that field keeps the limits that it has, unless the description that was applied last had the field.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from kvmha.actions.admission.author import find_author
from kvmha.actions.guest_config import change, guest_limits
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.cluster.description import stored_description
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.policy.guests.rate_limits import Limits, format_value
from kvmha.tools.domain.rate_limits import read_limits, with_limits
from kvmha.tools.pacemaker.cib import Cib, definition_changes
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.cib.difference import CHANGE, Difference, FieldChange
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

Definitions = Mapping[str, StoredDefinition]


def find_differences(wanted: ClusterDescription, brought: Definitions, live: Cib) -> tuple[Difference, ...]:
    """Return the limits that would change, as one difference. Raises UserError."""
    changes = tuple(
        FieldChange(
            field=f"guests.{name}.limits.{each}", live=format_value(each, now[each]), wanted=format_value(each, value)
        )
        for name, now, limits in _list_changes(wanted, brought, live)
        for each, value in limits.items()
    )
    item = Item(id="limits", kind="settings", title="limits of guests", fields={})
    return (Difference(act=CHANGE, item=item, live_id=item.id, fields=changes, kept=()),) if changes else ()


def set_limits(
    host: Host, wanted: ClusterDescription, brought: Definitions, before: Cib, report: Callable[[str], None]
) -> None:
    """Set the limits that differed before the apply; a definition from a file has them by now. Raises UserError."""
    for name, _now, limits in _list_changes(wanted, brought, before):
        options = ChangeOptions(command="cluster apply", author=find_author(host), report=report, warn=report)
        with claim_guests(host, options, name, kind=CONTROL) as (operation, store):
            xml = with_limits(change.read_kept_text(store.live.document, name), limits)
            with guest_limits.limit_running(operation, store, name, limits):
                store.apply(store.plan_update(name, xml, source=name))


def _list_changes(
    wanted: ClusterDescription, brought: Definitions, live: Cib
) -> Iterator[tuple[str, Limits, dict[str, int]]]:
    """Yield each guest whose limits differ, those that it has, and those that change."""
    try:
        applied = stored_description.read(live)
    except UserError:
        applied = None
    limited = {guest.name for each in (wanted, applied) if each for guest in each.guests if guest.limits is not None}
    stored = definition_changes.read(live) if limited else {}
    for guest in wanted.guests:
        resource = live.resource(guest.name) if guest.name in limited and not guest.config else None
        domain = resource.params.get("domain", "") if resource is not None else ""
        if domain not in stored:
            continue
        now = read_limits(stored[domain].xml)
        if domain in brought:
            limits: Limits = read_limits(brought[domain].xml)
        else:
            limits = guest_limits.expand(guest.name, stored[domain].xml, guest.limits or {}, is_complete=True)
        changed = {each: new for each, new in limits.items() if new is not None and now.get(each) not in (None, new)}
        if changed:
            yield guest.name, now, changed
