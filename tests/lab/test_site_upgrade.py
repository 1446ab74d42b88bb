"""A home site and its standby site of the last release are upgraded node by node, while a guest writes records."""

from __future__ import annotations

import os

import pytest

from tests.lab import small_guests
from tests.lab.cluster_site import SHARED, YAML, two_clusters
from tests.lab.conftest import LAB
from tests.lab.earlier_release import LAST_RELEASE, build_release, has_package, install
from tests.lab.fresh_cluster import newest
from tests.lab.machine_site import parse_records
from tests.lab.shared_folder import gluster_folder

pytestmark = [
    pytest.mark.slow(rare="the upgrade from the release before"),
    pytest.mark.timeout(1800),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/site/", "packaging/"),
]

GUEST = "rec1"

OF_THE_LAB = {("fencing", "reduced"), ("pools", "reduced"), ("alerts", "reduced")}
"""No node has been switched off in a test, nobody gets alerts, and the pool is as full as this machine's disk."""


@pytest.fixture
def sites(request, checkout, tmp_path):
    """Both clusters, made by the earlier release. The guest has a second disk in the pool, a backup and a replica."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    (tmp_path / "earlier").mkdir()
    package = build_release(checkout, LAST_RELEASE, tmp_path / "earlier")
    # A guest migrates only on a file system that several nodes can mount.
    with gluster_folder(tmp_path) as folder, two_clusters(folder, str(package)) as sites:
        before = request.session.stash.get(LAB, None)
        request.session.stash[LAB] = sites.clusters["a"].lab
        try:
            sites.add_recorder(GUEST)
            sites.kvmha("a", "disk", "add", GUEST, "8M")
            sites.wait("the guest writes", lambda: sites.records("a", GUEST))
            sites.replicate()
            yield sites
        finally:
            request.session.stash[LAB] = before


def find_qemus(sites):
    """Return the ids of the guest's processes at home, by node."""
    home = sites.clusters["a"]
    words = ("pgrep", "--full", f"[-]uuid {small_guests.uuid_of(GUEST)}")
    return {node: pids for node in home.nodes if (pids := home.run(node, *words, ok=(0, 1)).out.split())}


def upgrade(sites, site, node, package):
    assert not has_package(sites.clusters[site], node, package)
    install(sites.clusters[site], node, package)
    assert has_package(sites.clusters[site], node, package)


def back_up_and_pull(sites, typed_on):
    """Check that the replica gets all that the guest has written, and that each node of the home can ask for it."""
    written = sites.records("a", GUEST)
    assert len(sites.records("b", GUEST)) < len(written)
    sites.kvmha("a", "backup", "run", GUEST, node=typed_on)
    sites.kvmha("b", "site", "pull")
    pulled = sites.records("b", GUEST)
    assert len(pulled) >= len(written)
    assert pulled == sites.records("a", GUEST)[: len(pulled)]
    for node in sites.clusters["a"].nodes:
        assert "no answer" not in sites.kvmha("a", "site", "watch", node=node).out


def migrate(sites, qemus, target):
    """Check that the guest still has these processes, migrate it by a command on its node, and return the new ones."""
    home = sites.clusters["a"]
    (source,) = qemus
    assert find_qemus(sites) == qemus
    sites.kvmha("a", "migrate", GUEST, target, node=source)
    assert home.settled()[GUEST] == (target,)
    assert home.run(target, "virsh", "domstate", "--reason", GUEST).out.strip() == "running (migrated)"
    return find_qemus(sites)


def list_problems(sites):
    """Return the points of both sites' status that are not well, after the work of the slower timers."""
    problems = []
    for site, cluster in sites.clusters.items():
        for node in cluster.nodes:
            sites.kvmha(site, "cluster", "facts", "--publish", node=node)
        sites.kvmha(site, "pool", "list", code=None)
        cluster.settled()
        points = sites.result(site, "status", code=None)["points"]
        assert {"site", "pools", "check"} <= {point["name"] for point in points}
        problems += [
            (site, point["name"], point["said"])
            for point in points
            if point["level"] != "well" and (point["name"], point["level"]) not in OF_THE_LAB
        ]
    return problems


def test_both_sites_are_upgraded_node_by_node_without_a_restart_and_nothing_is_lost(sites, checkout):
    home = sites.clusters["a"]
    package = newest(checkout)
    (old_backup,) = sites.result("a", "backup", "list", GUEST)
    old_records = sites.records("b", GUEST)
    assert old_records
    qemus = find_qemus(sites)
    (first,) = qemus
    (second,) = set(home.nodes) - {first}

    # The new release makes a backup, and the old one pulls it.
    upgrade(sites, "a", first, package)
    back_up_and_pull(sites, typed_on=second)
    qemus = migrate(sites, qemus, second)

    # And the other way round: the first node of a standby site pulls.
    upgrade(sites, "b", "n1", package)
    back_up_and_pull(sites, typed_on=first)
    qemus = migrate(sites, qemus, first)

    upgrade(sites, "a", second, package)
    upgrade(sites, "b", "n2", package)
    for site, cluster in sites.clusters.items():
        sites.kvmha(site, "cluster", "apply", YAML)
        cluster.settled()
        assert cluster.list_failed() == []
    problems = list_problems(sites)
    assert find_qemus(sites) == qemus

    sites.kvmha("a", "backup", "restore", GUEST, "--id", old_backup["id"], "--as", f"{SHARED}/old")
    assert parse_records((sites.folders["a"] / "old/vda.img").read_bytes()) == old_records
    assert (sites.folders["a"] / "old/vdb.img").read_bytes().count(0) == 8 << 20

    for verb, old, new in (("switch", "a", "b"), ("back", "b", "a")):
        sites.kvmha("b", "site", verb, GUEST)
        sites.check_goes_on(new, GUEST, sites.records(old, GUEST))
    assert problems == []
