"""Make the configuration of the nodes that go on the newest one.

When a node joins, Pacemaker takes the configuration with the highest version. ``admin_epoch`` counts before all
changes. Of two parts that have not met since they parted, this one wins:

1. A node that runs alone when the other boots, which has it raise the version above its own (``give_way``).
2. The part that has accepted a loss, which begins a new era.
3. The part that has started without the other more often. That takes a person, who knows that the other is off.
4. The part that has gone on when the other was lost.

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
from kvmha.store.files import ERA_BEGUN, JOINED, VERSION_RAISED
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 30.0

ASK_TIMEOUT_S = 10.0
"""For a question to another node, which holds up the start of Pacemaker."""

ERA = 100_000_000
LAST_ERA = 20
"""Pacemaker reads the version as a signed number of 32 bits."""

LONE_START = 1000
"""More than the fencings that a part sees while another is away."""


def is_alone(status: ClusterStatus) -> bool:
    """Tell whether one node of several is the cluster."""
    members = [node for node in status.nodes if node.kind != "remote"]
    return len(members) > 1 and sum(node.is_online or node.is_pending for node in members) == 1


def may_win(status: ClusterStatus) -> bool:
    """Tell whether this configuration is to replace that of the missing nodes."""
    # A reinstalled host must not replace the cluster's configuration by its empty one.
    if not status.resources:
        return False
    replicas = [each for each in status.resources if each.agent == DRBD_AGENT]
    if not replicas or not is_alone(status):
        return True
    prefixes = (PROMOTION_SCORE_PREFIX, *(f"master-{each.name.partition(':')[0]}" for each in replicas))
    return any(name.startswith(prefixes) for node in status.nodes if node.is_online for name in node.attributes)


def raise_version(host: Host, *, accepts_loss: bool = False) -> None:
    """Raise the version. Raises CommandError."""
    version = _query_version(host)
    if accepts_loss and version // ERA < LAST_ERA:
        step = ERA - version % ERA
    elif accepts_loss or not (JOINED.exists(host) or VERSION_RAISED.exists(host)):
        step = LONE_START
    else:
        step = 1
    _write_version(host, version + step)
    with contextlib.suppress(OSError):
        VERSION_RAISED.write_text(host)
        if accepts_loss:
            ERA_BEGUN.write_text(host)


def raise_once(host: Host, *, accepts_loss: bool = False) -> None:
    """Raise the version of a node that is alone, unless it has done so. Raises CommandError."""
    if not host.exists(ERA_BEGUN.path if accepts_loss else VERSION_RAISED.path):
        raise_version(host, accepts_loss=accepts_loss)


def forget_raise(host: Host) -> None:
    """Note that this node is with another. Raises OSError."""
    ERA_BEGUN.remove(host)
    VERSION_RAISED.remove(host)


def give_way(other: Host, version: int) -> bool:
    """Raise the version of another node above this one, if that node has gone on alone; tell whether that was needed.

    Raises CommandError.
    """
    if other.run("test", "-e", VERSION_RAISED.path, timeout=ASK_TIMEOUT_S, ok=(0, 1)).rc:
        return False
    status = crm_mon.query(other, timeout=ASK_TIMEOUT_S)
    if status is None or not status.has_majority or not is_alone(status) or _query_version(other) > version:
        return False
    _write_version(other, version + 1)
    return True


def _query_version(host: Host) -> int:
    root = host.run("cibadmin", "--query", "--no-children", timeout=TIMEOUT_S).out
    match = re.search(r'\sadmin_epoch="(\d+)"', root)
    return int(match[1]) if match else 0


def _write_version(host: Host, version: int) -> None:
    host.run("cibadmin", "--modify", "--xml-text", f'<cib admin_epoch="{version}"/>', timeout=TIMEOUT_S)
