"""Reboot a node, and wait until it answers again."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.remedy import about
from kvmha.tools.systemd import systemctl

QUERY_TIMEOUT_S = 30.0

INTERVAL_S = 3.0

BOOT_LIMIT_S = 1200.0
"""Seconds for a node to shut down and to boot: servers test their memory for minutes."""

REPEAT_S = 60.0
"""A node that still answers so long after it was told to reboot is told again: the connection may have been lost."""


def query_boot(access: NodeAccess, node: str) -> str:
    """Return what tells a node's present boot from another one. Raises CommandError."""
    return access.run(node, *systemctl.BOOT_MARK, timeout=QUERY_TIMEOUT_S).out.strip()


def reboot(access: NodeAccess, node: str, boot: str) -> None:
    """Reboot a node unless it has booted since ``boot``, and wait until it is up. Raises UserError."""
    host = access.host
    order_again_at = 0.0
    for _ in host.poll(BOOT_LIMIT_S, INTERVAL_S):
        try:
            if query_boot(access, node) != boot:
                state = access.run(node, *systemctl.SYSTEM_STATE, timeout=QUERY_TIMEOUT_S, ok=None).out.strip()
                if state in systemctl.BOOTED_STATES:
                    return
            elif host.now() >= order_again_at:
                order_again_at = host.now() + REPEAT_S
                access.run(node, *systemctl.REBOOT, timeout=QUERY_TIMEOUT_S, ok=None)
        except CommandError:
            # It is on its way down, or up.
            pass
    raise UserError(about(node, f"not up {BOOT_LIMIT_S / 60:.0f} minutes after its reboot (look at its console)"))
