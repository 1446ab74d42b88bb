"""What earlier releases offered and kvmha no longer uses. Programs import it from its old place (old_names)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from kvmha.policy.site import RETURNING, TAKEN
from kvmha.policy.site_switch import GIVEN_UP, name_taken

if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.site import Replica
    from kvmha.policy.site_switch import Taken

DURATION = re.compile(r"([0-9]{1,6}) ?(?:(m|min|minutes?)|(h|hours?)|(d|days?)|(w|weeks?))", re.ASCII)
UNITS_S = (60, 3600, 86_400, 7 * 86_400)


def find_double_runs(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the guests that the cluster sees run on more than one node, though they are not moving."""
    return tuple(guest.name for guest in snapshot.guests if len(guest.nodes) > 1 and not guest.pending)


def list_taken(replicas: Iterable[Replica]) -> tuple[Taken, ...]:
    """Return the guests that must not run at home."""
    away = (replica for replica in replicas if replica.state in (TAKEN, RETURNING))
    return tuple(name_taken(replica) for replica in away if replica.stage not in GIVEN_UP)
