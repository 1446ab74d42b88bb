"""What kvmha migrate and drain set in the cluster and take back, when a move fails or is interrupted."""

from __future__ import annotations

import itertools
import json
import re
import signal

import pytest

from kvmha.features.migration.pacemaker_move import PacemakerMove
from tests.sim import clusters, driver, faults, invariants, pace
from tests.sim.guests import DROP, END
from tests.sim.moments import held, held_at_call
from tests.sim.pair import edit_cib
from tests.sim.tools import libvirt_migration, timers
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.disks import pool_disks
from tests.sim.verbs.migration import is_in_standby

HOMES = {"web1": "n1", "db1": "n2"}

MIGRATE = "migrate web1 n3"

# The score of the move constraint, and the on-fail of migrate_to.
ASKED = ("INFINITY", "block")
WITHDRAWN = ("0", "block")
REMOVED = ("", "")

CLEARED = ["refresh on n2", "refresh on n3", "refresh on n1"]
"""A failure is forgotten last where the guest runs."""


class Trace:
    """The settings that the moves of web1 go through, and the refreshes between them. Steps with ``failing`` fail."""

    def __init__(self, world, failing="^$"):
        self.world = world
        self.failing = failing
        self.events = []
        self._last = self._read_settings(world)
        world.watchers.append(self._watch)
        world.on_step = self._on_step

    def _read_settings(self, world):
        paths = ("//rsc_location[@rsc='web1'][starts-with(@id, 'kvmha-')]/rule/@score",
                 "//primitive[@id='web1']//op[@name='migrate_to']/@on-fail")  # fmt: skip
        return tuple(read_cib(world, path) for path in paths)

    def _watch(self, world):
        if self._last != (settings := self._read_settings(world)):
            self.events.append(settings)
            self._last = settings

    def _on_step(self, _process, name):
        if re.search(self.failing, name):
            return True
        if self._last[0]:
            self.events += [f"refresh on {node}" for node in re.findall(r"^crm_resource --refresh .* (n\d)\b", name)]
        return False


@clusters.stored
def without_on_fail():
    """Return the three nodes, where the cluster would restart web1 after a failed migration, as with an older guest."""
    world = clusters.three_nodes()
    edit_cib(world, lambda root: root.find(".//primitive[@id='web1']//op[@name='migrate_to']").attrib.pop("on-fail"))
    return world


def read_cib(world, path):
    return invariants.find_partitions(world)[0].cib.root.xpath(f"string({path})")


def start(world, line):
    world.note(f"n1# kvmha {line}")
    return world.start("n1", "kvmha", *line.split())


def start_slow_move(world, line):
    """Type a command, and return it when the memory of web1 is on its way."""
    world.part(Habits).migrate_slowly.add("web1")
    command = start(world, line)
    assert world.wait_until(lambda: any(each.job for each in invariants.find_qemus(world)), 120)
    world.sleep(3)
    return command


def press(world, command, *numbers):
    for number in numbers:
        command.send_signal(number)
        world.sleep(1)


def check_places(world, **moved):
    world.settle()
    assert (invariants.find_places(world), invariants.find_leftovers(world)) == (HOMES | moved, [])


def test_a_move_sets_its_constraint_and_removes_it_also_when_nobody_reads_any_more():
    world = without_on_fail()
    trace = Trace(world)
    printed = json.loads(world.kvmha("n1", f"{MIGRATE} --json", rc=0).out)
    assert (printed["result"], printed["reason"], trace.events) == ("moved", "", [ASKED, REMOVED])
    command = start_slow_move(world, "migrate web1 n1")
    command.out.is_broken = command.err.is_broken = True
    world.finish(command)
    check_places(world)
    assert trace.events == [ASKED, REMOVED] * 2


