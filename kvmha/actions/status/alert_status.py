"""The lines of the status that say whether an alert would reach somebody."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.alert.recipients import has_own_recipients
from kvmha.alert.trial import ARRIVED
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state.alert_mistakes import find_mistakes
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.values.formats import format_list
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.store.attributes import ALERT_TEST


def gather_points(host: Host, snapshot: ClusterSnapshot, described: ClusterDescription | None) -> Iterator[Problem]:
    """Yield the first ignored line of this node's alert.conf, and the nodes from which no test has arrived.

    A cluster without a description has no place to say that it wants no alerts, and is not asked for a test.
    """
    for mistake in find_mistakes(host)[:1]:
        remedy = "correct that line; " + advise("kvmha alerts", "lists all ignored lines")
        yield Problem(code="alerts here", level=REDUCED, said=mistake, remedy=remedy)
    if described is None or (described.notify is not None and described.notify.is_empty):
        return
    untested = [
        node.name for node in snapshot.members if node.is_online and ALERT_TEST.find(node.attributes) != ARRIVED
    ]
    if not untested:
        return
    point = Problem(code="alerts", level=REDUCED, said=f"no test has arrived from {format_list(untested)}")
    if described.notify is not None or has_own_recipients(host):
        yield point.replace(remedy=advise("kvmha alerts --test"))
    else:
        remedy = advise("kvmha cluster apply cluster.yaml", condition="add recipients to notify, or notify: none, then")
        yield point.replace(said="alerts have no recipient", remedy=remedy)
