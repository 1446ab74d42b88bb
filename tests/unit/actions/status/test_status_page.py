"""The status page says what kvmha status and kvmha rto say, for a browser."""

from __future__ import annotations

import re

import pytest

from kvmha.actions.status import status_page
from kvmha.actions.status.status_page import PageContent
from kvmha.cli.main import main
from kvmha.host import CommandMissing
from kvmha.policy import protection
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost
from tests.unit.cluster.downtime.test_drill_store import outcome
from tests.unit.policy.test_protection import NOW, WEB1, WHOLE

OUTAGE = MeasuredRecovery(guest="web1", seconds=12.5, at=NOW - 3600, drill="a real failure")


def content(snapshot=WHOLE, **changes):
    status = protection.judge_protection(snapshot, now=NOW)
    values = {"node": "n1", "at": NOW, "snapshot": snapshot, "status": status, "outages": (OUTAGE,)}
    return PageContent(**{**values, **changes})


def text_of(html: str) -> str:
    """Return what a person reads: cells and lines are parted by one space."""
    return " ".join(re.sub(r"<[^>]+>", " ", html.partition("<body>")[2]).split())


@pytest.fixture
def host():
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    return host


def test_a_protected_cluster_with_its_guests_and_their_times():
    text = text_of(status_page.format_page(content(WHOLE.replace(cluster="demo"))))
    assert "Cluster demo well" in text
    assert "n1 online web1" in text
    predicted = content().status.guests[0].usual_s
    assert f"web1 running {predicted:.1f} s 12.5 s until it runs 30.0 s" in text
    assert "2027-01-15 07:00 web1 a real failure 12.5 s" in text


def test_the_time_of_the_page_and_of_the_next_one():
    html = status_page.format_page(content(), refresh_s=45)
    assert '<meta http-equiv="refresh" content="45">' in html
    assert "Seen by n1 at 2027-01-15 08:00:00 UTC. Next update at 08:00:45." in html


def test_what_is_not_well_has_its_remedy_beside_it():
    standby = WHOLE.replace(nodes=(WHOLE.nodes[0].replace(is_standby=True), *WHOLE.nodes[1:]))
    assert "nodes reduced n1 is in standby kvmha undrain n1" in text_of(status_page.format_page(content(standby)))


def test_each_node_has_the_age_of_its_last_fencing_and_each_path_that_of_its_test():
    text = text_of(status_page.format_page(content()))
    assert "n1 60 minutes ago" in text
    assert "n1 fence-n1 n2 works 1 minute ago" in text


def test_a_limit_that_is_not_kept_is_said():
    slow = content(outages=(OUTAGE.replace(seconds=99.0),))
    assert "web1: the last time it took 99.0 s" in text_of(status_page.format_page(slow))


def test_every_text_is_escaped():
    name = "<script>alert(1)</script>&\"'"
    snapshot = WHOLE.replace(
        cluster=name, nodes=(WHOLE.nodes[0].replace(name=name), *WHOLE.nodes[1:]),
        resources=(*WHOLE.resources, WEB1.replace(name=name, nodes=())),
    )  # fmt: skip
    drill = outcome(result=name, message=name)
    html = status_page.format_page(
        content(snapshot, node=name, notes=(name,), drills=(drill,), outages=(OUTAGE.replace(guest=name, drill=name),))
    )
    assert "<script" not in html
    assert html.count("&lt;script&gt;") >= 9
    silent = status_page.format_page(PageContent(node=name, at=NOW, error=name))
    assert "<script" not in silent


def test_nothing_comes_from_elsewhere():
    html = status_page.format_page(content(drills=(outcome(),)))
    assert not re.search(r"<script|<link|<img|src=|https?://(?!www\.w3\.org)", html)


def test_a_served_page_leads_to_the_metrics():
    assert '<a href="/metrics">' in status_page.format_page(content(), metrics_url="/metrics")
    assert "<a " not in status_page.format_page(content())


def test_a_pacemaker_that_is_down_is_said_and_what_this_node_knows_is_still_there(host):
    host.commands[cib.query_argv()] = (102, "", "Could not connect to the CIB")
    text = text_of(status_page.render_page(host))
    assert "Cluster no answer" in text
    assert "Pacemaker does not answer on n1. cannot reach the cluster" in text
    assert "Last outages None is known." in text


def test_reports_that_may_not_be_read_are_said(host):
    host.commands[cib.query_argv()] = CommandMissing
    host.files["/var/lib/kvmha/drills/20261123T100000-power-cut.json"] = PermissionError(13, "Permission denied", "/x")
    assert "outages and drills: cannot read /x: Permission denied" in text_of(status_page.render_page(host))


class TestCommandLine:
    """kvmha status --html."""

    def test_the_page_is_written_while_the_cluster_is_silent(self, host, capsys):
        host.commands[cib.query_argv()] = (102, "", "Could not connect to the CIB")
        host.files["/srv/www/index.html"] = b"old"
        assert main(["status", "--html", "/srv/www/index.html"], host) == 1
        assert "Pacemaker does not answer on n1" in host.read("/srv/www/index.html")

    def test_a_dash_is_standard_output(self, host, capsys):
        host.commands[cib.query_argv()] = (102, "", "Could not connect to the CIB")
        assert main(["status", "--html", "-"], host) == 1
        assert capsys.readouterr().out.startswith("<!DOCTYPE html>")

    @pytest.mark.parametrize("path", ["/none/page.html", "/srv/www/", ""])
    def test_a_place_that_is_none_is_refused_before_anything_is_read(self, host, capsys, path):
        host.files["/srv/www/index.html"] = b"old"
        assert main(["status", "--html", path], host) == 2
        assert capsys.readouterr().err.startswith("kvmha: --html: invalid path")
        assert host.ran == []

    @pytest.mark.parametrize("option", ["--watch", "--json"])
    def test_it_goes_with_no_other_form(self, host, capsys, option):
        assert main(["status", "--html", "-", option], host) == 2
        assert f"--html: cannot be used with {option}" in capsys.readouterr().err

    def test_a_saved_cluster_that_cannot_be_read_is_an_error_and_no_page(self, host, capsys):
        assert main(["status", "--html", "-", "--cib", "/gone.xml"], host) == 2
        assert capsys.readouterr() == ("", "kvmha: /gone.xml: cannot read: No such file or directory\n")
