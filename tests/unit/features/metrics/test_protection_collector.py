"""The status of the cluster as metrics: the values of kvmha status, and nothing that is not known."""

from __future__ import annotations

import threading

import pytest

from kvmha.errors import UserError
from kvmha.features.metrics import protection_collector
from kvmha.features.metrics.protection_collector import (
    KEPT_S,
    MIB,
    RENEW_S,
    ProtectionCollector,
    add_fence_proofs,
    add_status,
)
from kvmha.features.metrics.samples import Samples
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord, ProofRecord
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.policy.fencing.fencing_proof import ON, FencePath, FenceTrial
from kvmha.policy.protection import judge_protection
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.policy.values.units import DAY_S
from tests.fakes import FakeHost

NOW = 100 * DAY_S


def guest(name, **values):
    return Resource(**{"name": name, "agent": "ocf:kvmha:VirtualDomain", "kind": GUEST, "memory_mib": 1024, **values})


def pair(*guests, **values):
    nodes = tuple(Node(name=name, memory_mib=4096) for name in ("n1", "n2"))
    return ClusterSnapshot(**{"nodes": nodes, "resources": guests, "is_quorate": True, **values})


def collect(snapshot):
    samples = Samples()
    add_status(snapshot, judge_protection(snapshot, now=NOW), samples)
    add_fence_proofs(snapshot, samples, now=NOW)
    return samples.values


def test_guests_that_run_are_off_on_purpose_or_run_twice():
    values = collect(pair(guest("a", nodes=("n1",)), guest("b", target_role="Stopped"), guest("c", nodes=("n1", "n2"))))
    assert values["kvmha_guest_wanted"] == {("a",): True, ("b",): False, ("c",): True}
    assert values["kvmha_guest_running"] == {("a",): True, ("b",): False, ("c",): True}
    assert values["kvmha_guest_running_on"] == {("a", "n1"): 1, ("c", "n1"): 1, ("c", "n2"): 1}
    assert values["kvmha_double_run"] == {("a",): False, ("b",): False, ("c",): True}


def test_a_guest_that_moves_runs_on_two_nodes_and_is_no_double():
    values = collect(pair(guest("a", nodes=("n1", "n2"), pending="Migrating")))
    assert values["kvmha_double_run"] == {("a",): False}


@pytest.mark.parametrize(("memory_mib", "loss"), [(1024, True), (9999, False), (None, None)])
def test_the_loss_of_a_node_is_survived_or_not_or_that_is_not_known(memory_mib, loss):
    values = collect(pair(guest("a", nodes=("n1",), memory_mib=memory_mib)))
    assert values["kvmha_survives_loss"].get(("n1",)) is loss
    assert values["kvmha_survives_loss"]["n2",] is True


def test_memory_that_guests_need_nodes_have_left_and_a_loss_lacks():
    values = collect(pair(guest("a", nodes=("n1",)), guest("b", nodes=("n2",), memory_mib=3800)))
    need = {name: size for (name,), size in values["kvmha_guest_memory_bytes"].items()}
    free = {name: size for (name,), size in values["kvmha_node_free_bytes"].items()}
    assert need["a"] >= 1024 * MIB
    assert free["n1"] - free["n2"] == need["b"] - need["a"]
    assert values["kvmha_loss_missing_bytes"] == {("n1",): need["a"] - free["n2"], ("n2",): need["b"] - free["n1"]}
    assert collect(pair(guest("a", nodes=("n1",))))["kvmha_loss_missing_bytes"] == {("n1",): 0, ("n2",): 0}


def test_proofs_of_fencing_have_their_ages():
    path = FencePath(device="bmc2", target="n2", node="n1")
    trial = FenceTrial(device="bmc2", target="n2", node="n1", at=NOW - 60, state=ON, cycled_at=NOW - DAY_S)
    untried = path.replace(device="pdu")
    values = collect(pair(fence_paths=(path, untried), fence_trials=(trial,)))
    assert values["kvmha_fence_path_proven"] == {("n2", "bmc2", "n1"): True, ("n2", "pdu", "n1"): False}
    assert values["kvmha_fence_proof_age_seconds"] == {("n2", "bmc2", "n1"): 60}
    assert values["kvmha_power_cycle_age_seconds"] == {("n2",): DAY_S}


