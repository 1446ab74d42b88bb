"""The exporter on the nodes of a real cluster: all of it, as its own user, also while a guest moves."""

from __future__ import annotations

import threading

import pytest

from kvmha.features.metrics.table import COLLECTORS
from tests.lab import monitoring
from tests.lab.story_lab import note_time

pytestmark = pytest.mark.covers("kvmha/features/metrics/")

FETCH = """\
import sys, time, urllib.request
begun = time.monotonic()
text = urllib.request.urlopen(f"http://{sys.argv[1]}:9664{sys.argv[2]}", timeout=10).read().decode()
print(time.monotonic() - begun)
print(text)
"""


@pytest.fixture
def exporters(cluster):
    """The cluster with an exporter on each node."""
    with monitoring.exporters(cluster):
        for node in cluster.nodes:
            # The first question may have to start libvirtd, which is too late for that answer.
            cluster.wait(f"{node} is served", lambda node=node: is_served(cluster, node), limit=60)
        yield cluster


def is_served(cluster, node):
    answer = scrape(cluster, node, ok=None)
    return answer is not None and failed_collectors(answer[1]) == []


def scrape(cluster, node, path="/metrics", ok=(0,)):
    """Return the seconds and the lines of one answer, nothing where there is none."""
    address = cluster.plan.node(node).addresses[0]
    done = cluster.run(cluster.nodes[0], "python3", "-c", FETCH, address, path, ok=ok)
    seconds, _, text = done.out.partition("\n")
    return (float(seconds), text.splitlines()) if done.rc == 0 else None


def count_moves(cluster):
    """Return how often web1 has moved away from n1."""
    _, lines = scrape(cluster, "n1")
    name = 'kvmha_migrations_total{guest="web1",result="moved"} '
    return next((float(line[len(name) :]) for line in lines if line.startswith(name)), 0)


def failed_collectors(lines):
    return [
        name
        for name in set(COLLECTORS) - {"scrape"}
        if f'ha_cluster_scrape_success{{collector="{name}"}} 1.0' not in lines
    ]


def test_every_node_tells_of_itself_and_of_the_cluster_while_a_guest_moves(exporters):
    cluster = exporters
    for node in cluster.nodes:
        _, lines = scrape(cluster, node)
        assert failed_collectors(lines) == []
        assert f'kvmha_pacemaker_running{{node="{node}"}} 1.0' in lines
        assert 'kvmha_guest_running_on{guest="web1",node="n1"} 1.0' in lines
    moves = count_moves(cluster)
    moving = threading.Thread(target=cluster.move, args=("web1", "n2"))
    moving.start()
    answers = []
    while moving.is_alive():
        answers += [scrape(cluster, node, ok=None) for node in ("n1", "n2")]
    moving.join()
    assert answers
    assert None not in answers
    note_time("the slowest answer", max(seconds for seconds, _ in answers), 5)
    cluster.wait("the migration is counted", lambda: count_moves(cluster) == moves + 1, limit=20)


AS_EXPORTER = """\
status=/proc/$(systemctl show --value --property=MainPID kvmha-exporter)/status
grep -q '^CapBnd:.0*$' $status || exit 99
ids() { sed -n "s/^$1:\\s*//p" $status | xargs; }
groups=$(echo $(ids Gid) $(ids Groups) | tr ' ' ,)
exec setpriv --reuid="$(ids Uid | cut -d ' ' -f 1)" --regid="${groups%%,*}" --groups="$groups" "$@"
"""
CHANGE = ("crm_attribute", "--type=crm_config", "--name=cluster-recheck-interval", "--update=14min")


def test_the_process_at_the_port_cannot_change_the_cluster(exporters):
    as_exporter = (exporters.nodes[0], "sh", "-c", AS_EXPORTER, "sh")
    assert "haclient" not in exporters.run(*as_exporter, "id").out
    assert exporters.run(*as_exporter, *CHANGE, ok=None).rc != 0
