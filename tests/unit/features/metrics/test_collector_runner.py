"""One gathering at a time, in which each collector stands for itself."""

from __future__ import annotations

import threading

import pytest

from kvmha.features.metrics.collector_runner import CollectorRunner, make_collectors
from kvmha.features.metrics.server import management_address
from kvmha.features.metrics.table import COLLECTORS
from kvmha.host import CommandError, Host
from kvmha.tools.corosync import corosync_conf
from tests.fakes import FakeHost


def add_one(_host, samples):
    samples.add("kvmha_protected", 1)


def success(samples):
    return {name: bool(value) for (name,), value in samples.values["ha_cluster_scrape_success"].items()}


def test_every_collector_of_the_table_is_there():
    assert set(make_collectors(FakeHost())) == set(COLLECTORS) - {"scrape"}


def test_the_exporter_has_the_node_s_name_in_the_cluster_also_where_the_host_has_a_domain():
    """By that name the alert rules find the exporter of each node that is online."""
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1.example.com\n"

    def names():
        samples = CollectorRunner(host, {}).gather()
        return [node for node, _version in samples.values["kvmha_exporter_info"]]

    assert names() == ["n1.example.com"]
    host.files[corosync_conf.PATH] = b"nodelist {\n  node {\n    name: n1\n    ring0_addr: 10.0.0.1\n  }\n}\n"
    assert names() == ["n1"]
    assert management_address(host) == "10.0.0.1"


@pytest.mark.parametrize("error", [CommandError(("x",), "fails"), OSError(2, "gone"), KeyError("a mistake of ours")])
def test_a_collector_that_fails_keeps_what_it_had_and_spoils_no_other(error, capsys):
    def fail(host, samples):
        samples.add("libvirt_up", 0)
        raise error

    runner = CollectorRunner(FakeHost(), {"libvirt": fail, "protection": add_one})
    samples = runner.gather()
    assert success(samples) == {"libvirt": False, "protection": True}
    assert samples.values["libvirt_up"] == {(): 0}
    assert samples.values["kvmha_protected"] == {(): 1}
    runner.gather()
    assert capsys.readouterr().err.count("kvmha: metrics: libvirt: ") == 1


def test_a_late_collector_holds_up_nobody_and_is_not_started_twice():
    release = threading.Event()
    starts = []

    def hang(_host, samples):
        starts.append(1)
        release.wait(20)
        samples.add("libvirt_up", 1)

    runner = CollectorRunner(Host(), {"libvirt": hang, "protection": add_one}, limit_s=0.1)
    for _ in range(2):
        samples = runner.gather()
        assert success(samples) == {"libvirt": False, "protection": True}
        assert "libvirt_up" not in samples.values
    assert len(starts) == 1
    release.set()
