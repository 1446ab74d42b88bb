"""The agents VirtualDomain, DRBD and FloatingIP, with the handlers that DRBD and libvirt start.

Each has a table of parameters and a module for each action. What only some actions need is imported in those.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

LONG_ACTION_S = 2.0


def watch_for_lost_nodes(host: Host) -> None:
    """Run beside an action: if it is a long one, have a node that is lost meanwhile fenced."""
    host.sleep(LONG_ACTION_S)
    from kvmha.nodes import fencing_request

    fencing_request.watch(host)
