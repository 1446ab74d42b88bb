"""Whose configuration the cluster has when a fenced node returns."""

from __future__ import annotations

from tests.sim import clusters, faults, invariants
from tests.sim.guests import END, STOP
from tests.sim.moments import held
from tests.sim.tools.pacemaker import Pacemaker


def set_note(world, node, text):
    assert world.run(node, "crm_attribute", "--type", "crm_config", "--name", "note", "--update", text).rc == 0


def read_notes(world):
    return {node.part(Pacemaker).partition.cib.find_property("note") for node in world.nodes.values()}


def test_changes_of_a_node_that_was_cut_off_do_not_return_with_it():
    world = clusters.three_nodes()
    set_note(world, "n1", "before")
    faults.inject(world, faults.CUT, world.nodes["n1"], None)
    changes = [
        world.start("n1", "crm_attribute", "--type", "crm_config", "--name", "note", "--update", f"apart {number}")
        for number in range(5)
    ]
    world.settle()
    assert [change.rc for change in changes] == [0] * 5
    faults.end_all(world)
    assert read_notes(world) == {"before"}


def test_a_command_whose_last_change_is_made_in_the_smaller_part_does_not_end_well():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP, END)
    with held(world, "guest remove db1 --confirm db1", "cibadmin --patch", "cibadmin --patch") as command:
        faults.inject(world, faults.CUT, world.nodes["n1"], None)
    assert command.done.rc == 1
    assert "its last change may be lost" in command.done.err


def test_a_node_of_a_pair_that_works_alone_keeps_its_changes_also_if_the_other_has_fenced_it_before():
    world = clusters.empty_nodes(2)
    for node in world.nodes.values():
        node.is_broken = True
    invariants.cut_power(world, world.nodes["n2"])
    world.settle()
    for number in range(5):
        set_note(world, "n1", f"before the blackout {number}")
    invariants.cut_power(world, world.nodes["n1"])
    world.sleep(3600)
    world.nodes["n2"].is_broken = False
    world.nodes["n2"].power_on()
    world.settle()
    world.kvmha("n2", "cluster start --without n1", rc=0)
    world.settle()
    set_note(world, "n2", "the week after")
    world.nodes["n1"].is_broken = False
    faults.end_all(world)
    assert read_notes(world) == {"the week after"}
