"""crm_node --remove: have Pacemaker forget a node."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.tools.pacemaker.cib import Element, editor


def forget(host: Host, node: str, *, timeout: float) -> None:
    """Take a node that corosync no longer knows out of the CIB and the daemons' caches. Raises CommandError."""
    host.run("crm_node", "--force", "--remove", node, timeout=timeout)


def simulate(root: Element, node: str) -> None:
    """Do the same to a CIB for the scheduler; what ran on the node is stopped then."""
    for element in (*root.findall("configuration/nodes/node"), *root.findall("status/node_state")):
        if element.get("uname") == node:
            editor.remove(element)
