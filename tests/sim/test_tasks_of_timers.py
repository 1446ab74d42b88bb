"""A timer or a service leaves a task when it has changed something, and only then."""

from __future__ import annotations

import json

from kvmha.actions.command_frame import tasks
from kvmha.store.files import POWER_ON_NOTES, TASK_LOCKS, TASKS
from tests.sim import clusters, faults
from tests.sim.moments import held
from tests.sim.tools import timers
from tests.sim.verbs import cluster


def list_tasks(world, verb):
    found = json.loads(world.kvmha("n1", "tasks --json").out)["tasks"]
    return [(task["user"], task["details"], task["result"]) for task in found if task["verb"] == verb]


def kill_migration(world):
    with held(world, "migrate db1 n3", "^cibadmin --patch", "^crm_mon") as migration:
        migration.command.end()


def test_a_run_with_nothing_to_do_writes_nothing():
    world = clusters.three_nodes()
    steps = []
    world.on_step = lambda _process, name: steps.append(name)
    for line in ("cluster watch", "cluster start --due", "fence power-on", "drbd verify --all"):
        world.kvmha("n1", line, rc=0)
    assert not [step for step in steps if TASKS.path in step or TASK_LOCKS.path in step]


def test_the_watch_names_what_it_has_repaired():
    world = clusters.three_nodes()
    kill_migration(world)
    timers.wait_for_watch(world)
    world.sleep(120)
    assert list_tasks(world, "cluster watch") == [(tasks.TIMER, "left constraint", tasks.DONE)]


def test_the_timer_of_a_pair_leaves_one_task_for_its_delay():
    world = cluster.wrong_survivor()
    for node in (*world.nodes, *world.nodes):
        world.kvmha(node, "survivor --apply --if-coordinator", rc=0)
        world.settle()
    assert list_tasks(world, "survivor") == [(tasks.TIMER, "n2", tasks.DONE)]


def test_a_node_that_stays_off_is_a_failed_task_and_a_full_disk_hides_no_answer():
    world = clusters.three_nodes()
    n1 = world.nodes["n1"]
    n1.files.put(f"{POWER_ON_NOTES.path}/n4", "0")
    assert "n4: may still be off" in world.kvmha("n1", "fence power-on", rc=1).out
    assert list_tasks(world, "fence power-on") == [("root", "n4", tasks.FAILED)]
    n1.files.put(f"{POWER_ON_NOTES.path}/n4", "0")
    faults.inject(world, faults.FULL_VAR, n1)
    assert "n4: may still be off" in world.kvmha("n1", "fence power-on", rc=1).out
    assert "no drill is running" in world.kvmha("n1", "drill abort", rc=0).out