def test_a_failure_is_forgotten_while_the_cluster_leaves_the_guest_alone_or_else_by_the_next_run():
    world = timers.stop(without_on_fail())
    trace = Trace(world, failing="migrate web1: memory")
    assert "web1: not migrated, still runs on n1" in world.kvmha("n1", MIGRATE, rc=1).out
    assert trace.events == [ASKED, WITHDRAWN, *CLEARED, REMOVED]
    trace.events = []
    trace.failing = "migrate web1: memory|--refresh"
    assert "web1: move constraint not removed" in world.kvmha("n1", MIGRATE, rc=1).err
    world.settle()
    assert trace.events == [ASKED, WITHDRAWN]
    trace.events = []
    trace.failing = "^$"
    assert "from n1 to n3" in world.kvmha("n1", f"{MIGRATE} --dry-run", rc=0).out
    assert trace.events == []
    world.kvmha("n1", MIGRATE, rc=0)
    assert trace.events == [*CLEARED, REMOVED, ASKED, REMOVED]
    check_places(world, web1="n3")


def test_the_next_run_clears_the_failure_of_a_killed_one_last_on_its_source():
    world = timers.stop(without_on_fail())
    world.kvmha("n1", MIGRATE, rc=0)
    trace = Trace(world, failing="migrate web1: memory 2")
    command = start_slow_move(world, "migrate web1 n1")
    command.end()
    world.settle()
    trace.failing = "^$"
    world.part(Habits).migrate_slowly.clear()
    assert "web1: migrated from n3 to n2" in world.kvmha("n1", "migrate web1 n2", rc=0).out
    assert trace.events == [ASKED, WITHDRAWN, *(f"refresh on n{number}" for number in "123"), REMOVED, ASKED, REMOVED]
    check_places(world, web1="n2")


