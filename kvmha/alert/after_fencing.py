"""After a fencing, make the configuration of the nodes that go on the newest one (kvmha-after-fencing.service).

A node that was cut off has made its last changes in its own part, and may return with a higher version: with it come
definitions that name old disks, holds and DRBD's constraints, under guests that have run without them.
"""

from __future__ import annotations

import sys
import threading
from typing import NoReturn

from kvmha.alert import configuration_version, fence_race
from kvmha.alert.unfenced import UnfencedAlerts
from kvmha.host import CommandError, Host
from kvmha.tools.pacemaker import crm_mon, lost_nodes
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 30.0

# A fencing takes seconds; one that waits for a person may take days.
FIRST_POLL_S = 0.5
LAST_POLL_S = 5.0


def run(host: Host) -> None:
    """Wait until all lost nodes are fenced, then raise the version. Raises CommandError."""
    status = _wait_for_fencing(host)
    if status is None or not configuration_version.may_win(status):
        return
    if any(status.losses_of_power(node.name) and not node.is_online for node in status.nodes):
        configuration_version.raise_version(host)


def _wait_for_fencing(host: Host) -> ClusterStatus | None:
    """Return the status as soon as no node is unclean; None if the cluster has stopped on this node."""
    pause = FIRST_POLL_S
    alerts = UnfencedAlerts(host)
    while True:
        asked_at = host.now()
        status = crm_mon.query(host, timeout=TIMEOUT_S)
        # Both sides of a split come here. The one that is fenced never gets further.
        if status is None or not any(node.is_unclean for node in status.nodes):
            return status
        answer_s = host.now() - asked_at
        alerts.send_due(status)
        host.sleep(lost_nodes.compute_pause(pause, answer_s))
        pause = min(pause * 1.1, LAST_POLL_S)


def main() -> NoReturn:
    """Run as the service's process."""
    host = Host()
    race = threading.Thread(target=fence_race.give_way, args=(host,))
    race.start()
    try:
        run(host)
    except CommandError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        sys.exit(1)
    finally:
        race.join()
    sys.exit(0)
