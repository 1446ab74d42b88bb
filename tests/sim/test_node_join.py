"""kvmha node add and replace: when a host is refused, and what the cluster gets before the host joins."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker.cib import editor
from tests.sim import faults, invariants
from tests.sim.clusters import SHARED
from tests.sim.described import DIFF, by_hand, describe, live, put_config, read_description, unchanged
from tests.sim.guests import END
from tests.sim.moments import held
from tests.sim.pair import edit_cib
from tests.sim.tools.corosync import Corosync
from tests.sim.verbs import cluster
from tests.sim.verbs.cluster import DESCRIPTION


def refusal(world, words):
    return unchanged(world, f"node {words} {DESCRIPTION}", rc=2)


def test_a_member_is_never_written_over():
    world = cluster.edit_description(cluster.pair(), "", "")
    assert "n1: is this host" in refusal(world, "replace n1")
    assert "no such node: n9" in refusal(world, "replace n9")
    assert "n2: has the cluster's configuration" in refusal(world, "replace n2")
    for unit in ("pacemaker", "corosync"):
        by_hand(world, "n2", f"systemctl stop {unit}")
        assert "systemctl start pacemaker there" in refusal(world, "replace n2")
    world.nodes["n2"].files.put("/etc/corosync/authkey", "k" * 200)
    assert "in different clusters named demo" in refusal(world, "replace n2")


def make_bare(node):
    """Have ssh find a new host under a node's name, whatever the cluster hears of the old one."""
    for path in ("/etc/corosync", "/var/lib/pacemaker", "/var/lib/kvmha"):
        node.files.remove(path)


def test_the_old_host_has_to_be_off_or_fenced():
    world = cluster.edit_description(cluster.pair(), "", "")
    make_bare(world.nodes["n2"])
    assert "the old host is still a member" in refusal(world, "replace n2")
    by_hand(world, "n2", "systemctl stop pacemaker")
    make_bare(world.nodes["n2"])
    assert "the old host is still a member" in refusal(world, "replace n2")

    def delay(root):
        editor.set_value(root, editor.find_element(root, "fence-n2"), "instance_attributes", "pcmk_delay_base", "900s")

    world = cluster.edit_description(cluster.pair(), "", "")
    edit_cib(world, delay)
    invariants.excuse(world, world.nodes["n2"])
    world.nodes["n2"].part(Corosync).stop()
    make_bare(world.nodes["n2"])
    world.sleep(10)
    assert "lost and not fenced" in refusal(world, "replace n2")
    # crm_verify warns of that fencing, which speaks against no configuration.
    assert json.loads(world.kvmha("n1", f"{DIFF} --json").out)["refused"] == []
    world.close()


def test_a_new_host_takes_the_place_and_the_address_of_the_old_one():
    world = cluster.new_host()
    assert "is a node of the cluster already" in refusal(world, "add n2")
    describe(world, "[10.77.0.12]", "[10.77.0.17]")
    assert "has the address 10.77.0.12 in the cluster" in refusal(world, "replace n2")


def test_a_third_node_comes_last_and_needs_both_members():
    world = cluster.third_host()
    text = read_description(world)
    third = text[text.index("  - name: n3") : text.index("migration:")]
    describe(world, third, "")
    describe(world, "  - name: n2", f"{third}  - name: n2")
    assert "not the last node" in refusal(world, "add n3")
    world.nodes["n1"].files.put(DESCRIPTION, text)
    by_hand(world, "n2", "systemctl stop pacemaker")
    assert "n2: not online" in refusal(world, "add n3")


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("nodeid: 2", "nodeid: 3", "its id 3 is taken"),
        ("nodeid: 1", "nodeid: 1\nring1_addr: 10.77.1.11", "has other links than the cluster"),
        ("quorum {", "quorum {\ndevice {\nmodel: net\nnet {\nhost: 10.77.0.9\n}\n}", "has a quorum device"),
    ],
)
def test_a_third_node_has_to_fit_the_cluster_s_corosync(old, new, message):
    world = cluster.third_host()
    files = world.nodes["n1"].files
    conf = files.read(corosync_conf.PATH).decode()
    files.put(corosync_conf.PATH, conf.replace(old, new))
    assert message in refusal(world, "add n3")
    files.put(corosync_conf.PATH, conf)


def test_a_node_without_quorum_takes_no_host_in():
    world = cluster.third_host()
    world.guests.allow("web1", END)
    for name in ("n2", "n1"):
        by_hand(world, name, "systemctl stop corosync")
    by_hand(world, "n1", "systemctl start pacemaker")
    assert "no quorum" in refusal(world, "add n3")
    by_hand(world, "n2", "systemctl start pacemaker")


def test_before_a_node_joins_the_cluster_can_fence_it_and_does_not_know_it():
    world = cluster.third_host()
    put_config(world, "new")
    describe(
        world,
        "prefers: n1}",
        f"prefers: n1, nodes: [n1, n2]}}\n  - {{name: new, config: {SHARED}/new.xml, prefers: n3}}",
    )
    before = live(world).records
    with held(world, f"node add n3 {DESCRIPTION}", "corosync-cfgtool -R") as add:
        after = live(world).records
    assert [each.id for each in after.resources if each not in before.resources] == ["fence-n3"]
    new = {each.id for each in after.locations} - {each.id for each in before.locations}
    assert (new, after.nodes) == ({"fence-n3-not-on-n3", "web1-not-on-n3"}, before.nodes)
    assert (add.done.rc, invariants.find_places(world)) == (0, {"web1": "n1", "new": "n3"})


def test_a_run_that_has_started_only_corosync_on_the_new_host_is_continued():
    world = cluster.new_host()
    line = f"node replace n2 {DESCRIPTION}"
    with held(world, line, "^ssh .*systemctl start") as replace:
        replace.command.end()
    by_hand(world, "n2", "systemctl start corosync")
    assert "standby" not in world.kvmha("n1", line, rc=0).err
    assert cluster.is_set_up(world)


def test_a_run_that_loses_a_member_is_continued_when_that_is_back():
    world = cluster.third_host()
    line = f"node add n3 {DESCRIPTION}"
    with held(world, line, "^ssh .*systemctl start", "^crm_mon") as add:
        faults.inject(world, faults.POWER, world.nodes["n2"], add.command)
    assert "n2: left the cluster during this command (run this again when all nodes are online)" in add.done.err
    faults.end_all(world)
    world.kvmha("n1", line, rc=0)
    assert cluster.is_set_up(world)


def test_node_add_waits_until_the_pacemaker_of_the_new_node_has_joined():
    """Before, the cluster starts nothing, so that no fence device would pass its trial."""
    world = cluster.third_host()
    world.kvmha("n1", f"node add n3 {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("nodeid: 2", "nodeid: 3", "its id 3 is taken"),
        ("nodeid: 1", "nodeid: 1\nring5_addr: 10.77.5.11", "has other links than the cluster"),
        (
            "quorum {",
            "quorum {\ndevice {\nmodel: net\nnet {\nhost: 10.77.0.99\n}\n}",
            "the cluster has a quorum device",
        ),
    ],
    ids=["id", "links", "quorum device"],
)
def test_a_third_node_has_to_fit_what_was_written_into_corosync_conf_by_hand(old, new, message):
    world = cluster.third_host()
    path = "/etc/corosync/corosync.conf"
    files = world.nodes["n1"].files
    text = files.read(path).decode()
    files.put(path, text.replace(old, new))
    assert message in refusal(world, "add n3")
    files.put(path, text)
