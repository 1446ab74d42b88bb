"""A guest that writes numbered records goes to a single machine and back, by plan and after a loss."""

from __future__ import annotations

import re

import pytest

from tests.lab.machine_site import GUEST, SHARED, STANDBY, line_to_machine, parse_records, two_sites

pytestmark = pytest.mark.covers("kvmha/features/site/")


@pytest.fixture(scope="module")
def line(lab, request):
    with line_to_machine(lab, request.config.rootpath) as line:
        yield line


@pytest.fixture
def sites(cluster, line, tmp_path):
    with two_sites(cluster, line, tmp_path) as sites:
        yield sites


@pytest.mark.slow(guards=("switch-last-backup", "way-back-last-backup", "site-lost-refuses-ssh"))
def test_a_switch_and_the_way_back_lose_nothing(sites, cluster):
    home = cluster.plan.name
    assert GUEST in sites.run_at_standby("kvmha", "site", "status", ok=(0, 1)).out
    said = sites.at_standby("site", "switch", GUEST, "--lost", "--confirm", home, code=2)
    assert "not lost" in said
    assert f"{GUEST}: runs at {STANDBY}, after an outage of at most" in sites.at_standby("site", "switch", GUEST)
    sites.check_goes_on("b", sites.records("a"))
    sites.at_home("site", "watch")
    assert f"{GUEST}: runs at {home}, after an outage of at most" in sites.at_standby("site", "back", GUEST)
    sites.check_goes_on("a", sites.records("b"))
    assert sites.hooks() == [f"{GUEST} switch {home} {STANDBY}", f"{GUEST} back {STANDBY} {home}"]


@pytest.mark.slow(rare="a home that is said to be lost while it runs")
def test_a_home_that_was_said_to_be_lost_gives_way(sites, cluster):
    home = cluster.plan.name
    sites.line.cut()
    before = sites.records("b")
    said = sites.at_standby("site", "switch", "--all", "--lost", "--confirm", home)
    assert re.search(rf"^{GUEST} loses up to \d+ min$", said, re.MULTILINE)
    assert sites.running() == "ab"
    sites.line.heal()
    aside = re.search(r"protected backup (\w+)", sites.at_home("site", "watch"))[1]
    sites.check_goes_on("b", before)
    sites.at_home("backup", "restore", GUEST, "--id", aside, "--as", f"{SHARED}/aside")
    assert parse_records((sites.folder / "aside/vda.img").read_bytes()) == sites.records("a") != before
    assert sites.hooks() == [f"{GUEST} lost {home} {STANDBY}"]


@pytest.mark.slow
def test_a_guest_that_was_taken_boots_on_no_node_and_comes_back_over_what_its_home_wrote(sites, cluster):
    sites.line.cut()
    sites.at_standby("site", "switch", GUEST, "--lost", "--confirm", cluster.plan.name)
    assert "no answer" in sites.at_home("site", "watch")
    assert sites.running() == "ab"
    sites.line.heal()

    # As after a boot: one node has asked, and the configuration knows nothing yet.
    sites.at_home("site", "watch", "--boot")
    (node,) = cluster.settled()[GUEST]
    cluster.run(node, "virsh", "destroy", GUEST)
    reason = f"{STANDBY} has taken it"
    cluster.wait("all nodes refuse", lambda: cluster.run("n1", "crm_mon", "-1").out.count(reason) == len(cluster.nodes))
    assert sites.running() == "b"
    aside = re.search(r"protected backup (\w+)", sites.at_home("site", "watch"))[1]
    assert reason not in cluster.run("n1", "crm_mon", "-1").out
    for words in (("guest", "start", GUEST), ("backup", "restore", GUEST, "--confirm", GUEST)):
        assert "has left for another site" in sites.at_home(*words, code=2)

    sites.run_at_standby("virsh", "blockresize", GUEST, "vda", "12M")
    assert f"kvmha disk grow {GUEST} vda" in sites.at_standby("site", "back", GUEST, code=1)
    assert sites.running() == "b"
    sites.at_home("disk", "grow", GUEST, "vda", "12M")
    assert aside in sites.at_standby("site", "back", "--all")
    sites.check_goes_on("a", sites.records("b"))
    sites.at_home("backup", "run", GUEST)
    before = sites.records("b")
    sites.at_standby("site", "pull")
    assert len(before) < len(sites.records("b")) <= len(sites.records("a"))
    assert sites.records("b") == sites.records("a")[: len(sites.records("b"))]


@pytest.mark.slow
def test_the_home_takes_a_guest_back_from_a_lost_standby_which_then_gives_way(sites):
    sites.at_standby("site", "switch", GUEST)
    words = ("site", "back", GUEST, "--lost", "--confirm", STANDBY)
    assert "not lost" in sites.at_home(*words, code=2)
    sites.line.cut()
    sites.at_home(*words)
    sites.line.heal()
    assert "active at both sites" in sites.at_home("site", "watch", code=1)
    assert "active at both sites" in sites.at_standby("site", "status", code=1)
    assert sites.running() == "ab"
    before = sites.records("a")
    assert f"last wrote at {STANDBY} is kept" in sites.at_standby("site", "back", GUEST, "--keep", "home")
    sites.check_goes_on("a", before)
