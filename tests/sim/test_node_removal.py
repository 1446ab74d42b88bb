"""kvmha node remove: when a node may leave, what the pair has then, and what the host keeps."""

from __future__ import annotations

import json

import pytest

from kvmha.store import blocks
from kvmha.store.files import DRILL_RECORDS, SNAPSHOT_RECORDS
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker.cib import disk_records, editor, own_properties, pool_disks
from tests.sim import clusters, faults, invariants, mains, pair
from tests.sim.described import DIFF, by_hand, describe, live, read_description, unchanged
from tests.sim.guests import END, STOP
from tests.sim.moments import held
from tests.sim.tools import quorum_device
from tests.sim.tools.corosync import Corosync
from tests.sim.verbs import cluster
from tests.sim.verbs.cluster import DESCRIPTION, has_left, leave_out

REMOVE = f"node remove n3 {DESCRIPTION}"


def refusal(world, line=REMOVE):
    unchanged(world, f"{line} --dry-run", rc=2)
    return unchanged(world, line, rc=2)


def lose_for_good(world, name):
    invariants.cut_power(world, world.nodes[name])
    world.nodes[name].is_broken = True


@pytest.mark.in_turns
def test_the_host_keeps_its_data_and_no_key_and_can_be_added_again():
    world = cluster.third_left_out()
    for node in world.nodes.values():
        node.files.put("/etc/kvmha/backup.key", "secret\n", 0o600)
    there = world.nodes["n3"].files
    there.put("/etc/kvmha/only-here.key", "secret\n", 0o600)
    records = (f"{SNAPSHOT_RECORDS.path}/db1/0a0b0c0d.tar.gz", f"{DRILL_RECORDS.path}/20270101-000000-fence.html")
    for path in records:
        there.put(path, "record")
    for verb in ("apply", "setup"):
        assert "kvmha node remove n3" in unchanged(world, f"cluster {verb} {DESCRIPTION}", rc=2)
    assert "would drain n3: db1 to n" in unchanged(world, f"{REMOVE} --dry-run", rc=0)
    boots = [node.boots for node in world.nodes.values()]
    done = world.kvmha("n1", REMOVE, rc=0)
    assert [node.boots for node in world.nodes.values() if node.is_up] == boots
    assert world.kvmha("n1", DIFF, rc=0).out == "no differences\n"
    assert has_left(world)
    assert "n3: keeps /etc/kvmha/only-here.key" in done.err
    assert not there.find("/etc/kvmha/backup.key")
    assert not [path for path, _entry in there.walk("/var/lib") if "cib.xml" in path or "shared.xml" in path]
    assert all(world.nodes["n1"].files.find(path) for path in records)
    for name in ("n1", "n2"):
        assert world.run(name, "systemctl", "is-active", "kvmha-survivor.timer").rc == 0
    world.nodes["n3"].power_off()
    world.nodes["n3"].power_on()
    world.settle()
    assert not world.nodes["n3"].part(Corosync).is_running
    assert "no such node: n3" in refusal(world)
    third = clusters.NODE.format("10.77.0.13", "10.77.9.13", name="n3")
    describe(world, "migration:", f"{third}migration:")
    world.kvmha("n1", f"node add n3 {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


@pytest.mark.in_turns
def test_the_nodes_that_stay_keep_their_ids():
    world = cluster.three_members()
    before = read_description(cluster.edit_description(world, "", ""))
    leave_out(world, "n2")
    line = f"node remove n2 {DESCRIPTION}"
    assert "n3: has the id 3, which cannot change (add id: 3" in refusal(world, line)
    describe(world, "  - name: n3\n", "  - name: n3\n    id: 3\n")
    world.kvmha("n1", line, rc=0)
    assert has_left(world, "n2")
    pair.edit_cib(world, lambda root: own_properties.write(root, blocks.DESCRIPTION, {}))
    assert "id: 3" in world.kvmha("n1", "cluster describe").out
    world.nodes["n1"].files.put(DESCRIPTION, before)
    world.kvmha("n1", f"node add n2 {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


def test_the_pair_has_its_delays_before_its_votes_and_one_half_survives_a_split():
    world = cluster.third_left_out()
    with held(world, REMOVE, "corosync-cfgtool -R", "^crm_mon") as removal:
        assert [world.nodes[name].part(Corosync).is_pair for name in ("n1", "n2")] == [True, True]
        assert live(world).records.resource("fence-n1").params["pcmk_delay_base"].startswith("n1:")
        faults.inject(world, faults.CUT, world.nodes["n2"], removal.command)
    world.settle()
    assert invariants.find_places(world) == {"web1": "n1", "db1": "n1"}
    faults.end_all(world)
    world.kvmha("n1", REMOVE, rc=0)
    assert has_left(world)


def test_the_third_vote_stays_while_another_node_is_lost():
    world = cluster.third_left_out()
    with held(world, REMOVE, "enable --now kvmha-survivor", "crm_resource --wait") as removal:
        lose_for_good(world, "n2")
        world.sleep(60)
    assert "n2: has left the cluster during this command, so n3 stays for now" in removal.done.err
    assert invariants.find_places(world) == {"web1": "n1", "db1": "n1"}
    faults.end_all(world)
    world.kvmha("n1", REMOVE, rc=0)


def test_a_node_that_ssh_does_not_reach_has_to_be_known_to_be_off():
    world = cluster.third_left_out()
    files = world.nodes["n3"].files
    key = files.read("/etc/corosync/authkey")
    files.put("/etc/corosync/authkey", "k" * 200)
    assert "it is not known to be off" in refusal(world)
    files.put("/etc/corosync/authkey", key)

    def delay(root):
        editor.set_value(root, editor.find_element(root, "fence-n3"), "instance_attributes", "pcmk_delay_base", "300s")

    pair.edit_cib(world, delay)
    lose_for_good(world, "n3")
    world.sleep(20)
    assert "n3: waiting to be fenced" in refusal(world)
    world.settle()
    assert "n3: does not answer, and keeps the cluster's keys" in world.kvmha("n1", REMOVE, rc=0).err
    faults.end_all(world)
    assert world.nodes["n3"].part(Corosync).members == ("n3",)
    assert set(invariants.find_places(world).values()) <= {"n1", "n2"}
    world.kvmha("n1", REMOVE, rc=0)
    assert has_left(world)


def test_a_node_stays_for_what_only_it_has():
    world = cluster.third_left_out()
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    state = {"version": 1, "uuid": "u", "generation": 2, "copies": {"n1": 1, "n3": 2}}

    def record(root):
        own_properties.put(root, blocks.FIRMWARE, "db1", json.dumps(state))
        disk_records.write(root, "old", disk_records.DiskRecord(nodes=("n3",), places={"/srv/own.raw": "own"}))

    pair.edit_cib(world, record)
    world.kvmha("n1", "guest set db1 'nodes=[n3]'", rc=0)
    describe(world, "  - {name: db1}\n", "")
    said = refusal(world)
    assert "n3: only it has /srv/own.raw" in said
    assert "db1: only n3 has its newest UEFI variables and TPM" in said
    assert "db1: may run only on n3" in said


@pytest.mark.in_turns
def test_a_node_stays_while_its_guests_cannot_migrate_or_would_lose_their_room():
    world = cluster.third_left_out()
    assert "n2: still in" in refusal(world, f"node remove n2 {DESCRIPTION}")
    world.nodes["n3"].files.put(DESCRIPTION, read_description(world))
    assert "n3: is this host" in unchanged(world, REMOVE, rc=2, node="n3")
    describe(world, "[10.77.0.12]", "[10.77.0.17]")
    assert "also changes node n2.ring0_addr" in refusal(world)
    leave_out(world, "n3")
    for _ in ("n1", "n2"):
        describe(world, "memory: 32768", "memory: 1500")
    assert "without n3: " in refusal(world)
    world.kvmha("n1", "guest set db1 migrate=false", rc=0)
    assert "db1: no node can take it" in refusal(leave_out(world, "n3"))
    world.guests.allow("db1", END)
    world.kvmha("n1", f"{REMOVE} --allow-restart", rc=0)
    assert has_left(world)


@pytest.mark.in_turns
def test_a_pair_gets_its_quorum_device_when_the_third_node_has_left():
    world = cluster.third_left_out()
    quorum_device.add_third_machine(world)
    describe(world, "migration:", f"{mains.DEVICE}migration:")
    world.kvmha("n1", REMOVE, rc=0)
    assert world.kvmha("n1", DIFF, rc=0).out == "no differences\n"
    daemon = world.nodes["n2"].part(Corosync)
    assert (daemon.is_pair, daemon.expected, daemon.votes) == (False, 3, 3)
    assert "two_node" not in world.nodes["n2"].files.read(corosync_conf.PATH).decode()


@clusters.stored
def three_with_drbd():
    """Return three nodes, of which n1 and n2 have the replicas of web1."""
    world = pair.empty_pair(("n1", "n2", "n3"))
    world.kvmha(
        "n1", f"guest create web1 memory=1G vcpu=1 disk=16M network=none image={pair.IMAGE} 'nodes=[n1, n2]'", rc=0
    )
    invariants.watch(world)
    return cluster.edit_description(world, "\npools:", "\nmigration: {transport: tcp}\nhosts: {firewall: no}\npools:")


@pytest.mark.in_turns
def test_a_node_with_one_of_two_replicas_stays():
    world = leave_out(three_with_drbd(), "n2")
    world.nodes["n1"].files.put(DESCRIPTION, read_description(world).replace("[n1, n2]", "[n1, n3]"))
    said = refusal(world, f"node remove n2 {DESCRIPTION}")
    assert "a node is missing that has one of the two replicas of web1-vda (first move them" in said


@pytest.mark.in_turns
def test_a_node_without_replicas_leaves_a_pair_on_drbd():
    world = three_with_drbd()
    world.kvmha("n1", f"cluster setup {DESCRIPTION} --overwrite web1", rc=0)
    leave_out(world, "n3").kvmha("n1", REMOVE, rc=0)
    assert world.kvmha("n1", DIFF, rc=0).out == "no differences\n"
    assert has_left(world)
    assert pool_disks.read(live(world).records)["web1-vda"].nodes == ("n1", "n2")
    by_hand(world, "n1", "kvmha migrate web1 n2")
