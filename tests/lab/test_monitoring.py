"""The exporters, alert rules and dashboards of kvmha with Debian's Prometheus, Alertmanager and node_exporter."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import pytest

from kvmha.host import Host
from kvmha.record import Record
from manual import dashboards
from tests.lab.conftest import Cluster
from tests.lab.monitoring import (
    SCRAPE_S,
    Monitoring,
    choose_variables,
    exporters,
    fill_in,
    missing_programs,
    node_exporters,
    read_queries,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(2000),
    pytest.mark.skipif(bool(missing_programs()), reason=f"not installed: {', '.join(missing_programs())}"),
    pytest.mark.covers("kvmha/features/metrics/", "packaging/prometheus/"),
]

# The node that loses its power, and the guest that it takes along.
LOST = "n3"
GUEST = "web3"


class PowerCut(Record):
    """What Prometheus and Alertmanager made of a node that lost its power, and stayed away."""

    seconds: dict[str, float]
    """How long after the power cut the webhook had each alert."""
    summary: str
    answers: dict[str, tuple[float, float]]
    """How often each other node was asked, and how often it answered, until the cluster was whole again."""


@pytest.fixture(scope="module")
def monitoring(lab, build):
    folder = build / "monitoring"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    cluster = Cluster(lab, Host())
    # Otherwise the alert for a fencing in an earlier test would have to end first.
    cluster.run("n1", "stonith_admin", "--history", LOST, "--cleanup")
    with exporters(cluster), node_exporters(cluster), Monitoring(cluster, folder) as monitoring:
        cluster.wait("all exporters answer Prometheus", monitoring.all_answer, limit=120)
        yield monitoring


@pytest.fixture(scope="module")
def power_cut(monitoring):
    cluster = monitoring.cluster
    host = monitoring.host
    # After a power cycle in an earlier test its alert fires for a quarter of an hour, and is not sent a second time.
    alert = f'ALERTS{{node="{LOST}",alertname=~"KvmhaNodeLost|KvmhaNodeFenced"}}'
    firing = f'kvmha_power_cycle_age_seconds{{node="{LOST}"}} < 900 or {alert}'
    cluster.wait("no alert about a loss of the node fires", lambda: not monitoring.query(firing), limit=1000)
    # It is fenced, which gives it power again, but nobody starts the cluster there.
    cluster.run(LOST, "systemctl", "--quiet", "disable", "corosync", "pacemaker")
    begun = host.wall_clock()
    cluster.lab.power(LOST, "off")

    def find_alerts():
        """Return the first alert of each rule about this node, once both are there."""
        found = {}
        for at, name, labels, summary in monitoring.alerts():
            if at > begun and labels.get("node") == LOST:
                found.setdefault(name, (at - begun, summary))
        return found if found.keys() >= {"KvmhaNodeLost", "KvmhaNodeFenced"} else None

    start = ("systemctl", "--quiet", "enable", "--now", "corosync", "pacemaker")
    try:
        alerts = cluster.wait("the alerts reach the webhook", find_alerts, limit=180)
    finally:
        cluster.lab.power(LOST, "on")
        cluster.wait("it has booted", lambda: cluster.run(LOST, *start, ok=None).rc == 0, limit=90)
        cluster.restore()
    return PowerCut(
        seconds={name: seconds for name, (seconds, _summary) in alerts.items()},
        summary=alerts["KvmhaNodeLost"][1],
        answers={
            node.name: monitoring.count_answers(f"{node.addresses[0]}:9664", host.wall_clock() - begun)
            for node in cluster.plan.nodes
            if node.name != LOST
        },
    )


def test_a_power_cut_reaches_a_webhook_and_the_other_nodes_answer_all_the_while(power_cut, capsys):
    with capsys.disabled():
        print(f"\nfrom a power cut to the webhook, with a scrape every {SCRAPE_S} s:")
        for name, seconds in power_cut.seconds.items():
            print(f"  {name}: {seconds:.1f} s")
    assert power_cut.summary == f"{LOST}: node is offline (run kvmha status on another node)"
    for asked, answered in power_cut.answers.values():
        assert asked == answered > 0


@pytest.mark.parametrize("moves", [2, pytest.param(20, marks=pytest.mark.soak)])
def test_every_scrape_is_answered_with_a_stopped_clone_without_pacemaker_and_while_guests_move(
    monitoring, cluster, capsys, moves
):
    begun = cluster.host.now()
    cluster.run("n1", "pcs", "resource", "create", "spare", "ocf:pacemaker:Dummy", "clone", "--disabled")
    try:
        stopped = 'max(ha_cluster_pacemaker_resources{resource="spare",role="stopped",status="active"})'
        cluster.wait("the stopped clone is served", lambda: monitoring.query(stopped) == {(): 0}, limit=60)
    finally:
        cluster.run("n1", "pcs", "resource", "delete", "spare-clone")
    cluster.run(LOST, "systemctl", "stop", "pacemaker", timeout=120)
    try:
        is_down = f'kvmha_pacemaker_running{{node="{LOST}"}}'
        cluster.wait("Pacemaker is seen to be down", lambda: 0 in monitoring.query(is_down).values(), limit=60)
    finally:
        cluster.run(LOST, "systemctl", "start", "pacemaker")
        cluster.restore()
    for number in range(moves):
        cluster.move("web1", "n1" if number % 2 else "n2")
    seconds = cluster.host.now() - begun
    slowest = monitoring.query(f'max(max_over_time(scrape_duration_seconds{{instance=~".*:9664"}}[{seconds:.0f}s]))')
    answers = [monitoring.count_answers(f"{node.addresses[0]}:9664", seconds) for node in cluster.plan.nodes]
    with capsys.disabled():
        print(f"\n{sum(asked for asked, _ in answers):.0f} scrapes, the slowest took {slowest[()]:.2f} s")
    for asked, answered in answers:
        assert asked == answered > seconds / SCRAPE_S - 3


DRBD = "the nodes have no DRBD, since they are containers"
SBD = "the nodes have no disk for sbd"

NO_DATA = {
    "ha_cluster_drbd_": DRBD,
    "ha_cluster_pacemaker_node_attributes": "the nodes have no attributes but kvmha's own, which are left out",
    "ha_cluster_sbd_": SBD,
    "kvmha_guest_recovery_limit_seconds": "the guests have no promised recovery time",
    "kvmha_pool_": "the cluster has no pool",
    "libvirt_domain_block_stats_": "the guests have no disks",
}
"""Why an expression with such a metric returns nothing here."""

PUBLISHED = {
    "ha_cluster_pacemaker_nodes": "node type status",
    "ha_cluster_pacemaker_resources": "resource node role status agent",
    "ha_cluster_pacemaker_migration_threshold": "resource node",
    "ha_cluster_pacemaker_fail_count": "resource node",
    "ha_cluster_pacemaker_node_attributes": "node name value",
    "ha_cluster_pacemaker_location_constraints": "constraint resource node",
    "ha_cluster_pacemaker_config_last_change": "",
    "ha_cluster_corosync_quorate": "",
    "ha_cluster_corosync_quorum_votes": "type",
    "ha_cluster_corosync_ring_errors": "",
    "ha_cluster_sbd_devices": "device status",
    "node_systemd_unit_state": "name state",
}
"""The metrics, with the labels, that the dashboards of ClusterLabs' ha_cluster_exporter choose and group by."""

