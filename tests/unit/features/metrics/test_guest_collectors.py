"""The metrics of guests: what libvirt counts, and what this node's files tell."""

from __future__ import annotations

import json
import threading
import time

import pytest

from kvmha.cluster.downtime import outage_history
from kvmha.features.metrics import guest_collectors
from kvmha.features.metrics.guest_collectors import HistoryCollector, LibvirtCollector
from kvmha.features.metrics.samples import Samples
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.migration import migration_totals
from kvmha.resources.virtual_domain.started_domains import StartedDomain
from kvmha.store.files import OUTAGES
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.statistics import DomainStatistics, StatisticsReader
from tests.fakes import FakeHost
from tests.unit.resources.virtual_domain.test_migration_totals import migration

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"


@pytest.fixture
def host():
    return FakeHost()


@pytest.fixture
def samples():
    return Samples()


def test_what_libvirt_counts_has_the_names_that_its_exporters_share(samples):
    domain = DomainStatistics(
        name="web1", uuid=UUID, state=1, cpu_s=12.5, cpu_count=2,
        memory={"maximum": 2.0, "current_balloon": 1.0, "rss": 3.0},
        cpus={"0": {"delay": 0.25}}, disks={"vda": {"write_bytes": 10, "write_time": 0.5, "capacity": 99}},
        interfaces={"vnet0": {"receive_packets": 7}},
    )  # fmt: skip
    guest_collectors.add_domains((domain,), samples)
    guest = "web1", UUID
    assert samples.values["libvirt_domains"] == {(): 1}
    assert samples.values["libvirt_domain_info_state"] == {(*guest, "running"): 1}
    assert samples.values["libvirt_domain_info_cpu_time_seconds_total"] == {guest: 12.5}
    assert samples.values["libvirt_domain_info_memory_usage_bytes"] == {guest: 1.0}
    assert samples.values["libvirt_domain_memory_stats_rss_bytes"] == {guest: 3.0}
    assert samples.values["libvirt_domain_vcpu_delay_seconds_total"] == {(*guest, "0"): 0.25}
    assert samples.values["libvirt_domain_block_stats_write_bytes_total"] == {(*guest, "vda"): 10}
    assert samples.values["libvirt_domain_block_stats_write_time_seconds_total"] == {(*guest, "vda"): 0.5}
    assert samples.values["libvirt_domain_block_stats_capacity_bytes"] == {(*guest, "vda"): 99}
    assert samples.values["libvirt_domain_interface_stats_receive_packets_total"] == {(*guest, "vnet0"): 7}


def test_a_libvirt_that_is_down_is_a_value(host, samples, monkeypatch):
    def fail(_reader):
        raise LibvirtError("is not reachable")

    monkeypatch.setattr(StatisticsReader, "query", fail)
    with pytest.raises(LibvirtError):
        LibvirtCollector().collect(host, samples)
    assert samples.values == {"libvirt_up": {(): 0}}


def test_a_libvirt_that_hangs_is_not_asked_again_until_it_has_answered(monkeypatch):
    release = threading.Event()
    questions = []

    def hang(_reader):
        questions.append(1)
        release.wait(20)
        return ()

    monkeypatch.setattr(StatisticsReader, "query", hang)
    monkeypatch.setattr(guest_collectors, "TIMEOUT_S", 0.1)
    collector = LibvirtCollector()
    real_host = Host()
    for _ in range(3):
        samples = Samples()
        with pytest.raises(CommandError):
            collector.collect(real_host, samples)
        assert samples.values == {"libvirt_up": {(): 0}}
    assert len(questions) == 1
    release.set()
    monkeypatch.setattr(guest_collectors, "TIMEOUT_S", 20.0)
    until = time.monotonic() + 20
    while time.monotonic() < until:
        samples = Samples()
        try:
            collector.collect(real_host, samples)
            break
        except CommandError:
            time.sleep(0.01)
    assert samples.values["libvirt_up"] == {(): 1}


def test_another_libvirt_exporter_keeps_ours_silent(host, samples, monkeypatch):
    monkeypatch.setattr(StatisticsReader, "query", lambda _reader: ())
    LibvirtCollector().collect_unless_served(host, samples)
    assert samples.values["libvirt_up"] == {(): 1}
    host.files["/proc/net/tcp"] = b"  sl  local_address rem_address   st\n   0: 0100007F:23D9 00000000:0000 0A\n"
    silent = Samples()
    LibvirtCollector().collect_unless_served(host, silent)
    assert silent.values == {}


def test_migrations_and_guests_come_from_this_node_s_files(host, samples):
    started_domains.write(host, "web1", StartedDomain(source="/web1.xml", guest=GuestIdentity(name="www", uuid=UUID)))
    for result in ("moved", "moved", "stayed"):
        migration_totals.record(host, "web1", migration(result=result))
    HistoryCollector().collect(host, samples)
    assert samples.values["kvmha_guest_info"] == {("web1", "www", UUID): 1}
    assert samples.values["kvmha_migrations_total"] == {
        ("web1", "moved"): 2, ("web1", "stayed"): 1, ("web1", "lost"): 0,
    }  # fmt: skip
    assert samples.values["kvmha_migration_seconds"]["web1",].count == 3


def test_counters_of_a_guest_begin_at_zero_so_that_its_first_migration_and_outage_count(host, samples):
    started_domains.write(host, "web1", StartedDomain(source="/web1.xml", guest=GuestIdentity(name="www", uuid=UUID)))
    HistoryCollector().collect(host, samples)
    assert samples.values["kvmha_migrations_total"]["web1", "moved"] == 0
    assert samples.values["kvmha_outages_total"] == {("web1", "failure"): 0}
    assert samples.values["kvmha_outage_seconds"]["web1",].count == 0


def test_outages_are_counted_by_cause_and_read_again_after_a_change(host):
    history = HistoryCollector()

    def store(*outages):
        host.files[OUTAGES.path] = json.dumps({"until": 0, "outages": outages}).encode()
        host.written[OUTAGES.path] = host.written.get(OUTAGES.path, 0) + 1

    outage = {"guest": "web1", "seconds": 12.0, "at": 1.0, "drill": outage_history.REAL_FAILURE}
    store(outage)
    first = Samples()
    second = Samples()
    history.collect(host, first)
    assert first.values["kvmha_outages_total"] == {("web1", "failure"): 1}
    store(outage, {**outage, "drill": "power-cut", "seconds": 20.0})
    history.collect(host, second)
    assert second.values["kvmha_outages_total"] == {("web1", "failure"): 1, ("web1", "power-cut"): 1}
    assert second.values["kvmha_outage_seconds"]["web1",].sum == 32
