"""Make the configuration of the nodes that go on the newest one.

When a node joins, Pacemaker takes the configuration with the highest version. ``admin_epoch`` counts before all
changes. It becomes the minutes since 1970: of two parts that have never met, the later one wins.

A change of the root's attributes alone does not abort a transition, and reaches the disk with the next change or
join (te_update_diff_v2 and cib_process_command in Pacemaker 2.1.5).

Invariant: a node that is alone, and may promote none of its replicas, raises the version only when somebody accepts
the loss. Its configuration may be as old as its data.
"""

from __future__ import annotations

import contextlib
import re

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.host import Host
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 30.0

RAISED = "/run/kvmha/version-raised"
"""Exists once this node has raised the version, until the watch sees it with another node."""


def is_alone(status: ClusterStatus) -> bool:
    """Tell whether one node of several is the cluster."""
    members = [node for node in status.nodes if node.kind != "remote"]
    return len(members) > 1 and sum(node.is_online or node.is_pending for node in members) == 1


def may_win(status: ClusterStatus) -> bool:
    """Tell whether this configuration is to replace that of the missing nodes."""
    # A reinstalled host must not replace the cluster's configuration by its empty one.
    if not status.resources:
        return False
    replicas = [each for each in status.resources if each.agent.replace("::", ":") == DRBD_AGENT]
    if not replicas or not is_alone(status):
        return True
    prefixes = (PROMOTION_SCORE_PREFIX, *(f"master-{each.name.partition(':')[0]}" for each in replicas))
    return any(name.startswith(prefixes) for node in status.nodes if node.is_online for name in node.attributes)


def raise_version(host: Host) -> None:
    """Raise the version. Raises CommandError."""
    root = host.run("cibadmin", "--query", "--no-children", timeout=TIMEOUT_S).out
    match = re.search(r'\sadmin_epoch="(\d+)"', root)
    version = max(int(match[1]) + 1 if match else 0, int(host.wall_clock() / 60))
    host.run("cibadmin", "--modify", "--xml-text", f'<cib admin_epoch="{version}"/>', timeout=TIMEOUT_S)
    with contextlib.suppress(OSError):
        host.write(RAISED, "")


def raise_once(host: Host) -> None:
    """Raise the version of a node that is alone, unless it has done so. Raises CommandError."""
    if not host.exists(RAISED):
        raise_version(host)