COORDINATOR = (
    'ha_cluster_pacemaker_nodes{status="dc"} == 1 and on (node) '
    'label_replace(node_uname_info, "node", "$1", "nodename", "([^.]*).*")'
)
"""They ask one node, Pacemaker's coordinator, and find it by the name that node_exporter gives it, here less its
domain."""

OTHERS = "KVMHA_TEST_DASHBOARDS"
"""A folder with dashboards of others, whose expressions are tried too."""


def find_queries(monitoring):
    """Yield a name for each expression, and the expression as Grafana sends it."""
    texts = {name: dashboards.render(dashboard) for name, dashboard in dashboards.DASHBOARDS.items()}
    if OTHERS in os.environ:
        texts |= {path.name: path.read_text() for path in Path(os.environ[OTHERS]).glob("*.json")}
    for name, text in texts.items():
        dashboard = json.loads(text)
        variables = choose_variables(monitoring, dashboard, guest=GUEST)
        for number, (title, expression) in enumerate(read_queries(dashboard)):
            yield f"{name}: {number}: {title}", fill_in(expression, variables)
    for metric, labels in PUBLISHED.items():
        chosen = ",".join(f'{label}!=""' for label in labels.split())
        yield f"published: {metric}", f"count by ({labels.replace(' ', ',')}) ({metric}{{{chosen}}})"
    yield "published: coordinator", COORDINATOR


@pytest.mark.usefixtures("power_cut")
def test_every_expression_of_the_dashboards_returns_data(monitoring, cluster):
    for node in cluster.nodes:
        cluster.run(node, "kvmha", "fence", "prove", "--here", "--count", "1", timeout=120, ok=(0, 1))
        cluster.run(node, "kvmha", "rto", ok=None)
    cluster.move(GUEST, "n2")
    queries = dict(find_queries(monitoring))

    def find_empty():
        answers = monitoring.query_all(list(queries.values()))
        return {
            name: expression
            for (name, expression), results in zip(queries.items(), answers)
            if not any(result["value"][1] != "NaN" for result in results)
        }

    expected = {name for name, expression in queries.items() if any(metric in expression for metric in NO_DATA)}
    until = cluster.host.now() + 120
    while (empty := find_empty()).keys() != expected and cluster.host.now() < until:
        cluster.host.sleep(SCRAPE_S)
    assert empty.keys() == expected
