"""A power cut that was no drill: the cluster reports it by itself, with the times that an observer measured."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.systemd import cluster_log
from tests import browser
from tests.lab.story_lab import note_time
from tests.lab.test_whatif import first, kill

pytestmark = pytest.mark.covers("kvmha/cluster/downtime/", "kvmha/features/incidents/")

REPORT_LIMIT = 190.0
"""Seconds from the cut to the report."""

REPORT_NOW = """\
import sys
from kvmha.cli.main import main
from kvmha.features.incidents import writer
writer.DELAY_S = writer.REPEAT_S = 0.0
writer._is_coordinator = lambda host, status: True
sys.exit(main(["incidents", "--write"]))
"""
"""Reports what earlier tests have left in a node's journal, and is not due yet: it would join our report."""


def read_incidents(cluster, node):
    return json.loads(cluster.run(node, "kvmha", "incidents", "--json", timeout=60).out)


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_the_death_of_the_coordinator_is_reported_by_the_next_one_on_every_node(cluster, build, tmp_path):
    def is_idle(node):
        return cluster.run(node, "systemctl", "is-active", "kvmha-incidents.service", ok=None).out == "inactive\n"

    cluster.wait("the trouble of earlier tests is reported", lambda: all(map(is_idle, cluster.nodes)), limit=400)
    for node in cluster.nodes:
        cluster.run(node, "python3", "-c", REPORT_NOW, timeout=300)
    victim = next(node.name for node in cluster.status().nodes if node.is_dc)
    places = cluster.settled()
    guests = [guest for guest in cluster.guests if places[guest] == (victim,)]
    others = [node for node in cluster.nodes if node != victim]
    known = {incident["id"] for incident in read_incidents(cluster, others[0])}

    def find_report(node):
        return [
            each for each in read_incidents(cluster, node) if each["id"] not in known and victim in each["subjects"]
        ]

    cut_at, entries, twice = kill(cluster, victim, guests)
    assert not twice
    (report,) = cluster.wait("the report is there", lambda: find_report(others[0]), limit=REPORT_LIMIT)
    note_time("from the cut to the report", cluster.host.wall_clock() - cut_at, REPORT_LIMIT)
    cluster.wait("the other node has it", lambda: find_report(others[1]), limit=30)
    (build / "incident.json").write_text(json.dumps(report))
    measured = {guest: first(entries, cluster_log.STARTED, guest) - cut_at for guest in guests}
    told = {recovery["name"]: recovery["started"] for recovery in report["recoveries"] if recovery["name"] in guests}
    assert told == pytest.approx(measured, abs=1.0)
    assert report["title"].startswith(f"{victim} was fenced; ")
    assert (report["drill"], report["node"] in others) == ("", True)
    alerts = cluster.run(report["node"], "journalctl", "-t", "kvmha", "-p", "alert", "-o", "cat", "--no-pager").out
    assert alerts.count(f"(kvmha incidents {report['id']})") == 1
    cluster.wait("the node that was cut has it too", lambda: cluster.is_well() and find_report(victim), limit=400)
    if browser.why_not() is None:
        page = cluster.run(others[0], "kvmha", "incidents", report["id"], "--html").out
        browser.look(tmp_path, page, build, "incident")
