"""The report of each morning: one for the cluster, whichever nodes are there. kvmha-alerts.timer asks every hour.

The first online node sends it; after a failure, the next one. They agree by private attributes, which cause no
transition and need neither quorum nor ssh. These are lost when the whole cluster stops: the day's report then
comes again, as it does from each part of a split cluster.
"""

from __future__ import annotations

import contextlib
import datetime
from collections.abc import Mapping

from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.report import report_delivery
from kvmha.features.report.period_report import gather_report
from kvmha.features.report.report_delivery import Delivery
from kvmha.host import CommandError, Host
from kvmha.store.attributes import REPORT_FAILURES, REPORT_SENT
from kvmha.tools import alert_conf
from kvmha.tools.pacemaker import node_attributes

DAY = datetime.timedelta(days=1)

MOST_DAYS = 7
"""After days without a report, the next one covers so many at most."""


def send_if_due(host: Host, *, is_dry_run: bool) -> Delivery:
    """Send today's report if its time has come, no node has sent it, and it is this node's turn. Never raises."""
    time = alert_conf.read_channels(host).described.report
    if not time:
        return Delivery()
    now = datetime.datetime.fromtimestamp(host.wall_clock())
    due = datetime.datetime.combine(now.date(), datetime.time(int(time.partition(":")[0])))
    try:
        return _take_turn(LiveCluster(host), due, is_dry_run=is_dry_run) if due <= now else Delivery()
    except (CommandError, UserError) as error:
        return Delivery(failed=(f"the daily report: {error}",))


def _take_turn(live: LiveCluster, due: datetime.datetime, *, is_dry_run: bool) -> Delivery:
    host = live.host
    if live.find_status() is None:
        return Delivery()
    today = due.date().isoformat()
    sent = set(node_attributes.of_all_nodes(host, REPORT_SENT).values())
    if today in sent:
        if not is_dry_run:
            # So that it outlives the others.
            node_attributes.write(host, REPORT_SENT, today)
        return Delivery()
    failures = _count_failures(node_attributes.of_all_nodes(host, REPORT_FAILURES), today)
    # A node that runs corosync alone is online too, and pending.
    nodes = set(live.list_online()) - {node.name for node in live.status.nodes if node.is_pending}
    if live.here != min(nodes, key=lambda node: (failures.get(node, 0), node), default=live.here):
        return Delivery()
    earlier = (due - days * DAY for days in range(1, MOST_DAYS + 1))
    since = next((each for each in earlier if each.date().isoformat() in sent), due - DAY)
    delivery = Delivery()
    try:
        report = gather_report(host, since.timestamp(), due.timestamp())
        delivery = report_delivery.send_report(host, report, is_dry_run=is_dry_run)
    finally:
        if not is_dry_run and not delivery.told:
            node_attributes.write(host, REPORT_FAILURES, f"{today}/{failures.get(live.here, 0) + 1}")
    for node in sorted(nodes) if delivery.told and not is_dry_run else ():
        with contextlib.suppress(CommandError):
            node_attributes.write(host, REPORT_SENT, today, node=node)
    return Delivery(
        told=tuple(f"the daily report, to {name}" for name in delivery.told),
        failed=tuple(f"the daily report, to {reason}" for reason in delivery.failed),
    )


def _count_failures(texts: Mapping[str, str], today: str) -> dict[str, int]:
    counts = {node: text.removeprefix(f"{today}/") for node, text in texts.items()}
    return {node: int(count) for node, count in counts.items() if count.isdecimal()}
