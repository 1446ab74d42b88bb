"""A pair that runs the last release gets this one: by its kvmha update run, and by hand while its guests migrate."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.host import Host
from kvmha.lab import kvmha_package
from kvmha.lab.plan import make_plan
from tests.lab.conftest import LAB, Cluster
from tests.lab.earlier_release import LAST_RELEASE, build_release, copy_as_next_release, copy_packages, has_package
from tests.lab.package_archive import served
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab

pytestmark = [
    pytest.mark.slow(rare="the upgrade from the last release"),
    pytest.mark.timeout(2400),
    pytest.mark.covers("kvmha/features/update/", "packaging/"),
]

SLOW_MIB_S = 3
"""At this speed a guest of the lab migrates for longer than dpkg needs to begin."""


@pytest.fixture(scope="module")
def last_release(checkout, tmp_path_factory):
    return build_release(checkout, LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture
def pair(request, last_release):
    """Two nodes with the last release. At the end both have this one, and no guest has restarted."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    lab = StoryLab(Host(), make_plan(f"upgrade-{os.getpid()}", nodes=2).replace(token_ms=LONG_TOKEN_MS))
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    try:
        lab.up(lambda _phase, _text: None, package=str(last_release))
        pair = Cluster(lab, lab.host)
        assert list_upgraded(pair) == []
        yield pair
    finally:
        lab.down()
        request.session.stash[LAB] = before


def read_boots(pair):
    """Return the boot of each guest, once all answer."""
    return {guest: pair.wait(f"{guest} answers", lambda guest=guest: pair.boot_id(guest)) for guest in pair.guests}


def list_upgraded(pair):
    """Return the nodes that have this tree's package."""
    return [node for node in pair.nodes if has_package(pair, node, kvmha_package.find_package(None))]


def assert_upgraded(pair, boots):
    assert list_upgraded(pair) == list(pair.nodes)
    pair.settled()
    assert pair.is_well()
    assert pair.list_failed() == []
    pair.run("n1", "python3", "-c", "from kvmha.policy.placement import n_plus_one")
    pair.run("n1", "kvmha", "migrate", "web2", "n1", timeout=300)
    assert read_boots(pair) == boots


def read_update(pair, node):
    """Return the record of the update once it has ended."""
    done = pair.run(node, "kvmha", "update", "status", "--json", ok=None, timeout=120)
    record = json.loads(done.out) if done.out and done.rc != 2 else None
    return record if record and record["state"] != "running" else None


def test_update_run_of_the_last_release_installs_this_one(pair, tmp_path):
    boots = read_boots(pair)
    for package in kvmha_package.with_agents(kvmha_package.find_package(None)):
        copy_as_next_release(package, tmp_path / os.path.basename(package))
    pair.host.run("sh", "-c", 'cd "$0" && dpkg-scanpackages . >Packages', str(tmp_path), timeout=120)
    for node in pair.nodes:
        pair.run(node, "kvmha", "fence", "prove", "--here", "--count", "1", timeout=120)

    with served(pair.lab, tmp_path):
        done = pair.run("n1", "kvmha", "update", "run", timeout=900)
        assert "n1: is updated by n2" in done.out
        record = pair.wait("n2 ends the update", lambda: read_update(pair, "n2"), limit=900)

    assert record["state"] == "finished", record["said"]
    assert_upgraded(pair, boots)


def test_packages_are_installed_on_both_nodes_in_the_middle_of_a_drain(pair, tmp_path):
    boots = read_boots(pair)
    host = pair.host
    for guest in ("web1", "web3"):
        limit = ("--set-parameter", "migration_bandwidth", "--parameter-value", str(SLOW_MIB_S))
        pair.run("n1", "crm_resource", "--resource", guest, *limit)
    pair.settled()
    packages = {node: copy_packages(pair, node, kvmha_package.find_package(None)) for node in pair.nodes}

    def start(node, *argv):
        log = tmp_path / f"{argv[0]}-{node}.log"
        return host.start(*pair.lab.enter_argv(node, *argv), log=str(log)), log

    drain = start("n1", "kvmha", "drain", "n1")
    pair.wait("a guest arrives on n2", lambda: pair.qemu_pids("n2", "web1") or pair.qemu_pids("n2", "web3"))
    installs = {node: start(node, "dpkg", "--auto-deconfigure", "--install", *packages[node]) for node in pair.nodes}

    for pid, log in (*installs.values(), drain):
        assert host.wait(pid, timeout=900) == 0, log.read_text()
    assert "waiting until the agents' actions under way are over" in installs["n1"][1].read_text()
    places = pair.settled()
    assert {places[guest] for guest in pair.guests} == {("n2",)}
    pair.run("n1", "kvmha", "undrain", "n1", timeout=600)
    assert_upgraded(pair, boots)
