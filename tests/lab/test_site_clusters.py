"""A cluster stands by for another: switches by plan, and after power cuts of the home at any moment."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lab.cluster_site import YAML, two_clusters
from tests.lab.fresh_cluster import newest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/site/"),
]

GUEST = "rec1"
OTHER = "rec2"
LOST = ("site", "switch", GUEST, "--lost", "--confirm", "paris")
ROLE = ("crm_resource", "--resource", GUEST, "--meta", "--get-parameter", "target-role")


@pytest.fixture(scope="module")
def sites(request, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    with two_clusters(tmp_path_factory.mktemp("sites"), newest(request.config.rootpath)) as sites:
        sites.add_recorder(GUEST, "priority=5", "prefers=n2")
        sites.add_recorder(OTHER)
        sites.replicate()
        yield sites


def test_the_unimportant_guest_goes_first_and_none_loses_a_record_there_or_back(sites):
    for verb, old, new in (("switch", "a", "b"), ("back", "b", "a")):
        with sites.watch(lambda: sites.running(GUEST)) as seen:
            assert [each["guest"] for each in sites.result("b", "site", verb, "--all")["guests"]] == [OTHER, GUEST]
        assert {places for _at, places in seen} <= {"a", "", "b"}
        for name in (GUEST, OTHER):
            sites.check_goes_on(new, name, sites.records(old, name))
        sites.kvmha(new, "backup", "run", GUEST)
        for site in "ab":
            sites.kvmha(site, "site", "status")
            sites.kvmha(site, "status", code=None)
            sites.kvmha(site, "cluster", "apply", YAML)
        assert sites.running(GUEST) == new
    assert sites.result("b", "pool", "prune")["kept"] == []


def test_one_node_pulls_by_the_timer_and_a_rehearsal_leaves_the_home_alone(sites):
    sites.kvmha("a", "backup", "run", GUEST)
    before = sites.records("b", GUEST)
    for node, has_pulled in (("n2", False), ("n1", True)):
        sites.clusters["b"].run(node, "systemctl", "start", "kvmha-site-pull.service", timeout=600)
        assert (sites.records("b", GUEST) != before) == has_pulled
    before = sites.records("b", GUEST)
    sites.line.cut()
    try:
        sites.kvmha("b", "site", "rehearse", GUEST)
    finally:
        sites.line.heal()
    assert sites.records("b", GUEST) == before
    assert "rehearsed" in sites.kvmha("b", "site", "status").out


def test_a_cut_line_starts_nothing(sites):
    with sites.watch(lambda: sites.running(GUEST)) as seen:
        sites.line.cut()
        try:
            sites.kvmha("b", "site", "switch", GUEST, code=2)
            assert "no answer" in sites.kvmha("a", "site", "watch").out
        finally:
            sites.line.heal()
        sites.kvmha("a", "site", "watch")
    assert {places for _at, places in seen} == {"a"}


MOMENTS = [
    ("pull", 7),
    ("switch", 8),
    ("stop", 4),
    *(pytest.param("pull", seconds, marks=pytest.mark.soak) for seconds in (2, 12, 16)),
    *(pytest.param("stop", seconds, marks=pytest.mark.soak) for seconds in (0, 9, 15, 22)),
]
"""Seconds after the beginning of a backup with its pull, or of a switch, or after a switch has stopped the guest."""


@pytest.mark.parametrize(("work", "seconds"), MOMENTS)
def test_a_power_cut_of_the_home_costs_no_more_than_the_quote(sites, work, seconds):
    def run():
        if work == "pull":
            sites.clusters["a"].run("n2", "kvmha", "backup", "run", GUEST, ok=None, timeout=300)
        sites.kvmha("b", "site", "pull" if work == "pull" else "switch", GUEST, code=None)

    with ThreadPoolExecutor() as threads, sites.watch(lambda: len(sites.records("a", GUEST))) as seen:
        sites.kvmha("a", "backup", "run", GUEST)
        sites.kvmha("b", "site", "pull", GUEST)
        working = threads.submit(run)
        if work == "stop":
            sites.wait("the guest stops", lambda: len(seen) > 20 and seen[-20][1] == seen[-1][1])
        time.sleep(seconds)
        sites.cut_power()
        cut_at = time.time()
        working.result()
    quote_s = sites.result("b", *LOST)["losses"].get(GUEST, 0.0)

    at_home = sites.records("a", GUEST)
    here = sites.records("b", GUEST)
    kept = sum(ours == theirs for ours, theirs in zip(at_home, here))
    # From the last look before the first lost record was written.
    lost_s = 0.0 if kept == len(at_home) else cut_at - max(at for at, count in seen if count <= kept)
    print(f"{len(at_home) - kept} records and {lost_s:.1f} s lost, quoted {quote_s:.1f} s")
    assert kept
    assert lost_s <= quote_s
    sites.check_goes_on("b", GUEST, here)

    with sites.watch(lambda: sites.running(GUEST)) as seen:
        sites.give_power()
        sites.wait("the other guest is back", lambda: sites.running(OTHER) == "a")
        sites.wait("the watch has stopped it", lambda: "Stopped" in sites.clusters["a"].run("n1", *ROLE, ok=None).out)
        assert "away at lyon" in sites.kvmha("a", "site", "status").out
    assert {places for _at, places in seen} == {"b"}
    assert sites.records("a", GUEST) == at_home
    sites.kvmha("b", "site", "back", GUEST)
    sites.check_goes_on("a", GUEST, sites.records("b", GUEST))


def test_a_guest_that_has_moved_for_good_becomes_an_ordinary_one(sites):
    sites.kvmha("b", "site", "switch", OTHER)
    assert "paris still has it" in sites.kvmha("b", "site", "forget", OTHER, code=2).err
    sites.kvmha("a", "guest", "remove", OTHER, "--confirm", OTHER)
    sites.kvmha("b", "site", "forget", OTHER)
    assert OTHER not in sites.kvmha("b", "site", "status", code=None).out
    sites.check_goes_on("b", OTHER, sites.records("a", OTHER))
