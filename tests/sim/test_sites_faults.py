"""Whatever ends a switch or a way back, and whichever way a person then goes: no guest runs twice, nothing is lost.

The driver repeats the same command. Here another one follows, from each state that the records of the sites go through.
"""

from __future__ import annotations

import functools
import itertools
import json
import random

import pytest

from kvmha.policy.sites.site_switch import GIVEN_UP
from kvmha.store import blocks
from kvmha.tools.pacemaker import absences, cib
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, faults, invariants, sites
from tests.sim.faults import ERROR, KILL, LINE
from tests.sim.guests import END, REWIND
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.verbs.sites import (
    BACK,
    GUEST,
    LOST,
    SWITCH,
    check_stays,
    is_back,
    is_switched,
    let_home_return,
    list_aside,
    read_flushed,
    replicated,
    switched,
    without_home,
)  # fmt: skip

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

WATCH = "site watch"


def start(world, line):
    world.guests.allow(GUEST, REWIND if line == LOST else END)
    world.note(f"# kvmha {line}")
    return world.start("n1" if line == WATCH else "b1", "kvmha", *line.split())


def describe_records(world):
    """Return what the sites record of the guest, without times and ids."""
    replica = sites.read_replicas(world)[GUEST]
    parts = []
    for partition in invariants.find_partitions(world):
        values = own_properties.read(cib.parse(partition.cib.text_on_disk), blocks.ABSENCES)
        absence = absences.parse_absence(values, replica.uuid)
        parts += [absence.is_away, bool(absence.at), bool(absence.next_at), absence.is_kept]
        parts.append([guest.is_kept_stopped for guest in invariants.defined_guests(partition)])
    return replica.state, replica.stage, bool(replica.next_backup), parts


def run_until(world, line, is_moment, fault):
    """Run a command with a fault before the first change of a configuration for which the function is true."""
    command = start(world, line)

    def on_step(process, name):
        if process.origin is not command or not name.startswith("cibadmin --patch") or not is_moment():
            return False
        world.on_step = None
        world.note(f"FAULT: {fault} before {process.node.name} changes {describe_records(world)}")
        # What the command has asked of the other site dies with it.
        while fault == KILL and process:
            process.end()
            process = process.parent
        return fault != KILL and faults.inject(world, fault, command.node, command)

    world.on_step = on_step
    world.note_end(world.finish(command))
    world.settle()
    world.on_step = None
    faults.end_all(world)
    return world


@functools.cache
def find_moments(build, line):
    """Return the numbers of those changes of a configuration by which a command leaves a state of the records."""
    world = build()
    seen = []
    run_until(world, line, lambda: seen.append(describe_records(world)), None)
    seen.append(describe_records(world))
    return [number for number, (state, following) in enumerate(zip(seen, seen[1:])) if state != following]


def interrupt(build, line, number, fault):
    count = itertools.count()
    return run_until(build(), line, lambda: next(count) == number, fault)


def go(world, line):
    """Switch, or go back; the guest has to arrive, and to stay there."""
    world.guests.allow(GUEST, END)
    expect(world, "b1", line)
    assert (is_back if line == BACK else is_switched)(world), world.story()
    check_stays(world)


# ------------------------------------------------------------------- the ways on


def take_back(world, _line):
    go(world, BACK)
    go(world, SWITCH)


def call_off(world, _line):
    if sites.read_replicas(world)[GUEST].stage in GIVEN_UP:
        assert "has been given back" in world.kvmha("b1", SWITCH, rc=2).err
        go(world, BACK)
    go(world, SWITCH)


def take_after_loss(world):
    """Take the guest after a loss: it loses records only if that was quoted, and the home keeps those."""
    sites.lose(world, HOME)
    flushed = read_flushed(world)
    is_quoted = json.loads(expect(world, "b1", f"{LOST} --dry-run --json").out)["losses"][GUEST] > 0
    world.guests.allow(GUEST, *[REWIND] * is_quoted)
    expect(world, "b1", LOST)
    sites.give_power(world, HOME)
    sites.watch(world)
    assert is_switched(world), world.story()
    assert not is_quoted or flushed in list_aside(world) + [each for _, each in sites.read_backups(world, STANDBY)]
    check_stays(world)


def lose_home(world, _line):
    take_after_loss(world)
    go(world, BACK)


def take_again(world, _line):
    expect(world, "b1", LOST)
    let_home_return(world)
    go(world, BACK)


@clusters.stored
def wrong_loss():
    """The line was only cut, and is back: web1 runs at both sites, as the manual warns, and each has its own records.

    The invariants know one copy of a guest, so the copies write no more by themselves.
    """
    world = replicated()
    world.cut_line()
    world.watchers, world.only_at_home = [sites.check_replicas], read_flushed(world)
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", LOST)
    world.guests.end_orders(invariants.find_qemus(world))
    for each in invariants.find_qemus(world):
        if each.node.site == STANDBY:
            world.guests.write(each)
    world.cut_line(False)
    assert sites.find_sites(world, GUEST) == [HOME, STANDBY]
    return world


def keep_aside(world, _line):
    go(world, BACK)
    assert world.only_at_home in list_aside(world)


STORIES = [
    # Where it begins, the command, the way on, and the states that it leaves; an ordinary test tries those of the last.
    (replicated, SWITCH, take_back, 10, {3: ERROR, 4: KILL}),
    (switched, BACK, call_off, 12, {6: KILL, 8: ERROR}),
    (replicated, SWITCH, lose_home, 10, {7: KILL}),
    (switched, BACK, lose_home, 12, {10: KILL}),
    (without_home, LOST, take_again, 3, {1: KILL}),
    (wrong_loss, WATCH, keep_aside, 3, {1: KILL}),
    (wrong_loss, BACK, keep_aside, 15, {3: KILL}),
    (replicated, SWITCH, go, 10, {}),
    (switched, BACK, go, 12, {}),
]

RARE = pytest.mark.slow(rare="the states and faults that the ordinary tests leave out")


@pytest.mark.parametrize(
    ("build", "line", "way_on", "count", "index", "fault"),
    [
        pytest.param(
            build, line, way_on, count, index, fault, marks=() if chosen.get(index) == fault else RARE,
            id=f"{build.__name__}-{line.split()[1]}-{way_on.__name__}-{index}-{fault}",
        )
        for build, line, way_on, count, chosen in STORIES
        for index in range(count)
        for fault in (KILL, ERROR, LINE)
    ],
)  # fmt: skip
def test_each_way_on_from_an_interrupted_command(build, line, way_on, count, index, fault):
    moments = find_moments(build, line)
    assert len(moments) == count
    way_on(interrupt(build, line, moments[index], fault), line)


@pytest.mark.slow(rare="long series of interrupted commands")
@pytest.mark.parametrize("seed", range(6))
def test_any_order_of_commands_faults_and_late_messages(seed):
    chance = random.Random(seed)
    world = replicated()
    for _ in range(15):
        if sites.list_messages(world) and chance.random() < 0.3:
            sites.deliver(world, chance.choice(sites.list_messages(world)))
        line = chance.choice((SWITCH, BACK, WATCH, SWITCH, BACK, LOST))
        if line == LOST:
            take_after_loss(world)
        else:
            run_until(world, line, lambda: chance.random() < 0.1, chance.choice((KILL, ERROR, LINE)))
    go(world, BACK)
