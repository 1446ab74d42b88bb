"""Values in the CIB: roles, as Pacemaker reads them."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.cluster.cluster_snapshot import ResourceRole

ROLES: dict[str, ResourceRole] = {"Master": "Promoted", "Slave": "Unpromoted"}
"""The older names of the roles, which Pacemaker 2.1 takes and no longer writes."""


def current_role_name(word: str) -> ResourceRole:
    """Return a role's name as Pacemaker 2.1 and later write it. Any other word is kept."""
    return ROLES.get(word, word)  # type: ignore[arg-type]