def test_further_interruptions_do_not_leave_the_guest_half_over():
    """Without what the move has set the cluster would act on its failure, and restart the guest."""
    world = without_on_fail()
    trace = Trace(world)
    command = start_slow_move(world, MIGRATE)
    press(world, command, signal.SIGINT, signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    done = driver.finish(world, command)
    assert (done.rc, done.err.count("which is not interrupted")) == (130, 3)
    assert "web1: not migrated, still runs on n1: aborted by the operator" in done.out
    assert trace.events == [ASKED, WITHDRAWN, *CLEARED, REMOVED]
    check_places(world)


def test_an_interruption_while_the_cluster_is_asked_for_the_move_aborts_it():
    world = clusters.three_nodes()
    world.part(Habits).migrate_slowly.add("web1")
    command = start(world, MIGRATE)

    def interrupt(_world):
        if invariants.find_leftovers(world):
            world.watchers.remove(interrupt)
            command.send_signal(signal.SIGINT)

    world.watchers.append(interrupt)
    done = driver.finish(world, command)
    assert (done.rc, "still runs on n1: aborted by the operator" in done.out) == (130, True), done.out
    check_places(world)


def test_a_move_that_cannot_be_called_back_keeps_what_it_has_set(monkeypatch):
    monkeypatch.setattr(libvirt_migration, "SLOW_PART_S", 40.0)
    world = without_on_fail()
    trace = Trace(world, failing="abortJob")
    command = start_slow_move(world, MIGRATE)
    press(world, command, signal.SIGINT)
    assert "web1: still migrating" in driver.finish(world, command).err
    world.settle()
    assert (trace.events, invariants.find_places(world)["web1"]) == ([ASKED], "n3")


def interrupt_cold_move(world, step):
    """Return what a cold move has done that was interrupted while the agent took some seconds for a step."""
    world.guests.allow("web1", END)
    command = start(world, f"{MIGRATE} --cold")
    allowed = []
    path = "//primitive[@id='web1']//nvpair[@name='allow-migrate']/@value"

    def on_step(_process, name):
        if re.search(step, name):
            world.on_step = None
            allowed.append(read_cib(world, path))
            world.sleep(5)
            press(world, command, signal.SIGINT)
            world.sleep(5)

    world.on_step = on_step
    done = driver.finish(world, command)
    assert [*allowed, read_cib(world, path)] == ["false", "true"]
    return done


def test_a_guest_that_is_shut_down_for_its_move_is_started_where_it_was():
    world = clusters.three_nodes()
    done = interrupt_cold_move(world, "on n1: destroy")
    assert "web1: not migrated, runs on n1: aborted by the operator\n" in done.out
    assert "boots on n3" not in world.story()
    check_places(world)


def test_a_guest_that_starts_on_the_target_already_is_not_sent_back():
    world = clusters.three_nodes()
    assert "web1: shut down on n1 and started on n3" in interrupt_cold_move(world, "on n3: create").out
    check_places(world, web1="n3")


def test_a_drain_that_is_interrupted_twice_leaves_its_guests_where_they_are():
    world = without_on_fail()
    command = start_slow_move(world, "drain n1")
    press(world, command, signal.SIGINT, signal.SIGINT)
    done = driver.finish(world, command)
    assert (done.rc, "n1: not drained, stays in use" in done.err) == (130, True), done.err
    check_places(world)


def test_a_drain_that_is_interrupted_once_the_node_is_in_standby_says_so():
    world = clusters.three_nodes()
    with held(world, "drain n1", "crm_attribute .*standby", "crm_resource --wait") as drain:
        drain.command.send_signal(signal.SIGINT)
    assert (drain.done.rc, "n1: in standby" in drain.done.err, "stays in use" in drain.done.err) == (130, True, False)
    assert is_in_standby(world, "n1")
    invariants.check_nothing_left(world, ("standby of n1",))


def test_a_drain_whose_next_move_cannot_begin_sees_those_under_way_to_their_end():
    world = clusters.three_nodes()
    world.kvmha("n1", "migrate db1 n1", rc=0)
    patches = itertools.count(1)
    world.on_step = lambda _process, name: name.startswith("cibadmin --patch") and next(patches) == 2
    done = world.kvmha("n1", "drain n1")
    assert (done.rc != 0, "cibadmin" in done.err) == (True, True), done.err
    assert invariants.find_leftovers(world) == []
    world.settle()
    assert list(invariants.find_places(world).values()).count("n1") == 1


def test_a_move_whose_target_dies_before_it_begins_does_not_wait_for_its_timeout():
    world = clusters.three_nodes()
    with held(world, "migrate web1 n3", "cibadmin --patch") as move:
        faults.inject(world, faults.POWER, world.nodes["n3"])
    assert move.done.rc == 1
    assert "n3 went offline before the migration began" in move.done.out + move.done.err
    assert invariants.find_leftovers(world) == []


def test_a_disk_that_waits_for_the_next_start_is_no_fault_after_migrations():
    world = pool_disks()
    world.guests.allow("db1", DROP)
    world.kvmha("n1", "guest undo db1", rc=0)
    for node in ("n3", "n1"):
        world.kvmha("n1", f"migrate db1 {node}", rc=0)
        world.settle()
        assert "degraded" not in world.kvmha("n1", "status --verbose").out


@pytest.mark.parametrize(
    ("line", "target", "rc"), [("migrate web1 n2", "n3", 1), ("drain n1", "n2", 1), ("migrate web1 n3", "n3", 0)]
)
def test_a_guest_that_the_cluster_has_begun_to_migrate_gets_no_other_target(line, target, rc):
    world = clusters.three_nodes()
    world.part(pace.Pace).migration_s = 20.0
    world.events.clear()
    wish = f"<rsc_location id='cli-prefer-web1' rsc='web1' node='{target}' score='9000'/>"
    with held_at_call(world, line, PacemakerMove, "start") as command:
        assert world.run("n1", "cibadmin", "--create", "--scope", "constraints", "--xml-text", wish).rc == 0
        world.sleep(5)
    assert invariants.find_places(world)["web1"] == target
    assert "web1: boots" not in world.story()
    assert command.done.rc == rc
    assert (f"web1: the cluster has begun to migrate it to {target} meanwhile" in command.done.err) == bool(rc)
