"""The guards that keep commands from ending a guest, or from forgetting one that runs."""

from __future__ import annotations

from tests.sim import clusters, faults, invariants
from tests.sim.guests import END
from tests.sim.moments import held
from tests.sim.tools.packages import KERNEL
from tests.sim.verbs.guests import IMPORT, SOURCE, libvirts_guest, to_import
from tests.sim.verbs.updates import outdated

SHARED_FOLDER = "<filesystem type='mount'><source dir='/srv'/><target dir='srv'/></filesystem>"


def list_guests(world):
    """Return whether each guest of the configuration should run, by name."""
    (partition,) = invariants.find_partitions(world)
    return {guest.name: guest.should_run for guest in invariants.defined_guests(partition)}


def unmanage(world, name):
    pair = f"<nvpair id='{name}-managed' name='is-managed' value='false'/>"
    meta = f"<primitive id='{name}'><meta_attributes id='{name}-by-hand'>{pair}</meta_attributes></primitive>"
    done = world.run("n1", "cibadmin", "--modify", "--scope", "resources", "--xml-text", meta)
    assert done.rc == 0, done.err


def test_a_guest_that_cannot_migrate_live_is_not_shut_down_unasked():
    world = clusters.three_nodes()
    clusters.add_guest(world, "n1", "files1", "qcow2", fields="prefers=n3", devices=SHARED_FOLDER)
    assert "cannot migrate live" in world.kvmha("n1", "migrate files1 n2", rc=2).err
    assert invariants.find_places(world)["files1"] == "n3"


def test_a_guest_that_the_cluster_does_not_stop_is_not_removed():
    world = clusters.three_nodes()
    world.guests.allow("db1", END)
    with held(world, "guest remove db1 --confirm db1", "cibadmin --patch") as command:
        unmanage(world, "db1")
    done = command.done
    assert list_guests(world) == {"web1": True, "db1": True}
    assert done.rc == 1
    assert "not managed" in done.err


def test_an_update_does_not_go_on_with_a_node_that_a_guest_has_not_left():
    world = outdated(KERNEL)
    boots = world.nodes["n2"].boots
    world.on_step = lambda process, name: "migrate" in name and "db1" in name
    assert "n2: not empty: db1" in world.kvmha("n1", "update run --node n2", rc=1).err
    world.settle()
    assert (invariants.find_places(world)["db1"], world.nodes["n2"].boots) == ("n2", boots)


def test_a_source_that_is_written_during_its_import_is_not_added():
    world = to_import()
    with held(world, IMPORT, "qemu-img: copy", "qemu-img: copy") as command:
        world.nodes["n1"].files.find(SOURCE).changed_at += 1
    assert (command.done.rc, "has changed during the copy" in command.done.err) == (1, True)
    assert "old1" not in list_guests(world)


def test_an_import_makes_no_disk_whose_record_has_not_reached_the_other_nodes():
    world = to_import()
    with held(world, IMPORT, "cibadmin --patch") as command:
        faults.inject(world, faults.CUT, world.nodes["n1"], command.command)
    faults.end_all(world)
    assert "has lost contact with a node" in command.done.err
    assert not [line for _at, line in world.events if "qemu-img" in line], world.story()


def test_libvirt_keeps_a_definition_that_has_not_reached_the_other_nodes():
    world = libvirts_guest()
    with held(world, "guest add old1", "cibadmin --patch") as command:
        faults.inject(world, faults.CUT, world.nodes["n1"], command.command)
    faults.end_all(world)
    assert (command.done.rc, "old1" in list_guests(world)) == (1, False)
    world.kvmha("n1", "guest add old1", rc=0)
