"""Write the permanent node attributes of the store's table, which no agent does."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.store.attributes import NodeAttribute
from kvmha.tools.pacemaker import crm_attribute


def write(host: Host, row: NodeAttribute, node: str, text: str, *, timeout: float) -> None:
    """Set a permanent attribute of any node. Raises CommandError."""
    host.run(crm_attribute.PROGRAM, "--node", node, "--name", row.place, "--update", text, timeout=timeout)
