"""What kvmha's other commands have made of the configuration, and what follows from it for an apply.

Each command renders a guest as cluster.yaml does, and writes its fields into the stored description. So the rendering
of that description is what they have written, of whichever release they are.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from kvmha.actions.guest_config import live_description
from kvmha.cluster.description import cluster_yaml, guest_sizes, primary_role, render, stored_description
from kvmha.cluster.description.configuration import GUESTS_BEFORE_DEVICES, guests_before_devices
from kvmha.cluster.description.configuration.resources import UNLOCKED_FIRST, unlocked_guests_first
from kvmha.cluster.description.description_text import NAMING_GUESTS
from kvmha.cluster.description.fields import ClusterDescription, Guest
from kvmha.cluster.description.resource_ids import drbd_clone_id
from kvmha.errors import UserError
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import (
    Cib,
    Document,
    Element,
    Order,
    applied_digests,
    definition_changes,
    editor,
    pool_disks,
)
from kvmha.tools.pacemaker.cib.configuration_items import CONSTRAINT, Item, items
from kvmha.tools.pacemaker.cib.difference import DEFINING, MAKE, REMOVE, Comparison
from kvmha.tools.pacemaker.times import parse_timeout_ms

START_ORDERS = {UNLOCKED_FIRST: unlocked_guests_first, GUESTS_BEFORE_DEVICES: guests_before_devices}
"""The two orders that hold all guests."""


def read_described(live: Cib) -> ClusterDescription | None:
    """Return the stored description with all that follows from the cluster's definitions and disks, if that works."""

    def find_definition(guest: Mapping[str, Any]) -> str | None:
        kept = None if guest["config"] else definitions.get(guest_sizes.domain_name(guest))
        return kept.xml if kept else None

    try:
        definitions = definition_changes.read(live)
        text = stored_description.read_current(live)
        if text is None:
            return None
        described = cluster_yaml.parse(
            text,
            stored_description.SOURCE,
            keeps_all=True,
            was_parsed=True,
            find_definition=find_definition,
            find_disks=lambda _cluster: pool_disks.read(live).values(),
        )
    except UserError:
        return None
    # A guest stays tied to a disk until its QEMU has let go.
    ties = primary_role.list_ties(live)
    guests = (each if each.config else each.replace(disks=ties.get(each.name, ())) for each in described.guests)
    return described.replace(guests=tuple(guests))


def list_written(live: Cib) -> dict[str, Item] | None:
    """Return the items as kvmha has written them; None if that is not known."""
    described = read_described(live) if applied_digests.read(live) else None
    if described is None:
        return None
    names = {guest.name for guest in described.guests}
    others = [guest for guest in live_description.list_guests(live) if guest.name not in names]
    written = items(_render_beside(described, others, live).records)
    applied = applied_digests.read(live)
    clones = {drbd_clone_id(name) for name in pool_disks.read(live)}
    for name, found in items(live).items():
        if name in written and (name in clones or definition_changes.kept_domain(found)):
            today = written[name].fields
            never_applied = (each for each in found.fields.items() if each[0] not in applied.get(name, {}))
            earlier = {field: value for field, value in never_applied if _is_earlier(field, value, today.get(field))}
            written[name] = written[name].replace(fields={**today, **earlier})
    return written


def _is_earlier(field: str, value: str, today: str | None) -> bool:
    """Tell whether a value of a guest, or of the clone of a pool's disk, is what earlier releases have written.

    Their timeouts have allowed for less. A longer one than today's is somebody's choice.
    """
    if field.startswith("op ") and field.endswith(".timeout"):
        return (parse_timeout_ms(value) or 0) < (parse_timeout_ms(today or "") or 0)
    return (field, value) == ("meta.notify", "true")


