"""Give this node's configuration to a coordinator (DC) that has an older one.

At a join the coordinator hands out the copy with the highest version that was reported. A busy node can report too
low a version while the coordinator still writes, as it does in a new cluster. That node then refuses the copy, also at
each later comparison (cib_process_replace and process_ping_reply in Pacemaker 2.1.5). Its patches fit no other copy:
a command there succeeds, and the cluster never acts on it.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import CommandError
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor, node_status

QUESTION_TIMEOUT_S = 5.0
TIMEOUT_S = 30.0


@on.change_of(*on.CLUSTER)
def update_coordinator(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Tell whether the coordinator has this node's configuration, or a later one. Raises CommandError."""
    host = live.host
    coordinator = live.status.coordinator
    if coordinator in ("", live.here):
        return True
    # In this order: the coordinator has then seen each change that this node has.
    own = _parse_version(live.text)
    try:
        theirs = _parse_version(host.run(*cib.VERSION_ARGV, "--node", coordinator, timeout=QUESTION_TIMEOUT_S).out)
    except CommandError:
        return False
    if theirs >= own:
        return True
    document = LiveCluster(host).document
    is_joining = "dc-uuid" not in document.root.attrib or bool(node_status.joining_nodes(document.root))
    if not is_joining and not node_status.has_pending_action(document.root):
        # A node counts a replacement only if it changes something there. So it changes something on all of them.
        root = document.copy_tree()
        options = editor.find_or_add_section(root, "crm_config")
        editor.set_value(root, options, "cluster_property_set", "last-lrm-refresh", str(int(host.wall_clock())))
        host.run(cib.PROGRAM, "--replace", "--xml-pipe", given=cib.format_tree(root), timeout=TIMEOUT_S)
        say(f"{coordinator}: is the DC and had an older configuration; it now has that of {live.here}")
    return False


def _parse_version(text: str) -> list[int]:
    root = text.partition("<cib")[2].partition(">")[0]
    numbers = dict(re.findall(r'(\w+)="(\d+)"', root))
    return [int(numbers.get(name, 0)) for name in ("admin_epoch", "epoch")]
