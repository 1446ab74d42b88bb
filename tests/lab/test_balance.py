"""kvmha balance on a real cluster: guests go home live and once, and only a lasting shortage moves another."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.store import blocks
from kvmha.store.files import DRILL_LOCK
from tests.lab.guest_migration import hear

pytestmark = pytest.mark.covers("kvmha/actions/admission/", "kvmha/features/migration/", "kvmha/features/reconcile/")

BRIEFLY = """\
import sys
from kvmha.cli.main import main
from kvmha.features.migration import balance
balance.SAMPLE_S, balance.SAMPLES = 3.0, 3
sys.exit(main(sys.argv[1:]))
"""
"""The command, with nine seconds for its quarter of an hour."""


@pytest.fixture
def cluster(cluster):
    yield cluster
    block = f'<cluster_property_set id="{blocks.BALANCE.place}"/>'
    cluster.run("n1", "cibadmin", "--delete", "--xml-text", block, ok=None)


def balance(cluster, *options, command=("kvmha",)):
    done = cluster.run("n1", *command, "balance", "--json", *options, timeout=300)
    print(done.err, done.out)
    return json.loads(done.out)


def ways(entries):
    return [(entry["guest"], entry["source"], entry["target"]) for entry in entries]


def configuration(cluster):
    return cluster.run("n1", "cibadmin", "--query", "--scope", "configuration").out


def refusal(cluster):
    return cluster.run("n1", "kvmha", "balance", timeout=120, ok=(2,)).err


def test_a_guest_goes_home_live_and_the_others_stay(cluster):
    boot = cluster.wait("web3 answers", lambda: cluster.boot_id("web3"))
    cluster.move("web3", "n2")
    assert cluster.qemu_pids("n3", "web3") == []
    report = balance(cluster)
    (move,) = report["moves"]
    assert (ways([move]), report["stays"], sorted(report["wait_percent"])) == (
        [("web3", "n2", "n3")],
        [],
        ["n1", "n2", "n3"],
    )
    assert (move["migration"]["result"], move["migration"]["is_cold"]) == ("moved", False)
    assert cluster.settled()["web3"] == ("n3",)
    assert cluster.wait("web3 answers", lambda: cluster.boot_id("web3")) == boot
    assert "kvmha-move" not in configuration(cluster)


@pytest.mark.slow(rare="a guest that leaves its home again on the day on which it was brought there")
def test_guests_go_home_live_and_once_a_day(cluster):
    away = ("web1", "web3")
    boots = [cluster.wait(f"{guest} answers", lambda guest=guest: cluster.boot_id(guest)) for guest in away]
    for guest in away:
        cluster.move(guest, "n2")
    expected = [("web1", "n2", "n1"), ("web3", "n2", "n3")]
    cluster.settle_epoch()
    before = configuration(cluster)
    assert ways(balance(cluster, "--dry-run")["moves"]) == expected
    assert configuration(cluster) == before
    moves = balance(cluster)["moves"]
    assert ways(moves) == expected
    assert [(move["migration"]["result"], move["migration"]["is_cold"]) for move in moves] == [("moved", False)] * 2
    cluster.wait("all are at home", cluster.is_at_home)
    assert [cluster.wait(f"{guest} answers", lambda guest=guest: cluster.boot_id(guest)) for guest in away] == boots
    assert "kvmha-move" not in configuration(cluster)

    cluster.move("web3", "n2")
    report = balance(cluster)
    assert (report["moves"], ways(report["stays"])) == ([], expected[1:])
    assert "in the last 24 hours" in report["stays"][0]["reason"]
    cluster.move("web3", "n3")


@pytest.mark.slow
def test_nothing_moves_in_maintenance_or_during_a_drill_and_no_guest_moves_cold(cluster):
    cluster.move("web3", "n2")
    cluster.run("n1", "crm_attribute", "--name", "maintenance-mode", "--update", "true")
    try:
        assert "not balanced: the cluster is in maintenance" in refusal(cluster)
    finally:
        cluster.run("n1", "crm_attribute", "--name", "maintenance-mode", "--delete")
    cluster.run("n3", "mkdir", "-p", os.path.dirname(DRILL_LOCK.path))
    cluster.run("n3", "systemd-run", "--unit=holder", "flock", DRILL_LOCK.path, "sleep", "120")
    try:
        assert "not balanced: a drill is run from n3" in refusal(cluster)
    finally:
        cluster.run("n3", "systemctl", "stop", "holder")
    pids = cluster.qemu_pids("n2", "web3")
    allow = ("crm_resource", "--resource", "web3", "--meta", "--set-parameter", "allow-migrate", "--parameter-value")
    cluster.run("n1", *allow, "false")
    try:
        report = balance(cluster)
    finally:
        cluster.run("n1", *allow, "true")
    assert (report["moves"], "cannot migrate live" in report["stays"][0]["reason"]) == ([], True)
    assert cluster.qemu_pids("n2", "web3") == pids


@pytest.mark.slow
def test_one_guest_leaves_a_node_that_is_short_of_processors_and_does_not_come_back(cluster):
    """All nodes share the machine's processors: web3 is bound to one beside stress-ng, and n2 has no guest to wait."""
    cluster.run("n1", "kvmha", "guest", "stop", "web2", timeout=180)
    cluster.wait("web3 answers", lambda: cluster.boot_id("web3"))
    (pid,) = cluster.qemu_pids("n3", "web3")
    cpu = str(max(os.sched_getaffinity(0)))
    try:
        # Much work on little memory, which does not slow the migration.
        boot = hear(cluster, "dirty 500 1\n").boot
        cluster.run("n3", "taskset", "--all-tasks", "--cpu-list", "--pid", cpu, pid)
        stress = ("stress-ng", "--cpu", "2", "--taskset", cpu, "--timeout", "60")
        cluster.run("n3", "systemd-run", "--unit=starve", *stress)
        (move,) = balance(cluster, command=("python3", "-c", BRIEFLY))["moves"]
        cluster.run("n3", "systemctl", "stop", "starve", ok=None)
        assert (move["guest"], move["why"], move["migration"]["result"]) == ("web3", "processors", "moved")
        assert hear(cluster, "dirty 0\n").boot == boot
        report = balance(cluster)
        assert (report["moves"], ways(report["stays"])) == ([], [("web3", move["target"], "n3")])
    finally:
        cluster.run("n3", "systemctl", "stop", "starve", ok=None)
        cluster.run("n1", "kvmha", "guest", "start", "web2", timeout=180)
        hear(cluster, "dirty 0\n")
