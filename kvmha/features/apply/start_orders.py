"""The two orders that hold all guests: an apply wants in them also the guests that it does not describe.

Otherwise the first guest of ``kvmha guest create`` would make them a change by hand. They would no longer follow the
description, and go on naming a guest that an apply has to remove.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.actions.guest_config import live_description
from kvmha.cluster.description import render
from kvmha.cluster.description.configuration import GUESTS_BEFORE_DEVICES, guests_before_devices
from kvmha.cluster.description.configuration.resources import UNLOCKED_FIRST, unlocked_guests_first
from kvmha.cluster.description.fields import ClusterDescription, Guest
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Document, Element, editor
from kvmha.tools.pacemaker.cib.difference import REMOVE, Comparison


def with_other_guests(wanted: Document, described: ClusterDescription, live: Cib, comparison: Comparison) -> Document:
    """Return the wanted configuration, whose orders also have the guests that stay although they are not described."""
    staying = {difference.item.id for difference in comparison.by_hand() if difference.act == REMOVE}
    others = [guest for guest in live_description.list_guests(live) if guest.name in staying]
    if not others:
        return wanted
    orders = [unlocked_guests_first(_with_members(described, others, live, UNLOCKED_FIRST))]
    # The commands of guests do not make this order, so their first guest would be a difference.
    if described.guests:
        orders.append(guests_before_devices(_with_members(described, others, live, GUESTS_BEFORE_DEVICES)))

    def write(root: Element) -> None:
        for order in filter(None, orders):
            rendered = cib.parse_tree(render.render_order(described, order))
            section = editor.find_or_add_section(root, "constraints")
            editor.replace_or_append(root, section, editor.require_element(rendered, order.id))

    return wanted.edited(write)


def _with_members(described: ClusterDescription, others: Sequence[Guest], live: Cib, name: str) -> ClusterDescription:
    """Return a description with the other guests that an order has, or that kvmha has made.

    The members keep their sequence: it has no meaning to Pacemaker, and is to be no difference.
    """
    sets = [each for order in live.orders if order.id == name for each in order.sets]
    members = [member for each in sets for member in each.resources]
    own = [guest.name for guest in described.guests]
    made = [resource.id for resource in live.primitives() if resource.params.get("definition")]
    guests = {guest.name: guest for guest in (*described.guests, *others)}
    names = dict.fromkeys((*members, *own, *made))
    return described.replace(guests=tuple(guests[each] for each in names if each in guests))
