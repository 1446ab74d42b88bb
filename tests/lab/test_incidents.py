"""A power cut that was no drill: the cluster reports it by itself, with the times that an observer measured."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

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


@pytest.fixture
def probed(cluster):
    """The guests have a probe of their service."""
    for guest in cluster.guests:
        probe = f"tcp://{cluster.plan.guest(guest).address}:7000"
        cluster.run("n1", "crm_resource", "-r", guest, "--set-parameter", "service_probe", "--parameter-value", probe)
    cluster.settled()
    yield
    for guest in cluster.guests:
        cluster.run("n1", "crm_resource", "-r", guest, "--delete-parameter", "service_probe")
    cluster.settled()


def wait_for_new_boot(cluster, guest, boot_id):
    """Return when a client outside has its first answer from another boot of a guest."""
    for _ in cluster.host.poll(300, 0.1):
        if cluster.boot_id(guest) not in ("", boot_id):
            return cluster.host.wall_clock()
    pytest.fail(f"{guest} does not answer")


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("probed")
def test_the_death_of_the_coordinator_is_reported_by_the_next_one_on_every_node(cluster, build, tmp_path):
    def is_idle(node):
        return cluster.run(node, "systemctl", "is-active", "kvmha-incidents.service", ok=None).out == "inactive\n"

    cluster.wait("the trouble of earlier tests is reported", lambda: all(map(is_idle, cluster.nodes)), limit=400)
    for node in cluster.nodes:
        cluster.run(node, "python3", "-c", REPORT_NOW, timeout=300)
    victim = next(node.name for node in cluster.status().nodes if node.is_dc)
    if (victim,) not in (cluster.settled()[guest] for guest in cluster.guests):
        cluster.run(victim, "kvmha", "migrate", cluster.guests[0], victim, timeout=300)
    places = cluster.settled()
    guests = [guest for guest in cluster.guests if places[guest] == (victim,)]
    others = [node for node in cluster.nodes if node != victim]
    known = {incident["id"] for incident in read_incidents(cluster, others[0])}

    def find_report(node):
        return [
            each for each in read_incidents(cluster, node) if each["id"] not in known and victim in each["subjects"]
        ]

    boots = {guest: cluster.wait(f"{guest} answers", lambda guest=guest: cluster.boot_id(guest)) for guest in guests}
    with ThreadPoolExecutor() as clients:
        answers = {guest: clients.submit(wait_for_new_boot, cluster, guest, boots[guest]) for guest in guests}
        cut_at, entries, twice = kill(cluster, victim, guests)
    assert not twice
    waited = {guest: answer.result() - cut_at for guest, answer in answers.items()}
    assert waited
    (report,) = cluster.wait("the report is there", lambda: find_report(others[0]), limit=REPORT_LIMIT)
    note_time("from the cut to the report", cluster.host.wall_clock() - cut_at, REPORT_LIMIT)
    cluster.wait("the other node has it", lambda: find_report(others[1]), limit=30)
    (build / "incident.json").write_text(json.dumps(report))
    measured = {guest: first(entries, cluster_log.STARTED, guest) - cut_at for guest in guests}
    told = {recovery["name"]: recovery["started"] for recovery in report["recoveries"] if recovery["name"] in guests}
    assert told == pytest.approx(measured, abs=1.0)

    def find_outages():
        recoveries = [each for each in find_report(others[0])[0]["recoveries"] if each["name"] in guests]
        is_over = all(each["ended_by"] == "service" for each in recoveries)
        return is_over and {each["name"]: each["answers"] for each in recoveries}

    reported = cluster.wait("the report has the answers", find_outages, limit=60)
    entries = json.loads(cluster.run(others[1], "kvmha", "rto", "--json", ok=(0, 1), timeout=120).out)
    by_rto = {each["guest"]: each["last_s"] for each in entries if each["guest"] in guests}
    print(f"a client waited {waited}; the report has {reported}, rto {by_rto}, and until they ran {told}")
    assert reported == pytest.approx(waited, rel=0.1)
    assert by_rto == pytest.approx(waited, rel=0.1)
    assert report["title"].startswith(f"{victim} was fenced; ")
    assert (report["drill"], report["node"] in others) == ("", True)
    alerts = cluster.run(report["node"], "journalctl", "-t", "kvmha", "-p", "alert", "-o", "cat", "--no-pager").out
    assert alerts.count(f"(kvmha incidents {report['id']})") == 1 + ("still away" in report["title"])
    cluster.wait("the node that was cut has it too", lambda: cluster.is_well() and find_report(victim), limit=400)
    if browser.why_not() is None:
        page = cluster.run(others[0], "kvmha", "incidents", report["id"], "--html").out
        browser.look(tmp_path, page, build, "incident")
