"""crm_node: the members as this node's controller has them from corosync. The CIB has them from a coordinator."""

from __future__ import annotations

from kvmha.host import CommandError, Host

MEMBERS_ARGV = ("crm_node", "--partition")

TIMEOUT_S = 10.0


def is_absent(host: Host, node: str) -> bool:
    """Tell whether a node is known to be no member."""
    try:
        members = host.run(*MEMBERS_ARGV, timeout=TIMEOUT_S).out.split()
    except CommandError:
        return False
    return bool(members) and node not in members
