"""The records of a standby as they are stored: a name and a line of JSON each."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.sites.site import Pull, Replica, SiteState
from kvmha.store.blocks import MOVED_REPLICAS, PULL, REPLICAS


def parse_state(values: Mapping[str, str]) -> SiteState:
    """Return what these records say. Raises ValueError with the name of one that cannot be read."""
    return SiteState(
        replicas={each.guest: each for each in REPLICAS.find_all(values, Replica).values()},
        pull=PULL.find(values, Pull) or Pull(),
        moved={each.guest: each for each in MOVED_REPLICAS.find_all(values, Replica).values()},
    )


def format_state(state: SiteState) -> dict[str, str]:
    """Return the records by their names."""
    rows = ((REPLICAS, state.replicas), (MOVED_REPLICAS, state.moved))
    replicas = {row.name_of(guest): row.render(each[guest]) for row, each in rows for guest in sorted(each)}
    return {**replicas, PULL.name: PULL.render(state.pull)}
