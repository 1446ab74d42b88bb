"""Claims and tasks, among commands that are killed, nodes that die, and clusters without ssh."""

from __future__ import annotations

import json
import re
import signal

import pytest

from kvmha.store.files import OWN_CLAIMS, TASKS
from tests import replies
from tests.conftest import CHECKOUT
from tests.sim import clusters, driver, faults, invariants
from tests.sim.guests import STOP
from tests.sim.moments import Held, held
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.verbs import power, updates
from tests.sim.verbs.disks import is_in_pool, stopped_guest

MOVE = "disk move web1 vda one"
COPY = "qemu-img convert"
GROW = "disk grow web1 vdb 32M"

MIGRATE = "migrate db1 n3"


def list_tasks(world, node="n3", options="", rc=0):
    found = json.loads(world.kvmha(node, f"tasks --json {options}", rc=rc).out)["tasks"]
    return [(task["verb"], task["node"], task["result"]) for task in found]


def without_ssh(world):
    for node in world.nodes.values():
        node.missing_programs = {*node.missing_programs, "ssh"}
    return world


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_second_command_is_refused_with_the_name_of_the_first(node):
    world = stopped_guest()
    with held(world, MOVE, COPY) as move:
        for line in ("migrate web1 n3", "migrate web1 n3 --dry-run"):
            message = world.kvmha(node, line, rc=2).err
            assert f"web1: another command works on it: disk move by root on n1, process {move.command.pid}" in message
            assert message.endswith("; nothing was changed\n")
        world.kvmha(node, "disk grow db1 vda 32M", rc=0)
    assert move.done.rc == 0
    world.kvmha(node, GROW, rc=0)


@pytest.mark.parametrize("first", ["n1", "n2"])
def test_of_two_commands_that_claim_at_the_same_moment_one_goes_on(first):
    world = without_ssh(clusters.three_nodes())
    second = {"n1": "n2", "n2": "n1"}[first]
    with held(world, MIGRATE, "kvmha-claims --update", node=first) as migration:
        other = world.start(second, "kvmha", "migrate", "db1", "n1")
        world.wait_until(lambda: world.nodes[second].files.find(OWN_CLAIMS.path), 1.0)
    assert (migration.done.rc, world.finish(other).rc) == (2, 0)
    assert invariants.find_places(world)["db1"] == "n1"


def test_two_commands_that_see_each_other_do_not_both_give_way():
    world = without_ssh(clusters.three_nodes())
    waiting = []

    def meet(process, name):
        for words in ("--update", "--query"):
            if (
                words in name
                and "kvmha-claims" in name
                and waiting.count((process, "--update")) == (words == "--query")
            ):
                waiting.append((process, words))
                world.wait_until(lambda words=words: [each for _, each in waiting].count(words) >= 2)

    world.on_step = meet
    both = [world.start(node, "kvmha", "migrate", "db1", "n3") for node in ("n1", "n2")]
    assert [world.finish(process).rc for process in both] == [0, 2]


def test_a_claim_changes_neither_the_configuration_nor_the_status_of_the_cluster():
    world = stopped_guest()
    cib = world.nodes["n1"].part(Pacemaker).partition.cib
    before = cib.text
    world.kvmha("n1", "disk grow web1 vda 1M", rc=2)
    assert cib.text == before


@pytest.mark.parametrize("verb", ["snapshot create", "backup run"])
def test_a_command_that_the_guests_node_carries_out_has_its_user(verb):
    world = clusters.three_nodes()
    other = next(node for node in world.nodes if node != invariants.find_places(world)["db1"])
    assert world.run(other, "env", "SUDO_USER=ann", "kvmha", *verb.split(), "db1").rc == 0
    found = json.loads(world.kvmha(other, "tasks --guest db1 --json").out)["tasks"]
    assert (found[0]["verb"], found[0]["user"]) == (verb, "ann")


def test_each_command_leaves_another_mark_on_all_nodes():
    world = stopped_guest()
    marks = set()
    for _ in range(3):
        marks.add(world.run("n2", "attrd_updater", "--query", "--all", "--name", "kvmha-claims").out)
        world.kvmha("n1", "disk grow web1 vda 1M", rc=2)
    assert len(marks) == 3


