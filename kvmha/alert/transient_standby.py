"""Notes of the nodes in a standby or maintenance until their next reboot: Pacemaker forgets that when it loses one.

Every node keeps its own notes, by kvmha cluster watch, as any of them may be the one that switches a fenced node on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.host import Host
from kvmha.store.files import STANDBY_NOTES
from kvmha.tools.corosync import corosync_quorumtool

# The CIB needs lxml, which a handler finds only after add_libraries.
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

QUERY_TIMEOUT_S = 10.0


def is_noted(host: Host, node: str) -> bool:
    """Tell whether a node was in such a standby when it was last a member."""
    return STANDBY_NOTES.entry(node).exists(host)


def update_notes(host: Host, root: Element) -> None:
    """Bring the notes up to a CIB that has just been read. Raises CommandError, OSError."""
    from kvmha.tools.pacemaker.cib import is_true, node_status

    set_aside = {
        node
        for node, values in node_status.transient_attributes(root).items()
        if is_true(values.get("standby", "")) or is_true(values.get("maintenance", ""))
    }
    noted = set(STANDBY_NOTES.list_entries(host))
    for node in sorted(set_aside - noted):
        STANDBY_NOTES.entry(node).write_text(host)
    if not noted - set_aside:
        return
    # The CIB may have a lost node without its attributes, and still online. Corosync knows of the loss first.
    members = {member.id for member in corosync_quorumtool.query(host, timeout=QUERY_TIMEOUT_S).members}
    ids = {node.get("uname"): node.get("id") for node in root.iterfind("configuration/nodes/node")}
    for node in sorted(noted - set_aside):
        if node not in ids or ids[node] in members:
            STANDBY_NOTES.entry(node).remove(host)
