"""After a fencing, make the configuration of the nodes that go on the newest one (kvmha-after-fencing.service).

When a node joins, Pacemaker takes the configuration with the highest version. A node that was cut off has made its
last changes in its own part, and may return with a higher one: with it come definitions that name old disks, holds
and DRBD's constraints, under guests that have run without them. So the others raise ``admin_epoch``, which counts
before all changes. It becomes the minutes since 1970: of two parts that have never met, the later one wins.

A change of the root's attributes alone does not abort a transition, and reaches the disk with the next change or
join (te_update_diff_v2 and cib_process_command in Pacemaker 2.1.5).
"""

from __future__ import annotations

import re
import sys

from kvmha.host import CommandError, Host
from kvmha.tools.pacemaker import crm_mon

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 30.0

FIRST_POLL_S, LAST_POLL_S = 0.5, 5.0
"""A fencing takes seconds; one that waits for a person may take days."""


def run(host: Host) -> None:
    """Wait until all lost nodes are fenced, then raise the version. Raises CommandError."""
    status = _wait_for_fencing(host)
    # A host that was installed anew must not replace the cluster's configuration by its empty one.
    if status is None or not status.resources:
        return
    if any(status.losses_of_power(node.name) and not node.is_online for node in status.nodes):
        _raise_version(host)


def _wait_for_fencing(host: Host) -> ClusterStatus | None:
    """Return the status as soon as no node is unclean; None if the cluster has stopped on this node."""
    pause = FIRST_POLL_S
    while True:
        status = crm_mon.query(host, timeout=TIMEOUT_S)
        # Both sides of a split come here. The one that is fenced never gets further.
        if status is None or not any(node.is_unclean for node in status.nodes):
            return status
        host.sleep(pause)
        pause = min(pause * 1.1, LAST_POLL_S)


def _raise_version(host: Host) -> None:
    root = host.run("cibadmin", "--query", "--no-children", timeout=TIMEOUT_S).out
    found = re.search(r'\sadmin_epoch="(\d+)"', root)
    version = max(int(found[1]) + 1 if found else 0, int(host.wall_clock() / 60))
    host.run("cibadmin", "--modify", "--xml-text", f'<cib admin_epoch="{version}"/>', timeout=TIMEOUT_S)


def main() -> NoReturn:
    """Run as the service's process."""
    try:
        run(Host())
    except CommandError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        sys.exit(1)
    sys.exit(0)