def test_the_claim_of_a_killed_command_ends_at_once_where_its_node_can_be_asked():
    world = stopped_guest()
    with held(world, MOVE, COPY) as move:
        move.command.end()
    world.kvmha("n2", MOVE, rc=0)
    assert list_tasks(world)[:2] == [("disk move", "n2", "done"), ("disk move", "n1", "killed")]
    invariants.cut_power(world, world.nodes["n1"])
    faults.end_all(world)
    assert "killed (the same command continues it)" in world.kvmha("n3", "tasks").out


def test_without_ssh_the_timer_ends_the_claim_of_a_killed_command():
    world = without_ssh(clusters.three_nodes())
    with held(world, MIGRATE, "cibadmin --query") as migration:
        migration.command.end()
    assert "if that command has died, run kvmha tasks on n1 to end its claim" in world.kvmha("n2", MIGRATE, rc=2).err
    assert re.search("(?m)^Wants=.*kvmha-claims", (CHECKOUT / "packaging/systemd/kvmha-snapshot.service").read_text())
    assert world.run("n1", "systemctl", "start", "kvmha-claims.service").rc == 0
    world.settle()
    world.kvmha("n2", MIGRATE, rc=0)


def test_a_claim_hinders_no_failover_and_ends_with_its_node():
    world = clusters.three_nodes()
    with held(world, MOVE, "blockCopy"):
        faults.inject(world, faults.POWER, world.nodes["n1"], None)
    assert invariants.find_places(world)["web1"] != "n1"
    world.kvmha("n2", "migrate web1 n2 --override" if invariants.find_places(world)["web1"] == "n3" else
                "migrate web1 n3 --override", rc=0)  # fmt: skip
    assert "n1: cannot be asked" in world.kvmha("n2", "tasks", rc=1).err
    faults.end_all(world)
    assert ("disk move", "n1", "node died") in list_tasks(world)


def test_a_guest_is_stopped_under_any_claim():
    world = clusters.three_nodes()
    world.guests.allow("web1", STOP)
    with held(world, MOVE, "blockCopy") as move:
        world.kvmha("n2", "guest stop web1", rc=0)
    assert move.done.rc == 1
    world.kvmha("n1", MOVE, rc=0)


@pytest.mark.parametrize("first", ["drain n1", "migrate web1 n2"])
def test_a_drain_is_refused_during_any_other_migration(first):
    world = clusters.three_nodes()
    with held(world, first, "cibadmin --patch", "crm_mon"):
        assert "another command migrates guests" in world.kvmha("n3", "drain n2", rc=2).err
    driver.check_end(world, leaves=("standby of n1",))


def test_a_forced_drain_waits_for_a_migration():
    world = clusters.three_nodes()
    with held(world, "migrate web1 n2", "cibadmin --patch"):
        drain = world.start("n3", "kvmha", "drain", "n2", "--override")
        assert not world.wait_until(lambda: not drain.is_alive, 20)
    assert drain.rc == 0
    assert "n2" not in invariants.find_places(world).values()


def test_a_drain_the_gates_and_the_status_know_of_a_claim():
    world = clusters.three_nodes()
    with held(world, "disk grow db1 vda 32M", "blockResize", node="n3"):
        assert "db1: another command works on it: disk grow" in world.kvmha("n1", "drain n2", rc=2).err
        assert replies.ask(world, "n3", "node-readiness")["operations"] == {"db1": "disk grow"}
        assert "disk grow by root on n3" in world.kvmha("n1", "status").out


def test_a_step_on_another_node_is_not_refused_by_its_own_command():
    world = stopped_guest()
    with held(world, "migrate db1 n3", "cibadmin --query"):
        (task,) = json.loads(world.kvmha("n1", "tasks --json --limit 0", rc=0).out)["tasks"]
        words = ("kvmha", "disk", "grow", "db1", "vda", "32M")
        assert [world.run("n2", "env", f"KVMHA_TASK={name}", *words).rc for name in ("other", task["id"])] == [2, 0]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