class Scraper:
    """Scrapes a collector, and has its timers in hand."""

    def __init__(self, monkeypatch):
        self.host = FakeHost()
        self.pacemaker = "one"
        self.limit_s = 60.0
        self.error = None
        self.gathered = 0
        self.timers = []
        monkeypatch.setattr(protection_collector, "gather_status", self.gather)
        monkeypatch.setattr(threading.Timer, "start", lambda timer: self.timers.append(timer))
        outage = MeasuredRecovery(guest="a", seconds=12.0, at=NOW, drill="power-cut")
        self.collector = ProtectionCollector(lambda: self.pacemaker, lambda _host: (outage,))

    def gather(self, _host, *, answers, crm_mon_xml):
        assert crm_mon_xml == self.pacemaker
        answers.cib = "<cib><configuration/></cib>"
        self.gathered += 1
        if self.error:
            raise self.error
        snapshot = pair(guest("a", nodes=("n1",), limit_s=self.limit_s))
        return snapshot, judge_protection(snapshot, now=NOW)

    def scrape(self):
        samples = Samples()
        self.collector.collect(self.host, samples)
        assert samples.values["kvmha_guest_recovery_seconds"]["a", "measured"] == 12
        return samples.values["kvmha_guest_recovery_limit_seconds"]["a",]

    def run_timers(self):
        while self.timers:
            timer = self.timers.pop()
            timer.function(*timer.args)


@pytest.fixture
def scraper(monkeypatch):
    """One that has scraped once; the guest's limit has changed since, and Pacemaker has not told of it."""
    scraper = Scraper(monkeypatch)
    assert scraper.scrape() == 60
    scraper.limit_s = 30.0
    return scraper


def test_a_scrape_gathers_the_cluster_again_after_a_change(scraper):
    assert (scraper.scrape(), scraper.timers) == (60, [])
    scraper.pacemaker = "two"
    assert scraper.scrape() == 30


def test_an_old_status_is_renewed_once_and_no_scrape_waits_for_it(scraper):
    scraper.host.sleep(RENEW_S + 1)
    assert (scraper.scrape(), scraper.scrape(), scraper.gathered) == (60, 60, 1)
    scraper.run_timers()
    assert (scraper.scrape(), scraper.gathered, scraper.timers) == (30, 2, [])


def test_a_status_is_not_shown_after_a_long_time_without_scrapes(scraper):
    scraper.host.sleep(KEPT_S + 1)
    assert scraper.scrape() == 30


def test_the_error_of_a_renewal_is_that_of_the_next_scrape(scraper):
    scraper.host.sleep(RENEW_S + 1)
    scraper.scrape()
    scraper.error = UserError("cannot reach the cluster")
    scraper.run_timers()
    with pytest.raises(UserError):
        scraper.scrape()


def test_a_backup_has_its_age_and_the_age_at_which_it_is_overdue():
    settings = BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key")
    record = BackupRecord(at=NOW - 60)
    proof = ProofRecord(at=NOW - DAY_S, id="a", state="booted")
    backups = ClusterBackups(
        settings=settings, backups={"a": record, "b": record}, proofs={"a": proof}, unchanged=("b",)
    )
    samples = Samples()
    guests = (guest("a", nodes=("n1",)), guest("b"), guest("c", nodes=("n1",)))
    protection_collector.add_backups(pair(*guests, backups=backups), samples, now=NOW)
    assert samples.values == {
        "kvmha_backup_age_seconds": {("a",): 60, ("b",): 60},
        "kvmha_backup_limit_seconds": {("a",): 2 * DAY_S, ("c",): 2 * DAY_S},
        "kvmha_backup_proof_age_seconds": {("a",): DAY_S},
        "kvmha_backup_proof_passed": {("a",): True},
        "kvmha_backup_verify_overdue": {("repository",): False},
        "kvmha_backup_damaged": {("repository",): False},
    }
