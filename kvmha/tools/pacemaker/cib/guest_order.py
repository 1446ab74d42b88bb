"""The field ``after`` of guests, as the configuration has it."""

from __future__ import annotations

from kvmha.tools.pacemaker.agent_names import GUEST_AGENT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Cib


def order_id(guest: str, other: str) -> str:
    """Return the id of the constraint by which a guest comes after another."""
    return f"{guest}-after-{other}"


def stop_order_id(guest: str, other: str) -> str:
    """Return the id of the constraint by which it stops before that one."""
    return f"{guest}-stops-before-{other}"


def list_named(live: Cib, guest: str) -> tuple[str, ...]:
    """Return the field of one guest; ``live`` may be a part of a configuration that lacks the others."""
    return tuple(
        order.first for order in live.orders if order.then == guest and order.id == order_id(guest, order.first)
    )


def read_after(live: Cib) -> dict[str, tuple[str, ...]]:
    """Return, for every guest of kvmha's agent, the guests that it starts after; an empty tuple for most.

    Each is the optional order ``web1-after-db1``, with db1 as first and web1 as then: web1 does not start, and ask
    db1, while that is about to stop. ``web1-stops-before-db1`` orders their stops. An order with another id is not
    of this field. The description kvmha-after of its start operation only tells the agent to look for them.
    """
    after: dict[str, tuple[str, ...]] = {
        resource.id: () for resource in live.primitives() if live.effective(resource).agent == GUEST_AGENT
    }
    for order in live.orders:
        if order.id == order_id(order.then, order.first) and order.then in after and order.first in after:
            after[order.then] += (order.first,)
    return after
