"""What an interrupted command has left refuses the commands that would harm it, and is shown with its remedy."""

from __future__ import annotations

import json

import pytest

from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, pool_disks
from tests.sim import clusters, faults, invariants, pair, remedies


@clusters.stored
def stopped_guest():
    world = clusters.empty_nodes()
    clusters.add_guest(world, "n1", "db1", "qcow2")
    for line in ("guest stop db1", "disk add db1 16M pool=one", "backup run db1"):
        world.kvmha("n1", line, rc=0)
    world.settle()
    return world


def stop(note):
    return lambda root: kept_stopped.stop_resources(root, ["db1"], note=note)


def mark_disk(**changes):
    return lambda root: pool_disks.write(root, pool_disks.read(cib.read_records(root))["db1-vdb"].replace(**changes))


LINES = {
    "add": "disk add db1 16M pool=one", "grow": "disk grow db1 vdb 32M", "move": "disk move db1 vdb two",
    "remove": "disk remove db1 vdb", "other disk": "disk grow db1 vda 32M", "clone": "guest clone db1 db2",
    "rename": "guest rename db1 db3", "snapshot": "snapshot create db1", "start": "guest start db1",
    "restore": "backup restore db1", "set": "guest set db1 priority=5",
}  # fmt: skip


@pytest.mark.parametrize(
    ("mark", "remedy", "passing"),
    [
        (stop("vda"), "kvmha backup restore db1", {"restore", "set"}),
        (stop(kept_stopped.REMOVAL), "kvmha guest remove db1", {"restore", "set", "start"}),
        (stop(kept_stopped.LOGIN), "kvmha guest start db1", {"restore", "set", "start"}),
        (stop("site:b"), "kvmha site back db1", {"add", "grow", "other disk", "set"}),
        (mark_disk(work="grow", work_size=32 << 20), "kvmha disk grow db1 vdb 32M",
         {*LINES} - {"move", "remove", "clone", "rename"}),
        (mark_disk(work="remove"), "", {*LINES}),
        (mark_disk(work="create", source="/srv/shared/one/old", name="old"), "", {"rename", "grow"}),
        (lambda root: own_properties.write(root, blocks.RENAMES, {"kvmha-renames-db1": "db0 1.0"}),
         "kvmha guest rename db0 db1", {*LINES} - {"rename"}),
    ],
    ids=["restore", "removal", "login", "away", "grow", "undone removal", "an earlier guest's", "rename"],
)  # fmt: skip
def test_a_command_is_refused_with_the_remedy_or_passes(mark, remedy, passing):
    world = stopped_guest()
    pair.edit_cib(world, mark)
    for name in LINES if remedy else passing:
        done = world.kvmha("n1", f"{LINES[name]} --dry-run")
        assert done.rc == (0 if name in passing else 2), (name, done.err)
        assert name in passing or remedy in done.err, (name, done.err)


def test_without_quorum_no_refusal_advises_to_go_on_with_the_work():
    world = stopped_guest()
    pair.edit_cib(world, stop(kept_stopped.REMOVAL))
    faults.inject(world, faults.QUORUM, world.nodes["n1"])
    world.sleep(30)
    for name in {*LINES} - {"restore", "set", "start"}:
        assert "no quorum: n1 does not see n2, n3" in world.kvmha("n1", LINES[name], rc=2).err, name


def test_the_work_of_a_dead_node_is_shown_until_its_remedy_has_run():
    world = stopped_guest()

    def cut_power_in_copy(process, name):
        if "convert" in " ".join(process.argv) + name:
            world.on_step = None
            world.after(0.1, invariants.cut_power, world, world.nodes["n1"])

    world.on_step = cut_power_in_copy
    world.kvmha("n1", "disk move db1 vdb two")
    (work,) = json.loads(world.kvmha("n2", "tasks --json --guest db1", rc=1).out)["unfinished"]
    assert (work["verb"], work["disks"], work["order"]) == ("disk move", ["vdb"], "two")
    assert 0 <= world.wall_clock() - work["since"] < 600
    world.settle()
    assert not json.loads(world.kvmha("n2", "tasks --json --guest web1").out)["unfinished"]
    for verb in ("tasks", "status"):
        assert "(kvmha disk move db1 vdb two continues" in " ".join(world.kvmha("n2", verb).out.split())
    remedies.type_first(world, "n2", "unfinished")
    assert all("unfinished" not in world.kvmha("n2", verb).out for verb in ("tasks", "status"))