def complete(
    wanted: Document, described: ClusterDescription, live: Cib, comparison: Comparison
) -> tuple[Document, frozenset[str]]:
    """Return the wanted configuration for the guests as they will be, and the constraints of those not described.

    Guests stay that are not described, described ones stay away, and others keep the definition that the cluster has.
    """
    kept = comparison.by_hand()
    staying, gone = ({each.item.id for each in kept if each.act == act} for act in (REMOVE, MAKE))
    gone &= {guest.name for guest in described.guests}
    redefined = {each.item.id for each in kept if any(change.field in DEFINING for change in each.kept)}
    found = {guest.name: guest for guest in live_description.list_guests(live)}
    others = {name: guest for name, guest in found.items() if name in staying}
    if not (others or gone or redefined) and _has_device_order(described, live):
        return wanted, frozenset()
    own = []
    for guest in (each for each in described.guests if each.name not in gone):
        now = found.get(guest.name, guest)
        # One that is gone may have been renamed.
        lists = {field: getattr(now, field) for field in NAMING_GUESTS if gone.intersection(getattr(guest, field))}
        own.append((_as_defined(guest, now) if guest.name in redefined else guest).replace(**lists))
    whole = _render_beside(described.replace(guests=tuple(own)), others.values(), live)
    foreign = {name for name, item in items(whole.records).items() if _is_about(item, others)}
    addresses = [each.name for each in described.floating_ips if each.follows not in gone]
    described_names = {*addresses, *(each.name for each in own)}
    alone = (item for item in items(live).values() if _is_about(item, others) and not described_names & {*item.refers})

    def edit(root: Element) -> None:
        for element in root.findall("configuration/*/*"):
            if element.get("id") in foreign:
                editor.remove(element)
        resources = editor.find_or_add_section(root, "resources")
        resources.extend(
            each for each in wanted.copy_tree().findall("configuration/resources/*") if each.get("id") in gone
        )

    return whole.edited(edit), frozenset((*foreign, *(item.id for item in alone)))


def _is_about(item: Item, guests: Mapping[str, Guest]) -> bool:
    is_constraint = item.kind == CONSTRAINT and item.id not in START_ORDERS
    return item.id in guests or (is_constraint and not guests.keys().isdisjoint(item.refers))


def _as_defined(guest: Guest, found: Guest) -> Guest:
    """Return a described guest with what follows from the definition that the cluster keeps."""
    return guest.replace(
        memory=found.memory,
        vcpu=found.vcpu,
        disks=found.disks,
        migrate=guest.migrate and found.migrate,
        lock_time=found.lock_time if guest.lock_time is None else guest.lock_time,
    )


def _has_device_order(described: ClusterDescription, live: Cib) -> bool:
    """Tell whether GUESTS_BEFORE_DEVICES is compared. Commands add their guests to it, but do not make it."""
    if guests_before_devices(described) is None or any(order.id == GUESTS_BEFORE_DEVICES for order in live.orders):
        return True
    was_applied = GUESTS_BEFORE_DEVICES in applied_digests.read(live)
    return any((guest.config and was_applied) or live.resource(guest.name) is None for guest in described.guests)


def add_device_order(root: Element, described: ClusterDescription) -> None:
    """Make GUESTS_BEFORE_DEVICES where its absence is no difference; all else of the description must be applied."""
    live = cib.read_records(root)
    if _has_device_order(described, live) or GUESTS_BEFORE_DEVICES in applied_digests.read(live):
        return
    names = {*_list_made(live), *(guest.name for guest in described.guests)}
    made = tuple(guest for guest in live_description.list_guests(live) if guest.name in names)
    order = guests_before_devices(described.replace(guests=made))
    if order is not None and all(live.resource(name) for each in order.sets for name in each.resources):
        _append_order(root, described, order)


def _append_order(root: Element, described: ClusterDescription, order: Order) -> None:
    rendered = cib.parse_tree(render.render_order(described, order))
    editor.find_or_add_section(root, "constraints").append(editor.require_element(rendered, order.id))


def _render_beside(described: ClusterDescription, others: Iterable[Guest], live: Cib) -> Document:
    """Return the configuration of a description and more guests. One made by hand joins no order that it is not in."""
    others = tuple(others)
    made = _list_made(live)
    has_device_order = any(order.id == GUESTS_BEFORE_DEVICES for order in live.orders) or (
        bool(described.guests) and _has_device_order(described, live)
    )

    def describe(members: Iterable[str]) -> ClusterDescription:
        names = {*members, *made}
        return with_guests(described, (*described.guests, *(each for each in others if each.name in names)))

    def write_orders(root: Element) -> None:
        for name, make_order in START_ORDERS.items():
            if (old := editor.find_element(root, name)) is not None:
                editor.remove(old)
            sets = (each for order in live.orders if order.id == name for each in order.sets)
            order = make_order(describe(member for each in sets for member in each.resources))
            if order is not None and (has_device_order or name != GUESTS_BEFORE_DEVICES):
                _append_order(root, described, order)

    return cib.load(render.render_cib(describe(()))).edited(write_orders)


def _list_made(live: Cib) -> set[str]:
    """Return the guests whose definitions the cluster keeps."""
    return {resource.id for resource in live.primitives() if resource.params.get("definition")}


def with_guests(described: ClusterDescription, guests: tuple[Guest, ...]) -> ClusterDescription:
    """Return a description with these guests, which name no others."""
    names = {guest.name for guest in guests}

    def known(listed: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in listed if name in names)

    return described.replace(
        guests=tuple(
            each.replace(apart_from=known(each.apart_from), never_with=known(each.never_with), after=known(each.after))
            for each in guests
        )
    )
