"""Another tool deletes kvmha's properties, as the ha_cluster role does at each run."""

from __future__ import annotations

import json

from kvmha.storage import definition_copies
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.sim import clusters, faults, invariants, pair
from tests.sim.guest_stories import read_stored
from tests.sim.guests import STOP
from tests.sim.test_same_things import lose, overridden
from tests.sim.tools import timers

UNDO = "guest undo --all"


def delete_properties(world):
    def edit(root):
        for each in root.xpath("configuration/crm_config/*[starts-with(@id, 'kvmha-')]/nvpair"):
            editor.remove(each)

    pair.edit_cib(world, edit)


def read_records(world):
    text = cib.format_tree(invariants.find_partitions(world)[0].cib.root)
    return definition_copies.parse_configuration(text).records


def read_status(world, node="n1"):
    return json.loads(world.kvmha(node, "status --json").out)


def test_a_guest_fails_over_from_the_copy_and_one_command_puts_all_back():
    world = pair.pair()
    timers.wait_for_watch(world)
    before = (read_stored(world), read_records(world))
    delete_properties(world)
    timers.wait_for_watch(world)
    (point,) = (each for each in read_status(world)["points"] if each["level"] != "well")
    assert f"kvmha {UNDO}" in point["remedy"]
    invariants.cut_power(world, world.nodes["n1"])
    world.settle()
    assert invariants.find_places(world) == {"web1": "n2"}, world.story()
    for name in world.nodes:
        assert world.run(name, "sh", "-c", "rm /var/lib/pacemaker/cib/cib-*.raw").rc == 0
    world.run("n1", "rm", DEFINITION_COPY.path)
    world.kvmha("n1", UNDO, rc=0)
    assert (read_stored(world), read_records(world)) == before


def test_a_move_and_a_removal_that_no_timer_has_seen_count():
    world = clusters.three_nodes()
    timers.wait_for_watch(world)
    timers.stop(world)
    world.kvmha("n1", "disk move db1 vda one", rc=0)
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest remove web1 --confirm web1", rc=0)
    before = read_stored(world)
    delete_properties(world)
    lose(world, "n2")
    assert list(invariants.find_places(world)) == ["db1"], world.story()
    world.kvmha("n1", UNDO, rc=0)
    assert read_stored(world) == before
    invariants.write_records(world)


def test_a_node_that_has_missed_a_move_does_not_start_the_guest():
    world = clusters.three_nodes()
    timers.wait_for_watch(world)
    faults.inject(world, faults.FULL_VAR, world.nodes["n3"])
    world.kvmha("n1", "disk move db1 vda one", rc=0)
    before = read_stored(world)
    delete_properties(world)
    faults.repair_hosts(world)
    timers.wait_for_watch(world)
    said = " ".join(each["said"] for each in read_status(world)["points"])
    assert "db1: cannot start on n3: missing the cluster's definition" in said
    assert "cannot start on n1" not in said
    world.kvmha("n3", UNDO, rc=0)
    assert read_stored(world) == before


def test_the_record_of_a_local_disk_still_counts():
    world = overridden()
    timers.wait_for_watch(world)
    delete_properties(world)
    lose(world, "n2")
    assert not invariants.find_places(world)
    assert "the disk here is a different one" in world.story()
    world.kvmha("n1", UNDO, rc=1)
    assert not invariants.find_places(world)
