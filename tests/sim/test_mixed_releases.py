"""A cluster in which some nodes run the real code of the last release, called from either side."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants, last_release, mailboxes, pace, pair, refusals, sites
from tests.sim.described import describe
from tests.sim.guests import END, REWIND, STOP
from tests.sim.verbs import backups, cluster, images
from tests.sim.verbs import sites as site_verbs
from tests.sim.verbs.updates import is_updated, outdated

pytestmark = pytest.mark.covers("kvmha/nodes/", "kvmha/cli/")

EITHER_WAY = pytest.mark.parametrize("old", [("n1",), ("n2", "n3")], ids=["old-caller", "new-caller"])


def mix(world, old):
    last_release.install(world, *(name for name in old if name in world.nodes))
    world.events.clear()
    return world


def read_incoming(world):
    return [qemu.name for qemu in invariants.find_qemus(world) if qemu.run_state == "inmigrate"]


def count_boots(world):
    return world.story(100_000).count(": boots")


@EITHER_WAY
def test_status_migrate_and_drain_work(old):
    world = mix(clusters.three_nodes(), old)
    assert "cannot read" not in world.kvmha("n1", "status --html -").err
    world.kvmha("n1", "migrate db1 n1", rc=0)
    world.kvmha("n1", "drain n1", rc=0)
    assert "n1" not in invariants.find_places(world).values()
    world.kvmha("n1", "undrain n1", rc=0)
    assert count_boots(world) == 0


@EITHER_WAY
def test_an_update_goes_through_all_nodes(old):
    world = mix(outdated("pacemaker"), old)
    world.kvmha("n1", "update run", rc=0)
    assert world.wait_until(lambda: is_updated(world), 3600)
    world.settle()
    assert count_boots(world) == 0


@pytest.mark.parametrize("first", ["n1", "n2"])
@pytest.mark.parametrize("make_world", [clusters.three_nodes, pair.pair], ids=["nfs", "drbd"])
def test_an_upgrade_during_a_migration_restarts_no_guest(make_world, first):
    world = make_world()
    mix(world, ("n1", "n2", "n3"))
    assert invariants.find_places(world)["web1"] == "n1"
    world.part(pace.Pace).migration_s = 20.0
    command = world.start("n1", "kvmha", "migrate", "web1", "n2")
    assert world.wait_until(lambda: "web1" in read_incoming(world), 60)
    last_release.upgrade(world, first)
    assert world.wait_until(lambda: not command.is_alive, 300)
    assert (command.rc, invariants.find_places(world)["web1"]) == (0, "n2")
    world.kvmha("n2", "migrate web1 n1", rc=0)
    last_release.upgrade(world, *world.nodes)
    world.settle()
    assert count_boots(world) == 0


@EITHER_WAY
def test_a_disk_grows_while_the_other_node_holds_it(old):
    world = mix(pair.pair(), old)
    world.guests.allow("web1", END)
    world.kvmha("n2", "guest stop web1", rc=0)
    world.kvmha("n2", "disk grow web1 vda 32M", rc=0)


@pytest.mark.parametrize("old", [("n1", "b1"), ("n2", "b2")], ids="-".join)
@pytest.mark.parametrize("home", ["n1", "n2"])
def test_a_guest_goes_to_the_other_site_and_back(old, home):
    world = site_verbs.replicated()
    if invariants.find_places(world)["web1"] != home:
        world.kvmha("n1", f"migrate web1 {home}", rc=0)
    mix(world, old)
    world.guests.allow("web1", END, REWIND)
    sites.expect(world, "b1", site_verbs.SWITCH)
    assert site_verbs.is_switched(world)
    sites.expect(world, "b1", site_verbs.BACK)
    assert site_verbs.is_back(world)


@EITHER_WAY
def test_a_shutdown_reaches_all_nodes(old):
    world = mix(clusters.three_nodes(), old)
    for name in ("web1", "db1"):
        world.guests.allow(name, STOP)
    world.kvmha("n1", "cluster shutdown --confirm demo", rc=0)
    assert world.wait_until(lambda: not any(world.nodes[name].is_up for name in ("n1", "n2", "n3")), 900)


@pytest.mark.parametrize(
    ("make_world", "line"),
    [
        (images.with_file, f"image add {images.FILE}"),
        (images.with_image, f"image remove {images.NAME}"),
        (backups.with_backup, "drill run migrate --guest db1"),
        (backups.with_backup, "backup run db1"),
        (clusters.three_nodes, "double-run --seconds 5"),
        pytest.param(clusters.three_nodes, "alerts --test", marks=pytest.mark.in_turns),
    ],
)
def test_other_verbs_are_refused_before_they_change_anything(make_world, line):
    refusals.assert_refused(mix(make_world(), ["n2"]), line, "upgrade n2 first")


@pytest.mark.in_turns
@pytest.mark.parametrize(
    ("make_world", "verb"), [(cluster.bare_hosts, "setup"), (cluster.pair, "setup"), (cluster.pair, "apply")]
)
def test_recipients_wait_for_the_upgrade_as_the_last_release_would_ignore_their_description(make_world, verb):
    world = make_world()
    for node in world.nodes.values():
        mailboxes.install_sendmail(node)
    describe(world, "notify: none", "notify: {mail: [ops@example.org]}")
    line = f"cluster {verb} {cluster.DESCRIPTION}"
    refusals.assert_refused(mix(world, ["n2"]), line, "upgrade n2 first")
    last_release.upgrade(world, "n2")
    world.kvmha("n1", line, rc=0)
    assert mailboxes.take_subjects(world) == ["test from n1", "test from n2"]


@pytest.mark.in_turns
@pytest.mark.parametrize(
    ("old", "new"), [("password: kvmha", "password: {file: /root/secret}"), ("name: n2", "name: n2\n    id: 2")]
)
def test_so_do_the_other_new_fields(old, new):
    world = cluster.pair()
    world.nodes["n1"].files.put("/root/secret", "kvmha\n")
    describe(world, old, new)
    refusals.assert_refused(mix(world, ["n2"]), f"cluster apply {cluster.DESCRIPTION}", "upgrade n2 first")


@pytest.mark.parametrize(
    ("make_world", "line"),
    [
        (images.with_image, f"image remove {images.NAME}"),
        (backups.with_backup, "drill run libvirt-killed --node n2"),
    ],
)
def test_so_are_those_of_the_last_release(make_world, line):
    refusals.assert_run_refused(mix(make_world(), ["n1"]), line, "upgrade all nodes first")
