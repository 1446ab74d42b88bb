"""The metrics of a cluster as it was, read by Prometheus' own promtool; and its judgement of the alert rules."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from kvmha.cli.main import main
from kvmha.features.metrics.samples import Samples, TextRenderer
from kvmha.features.metrics.table import HISTOGRAM, METRICS
from kvmha.policy.values.histogram import make_histogram
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.libvirt.statistics import DomainStatistics, StatisticsReader
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from tests.fakes import FakeHost

HERE = Path(__file__).parent
RECORDED = HERE / "recorded/pacemaker-2.1.5"

RULE_TESTS = sorted(HERE.glob("prometheus/alerts*_test.yml"))

NAMES_OF_OTHERS = {
    "ha_cluster_pacemaker_fail_count": 'non-histogram and non-summary metrics should not have "_count" suffix',
}
"""What promtool has against names that are those of ha_cluster_exporter."""


class RecordedNode(FakeHost):
    def run(self, *argv, **more):
        if "--save-graph" in argv:
            self.commands[argv] = (1, "", "no transition is recorded")
        return super().run(*argv, **more)


def node(name: str) -> FakeHost:
    """Return a node of a recorded cluster, on which only Pacemaker answers."""
    host = RecordedNode()
    host.files[corosync_conf.PATH] = (RECORDED / "cluster/corosync.conf").read_bytes()
    host.commands[cib.query_argv()] = (RECORDED / f"cluster/{name}.cib.xml").read_text()
    host.commands[crm_simulate.STATE_ARGV] = (RECORDED / f"cluster/{name}.state.xml").read_text()
    host.commands[crm_mon.ARGV] = (RECORDED / "crm_mon.xml").read_text()
    host.commands[cib.VERSION_ARGV] = """<cib epoch="87" num_updates="0" admin_epoch="0"/>"""
    return host


@pytest.fixture
def metrics(capsys, monkeypatch):
    """Return a function that runs kvmha metrics on a node and returns what it prints."""
    pytest.importorskip("libvirt", reason="python3-libvirt is not installed")
    monkeypatch.setattr(StatisticsReader, "query", lambda _reader: (DomainStatistics(name="web1", uuid="u", state=1),))

    def run(host: FakeHost, *words: str) -> str:
        assert main(["metrics", *words], host) == 0
        return capsys.readouterr().out

    return run


def promtool(*arguments: str, given: str = "") -> subprocess.CompletedProcess[str]:
    program = shutil.which("promtool")
    if program is None:
        pytest.skip("not installed: promtool, in the Debian package prometheus")
    return subprocess.run([program, *arguments], input=given, capture_output=True, text=True, timeout=600, check=False)


def test_a_cluster_s_status_is_in_its_metrics(metrics):
    lines = metrics(node("well")).splitlines()
    assert 'kvmha_guest_running_on{guest="web1",node="n1"} 1.0' in lines
    assert 'kvmha_guest_wanted{guest="web1"} 1.0' in lines
    # The guests' definitions are not on this node.
    assert 'kvmha_survives_loss{node="n1"} 0.0' in lines
    assert 'kvmha_point_level{point="room"} 2.0' in lines
    assert 'kvmha_point_level{point="nodes"} 0.0' in lines
    assert 'ha_cluster_pacemaker_nodes{node="n1",status="online",type="member"} 1.0' in lines
    assert 'ha_cluster_scrape_success{collector="protection"} 1.0' in lines
    assert 'ha_cluster_scrape_success{collector="corosync"} 0.0' in lines


def test_all_collectors_share_one_answer_of_crm_mon(metrics):
    host = node("well")
    assert "kvmha_protected" in metrics(host)
    assert host.ran.count(crm_mon.ARGV) == 1


def test_a_lost_node_shows(metrics):
    lines = metrics(node("node-lost")).splitlines()
    assert "kvmha_protected 0.0" in lines
    assert 'kvmha_point_level{point="nodes"} 2.0' in lines


def test_a_node_without_pacemaker_still_answers(metrics):
    host = FakeHost()
    host.commands[cib.query_argv()] = (102, "", "Transport endpoint is not connected")
    host.commands[cib.VERSION_ARGV] = host.commands[cib.query_argv()]
    lines = metrics(host).splitlines()
    assert 'kvmha_pacemaker_running{node="n1"} 0.0' in lines
    assert "libvirt_up 1.0" in lines


def test_the_textfile_is_replaced_for_everybody_to_read(metrics):
    host = node("well")
    host.files["/prom/other"] = b""
    assert metrics(host, "--textfile", "/prom/kvmha.prom") == ""
    assert b"kvmha_protected" in host.files["/prom/kvmha.prom"]
    assert host.permissions["/prom/kvmha.prom"] == 0o644


@pytest.mark.parametrize(
    ("path", "error"),
    [
        ("/prom/kvmha.txt", "--textfile: name does not end in .prom: /prom/kvmha.txt (node_exporter reads no others)"),
        ("/porm/kvmha.prom", "--textfile: no such folder: /porm (give the textfile folder of node_exporter)"),
    ],
)
def test_a_textfile_that_nobody_would_read_is_refused(path, error, capsys):
    host = FakeHost()
    host.files["/prom/other"] = b""
    assert main(["metrics", "--textfile", path], host) == 2
    assert capsys.readouterr().err == f"kvmha: {error}\n"


def test_promtool_has_nothing_against_any_metric():
    samples = Samples()
    for metric in METRICS:
        value = make_histogram((1.0,), [2.0]) if metric.kind == HISTOGRAM else 1
        samples.add(metric.name, value, *metric.labels)
    done = promtool("check", "metrics", given=TextRenderer().render(samples))
    assert dict(line.split(" ", 1) for line in done.stderr.splitlines()) == NAMES_OF_OTHERS


def test_promtool_reads_the_metrics_of_a_cluster(metrics):
    done = promtool("check", "metrics", given=metrics(node("well")))
    assert [line for line in done.stderr.splitlines() if line.split()[0] not in NAMES_OF_OTHERS] == []


def test_the_alert_rules_fire_when_they_should(checkout):
    done = promtool("check", "rules", str(checkout / "packaging/prometheus/alerts.yml"))
    assert done.returncode == 0, done.stdout + done.stderr
    done = promtool("test", "rules", *map(str, RULE_TESTS))
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_alert_rule_is_tried_and_names_a_command(checkout):
    rules = (checkout / "packaging/prometheus/alerts.yml").read_text()
    alerts = set(re.findall(r"- alert: (\w+)", rules))
    tried = {name for path in RULE_TESTS for name in re.findall(r"alertname: (\w+)", path.read_text())}
    assert alerts == tried
    assert len(re.findall(r"summary: .*\(run (?:kvmha|systemctl) ", rules)) == len(alerts)
