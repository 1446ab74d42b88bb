"""Before Pacemaker stops on a node: wait until another node has caught up with the disks of this node's guests.

They then migrate. Without a current replica elsewhere, the cluster shuts them down until this node is back.

Invariant: the wait changes nothing, and ends on any error.
"""

from __future__ import annotations

import os

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.ocf.report import Report
from kvmha.store.files import SHUTDOWN_REQUEST
from kvmha.tools import drbd
from kvmha.tools.drbd import resyncs
from kvmha.tools.pacemaker import crm_mon, promotion_constraints

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from kvmha.tools.drbd.resyncs import Resync

LIMIT_S = 900.0
"""Half of the time after which systemd forces a reboot (JobTimeoutSec of reboot.target); the rest is for the guests."""

WINDOW_S = 60.0
"""The progress of so many seconds decides whether the wait goes on."""

POLL_S = 5.0

QUERY_TIMEOUT_S = 20.0


def main() -> NoReturn:
    """Run the handler's process, and exit."""
    host = Host()
    report = Report(agent="drbd-before-stop", instance="pacemaker")
    # systemd also runs this after a crash of Pacemaker, and then sets no MAINPID.
    if os.environ.get("MAINPID") and host.may_exist(drbd.LOADED):
        try:
            wait_for_peers(host, report)
        except (CommandError, OSError) as error:
            report.log(f"stopping without a wait for other replicas: {error}", warning=True)
    os._exit(0)


def wait_for_peers(host: Host, report: Report) -> None:
    """Wait for as long as one more disk can catch up within LIMIT_S. Raises CommandError, OSError."""
    deadline = host.now() + LIMIT_S
    awaited = _list_awaited(host)
    while awaited:
        report.log(f"the stop waits until another node has caught up with {', '.join(awaited)}", warning=True)
        earlier = awaited
        before = resyncs.query(host)
        for _ in host.poll(WINDOW_S, POLL_S):
            awaited = _list_awaited(host)
            if not awaited:
                return
        left_s = deadline - host.now()
        if left_s <= 0 or (awaited == earlier and not _can_end_in(left_s, before, resyncs.query(host))):
            report.log(f"no node catches up in time, so the guests of {', '.join(awaited)} shut down", warning=True)
            return


def _can_end_in(seconds: float, before: list[Resync], after: list[Resync]) -> bool:
    if {each.minor for each in before} != {each.minor for each in after}:
        return True
    speed_kib = resyncs.count_copied_kib(before, after) / WINDOW_S
    return any(each.remaining_kib < speed_kib * seconds for each in after if not each.is_paused)


def _list_awaited(host: Host) -> list[str]:
    """Return the promoted resources that no other node can take over yet; none if no node is there to do so."""
    promoted = [replica for replica in drbd.replicas(host) if replica.is_promoted]
    status = crm_mon.query(host, timeout=QUERY_TIMEOUT_S) if promoted else None
    if status is None or SHUTDOWN_REQUEST.exists(host):
        return []
    own = status.node(own_name(host, (node.name for node in status.nodes)))
    others = [node for node in status.nodes if node is not own and node.takes_guests]
    if own is None or not others or not any(each.is_managed and own.name in each.nodes for each in status.resources):
        return []
    text = host.run(*promotion_constraints.query_argv(), timeout=QUERY_TIMEOUT_S).out
    awaited = []
    for replica in promoted:
        score = PROMOTION_SCORE_PREFIX + replica.resource
        scored = [node.name for node in others if score in node.attributes]
        exclusions = (promotion_constraints.exclusion_id(replica.resource, own.name, name) for name in scored)
        has_taker = any(f'id="{name}"' not in text for name in exclusions)
        is_copied = any(peer.is_up_to_date for peer in replica.peers)
        if score in own.attributes and not (has_taker and is_copied):
            awaited.append(replica.resource)
    return awaited