@pytest.mark.parametrize(("step", "left"), [("crm_mon", "nothing was changed"), (COPY, "the same command continues")])
def test_an_interrupted_command_says_what_it_leaves(number, step, left):
    world = stopped_guest()
    with held(world, MOVE, step) as move:
        move.command.send_signal(number)
    assert move.done.rc == 130
    assert move.done.err.startswith(f"kvmha: web1: disk move was interrupted ({left}")
    assert list_tasks(world)[0] == ("disk move", "n1", "interrupted")
    assert not world.nodes["n1"].files.find(OWN_CLAIMS.path)


def test_tasks_are_those_of_all_nodes_with_the_running_ones_first():
    world = stopped_guest()
    with held(world, MOVE, COPY):
        world.sleep(1)
        world.kvmha("n2", "disk grow db1 vda 32M", rc=0)
        world.sleep(1)
        world.kvmha("n3", GROW, rc=2)
        world.kvmha("n3", "disk grow db1 vda 64M --dry-run", rc=0)
        running = ("disk move", "n1", "running")
        refused = ("disk grow", "n3", "refused")
        assert list_tasks(world, options="--limit 2") == [running, refused, ("disk grow", "n2", "done")]
        assert list_tasks(world, options="--guest web1 --limit 1") == [running, refused]
        assert list_tasks(without_ssh(world), options="--limit 1", rc=1) == [running, refused]


def test_a_task_has_no_password_of_an_address():
    world = clusters.three_nodes()
    world.kvmha("n1", "guest import ssh://root:geheim@n2/101", rc=2)
    assert "ssh://...@n2/101" in world.kvmha("n1", "tasks").out
    assert not [
        path for path, file in world.nodes["n1"].files.walk(TASKS.path) if b"geheim" in getattr(file, "content", b"")
    ]


def test_the_shutdown_and_the_start_of_the_cluster_are_tasks():
    world = clusters.three_nodes()
    world.kvmha("n1", "cluster start", rc=0)
    assert "nothing was changed" not in world.kvmha("n1", "cluster start --without n2", rc=2).err
    for name in ("web1", "db1"):
        world.guests.allow(name, STOP)
    world.kvmha("n2", f"{power.SHUT_DOWN} --dry-run", rc=0)
    world.kvmha("n2", power.SHUT_DOWN, rc=0)
    world.settle()
    for node in world.nodes.values():
        node.power_on()
    world.settle()
    starts = [("cluster start", "n1", "refused"), ("cluster start", "n1", "done")]
    assert list_tasks(world, options="--limit 3") == [("cluster shutdown", "n2", "done"), *starts]


def test_a_full_disk_under_the_tasks_fails_no_command():
    world = stopped_guest()
    before = list_tasks(world)
    world.on_step = lambda _process, name: name.startswith(f"write {TASKS.path}")
    world.kvmha("n1", MOVE, rc=0)
    assert is_in_pool("web1", "vda", "one")(world)
    assert list_tasks(world) == before


def test_an_update_waits_for_a_command_that_has_begun_on_its_node_since_the_gates():
    world = updates.outdated("pacemaker")
    update = Held(world, "n1", "update run --node n3", ["--name standby"])
    world.wait_until(lambda: not update.steps, 600)
    with held(world, "disk grow db1 vda 32M", "cibadmin --query", node="n3") as grow:
        update.is_released = True
        assert not world.wait_until(lambda: not world.nodes["n3"].part(Pacemaker).is_running, 200)
    assert (grow.done.rc, update.command.rc) == (0, 0)


def test_a_shutdown_ends_the_commands_on_guests():
    world = stopped_guest()
    world.guests.allow("db1", STOP)
    move = Held(world, "n1", MOVE, [COPY])
    world.wait_until(lambda: not move.steps, 600)
    world.kvmha("n2", power.SHUT_DOWN, rc=0)
    world.settle()
    assert "disk move was interrupted" in move.command.err.text()
