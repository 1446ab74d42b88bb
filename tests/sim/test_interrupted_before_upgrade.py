"""A command that was killed before an upgrade is continued after it.

recorded/interrupted-29fb8672.json has the records that the code of that commit left in this simulation, when it was
killed at these steps. Here today's command is killed there, for the images, jobs and backups, and then gets those.
"""

from __future__ import annotations

import json
import re

import pytest

from tests.conftest import CHECKOUT
from tests.sim import driver, invariants
from tests.sim.moments import held
from tests.sim.verbs import find_cases
from tests.sim.verbs.guests import IMPORT, SOURCE

RECORDED = CHECKOUT / "tests/sim/recorded/interrupted-29fb8672.json"

COPY = "qemu-img convert"
WRITE = "cibadmin --patch"

KILLED_BEFORE = {
    "disk move web1 vda one (stopped)": [COPY],
    "disk move db1 vda one": ["blockCopy", WRITE, WRITE],
    "disk add db1 16M pool=one": ["attachDevice"],
    "guest create new1 memory=1G vcpu=1 network=none disk=16M pool=one": [COPY],
    "guest clone db1 new1 pool=two (stopped)": [COPY],
    IMPORT: [COPY, WRITE, WRITE],
    "guest rename db1 db2": [WRITE, WRITE],
    "backup restore web1 --confirm web1": ["NBD: write .*vdb"],
    "backup restore web1 --new web2 pool=one": ["NBD: write .*vdb"],
    "site switch web1": ['"question":"leave"', "NBD: write .*vdb"],
}

RECORDS = re.compile("kvmha-(disk-|renames-|replica-|absence-|leaving$)")

BY_CHANCE = ("id", "source", "backup", "next_backup", "turn", "at", "made_at", "first_at", "pulled_at", "switched_at")
"""The random names and the times in a record, which have to be those of this run."""


def find_records(world):
    """Return the records by their cluster's first node and their name."""
    return {
        f"{partition.members[0].node.name} {pair.get('name')}": pair
        for partition in invariants.find_partitions(world)
        for pair in partition.cib.root.iterfind("configuration//nvpair")
        if RECORDS.match(pair.get("name"))
    }


def kill(words):
    case = next(case for case in find_cases() if str(case).startswith(words))
    world = case.world()
    for name, orders in case.orders.items():
        world.guests.allow(name, *orders)
    if words == IMPORT:
        # Its record has a digest of this.
        world.nodes["n1"].files.get(SOURCE).changed_at = 1.0
    with held(world, case.line, *KILLED_BEFORE[words], node=case.node) as first:
        first.command.end()
    return case, world


def put_old_records(world, old):
    pairs = find_records(world)
    assert pairs.keys() == old.keys()
    for name, record in old.items():
        if isinstance(record, dict):
            own = json.loads(pairs[name].get("value"))
            record = json.dumps(record | {key: own[key] for key in BY_CHANCE if key in record})
        pairs[name].set("value", record)
    for partition in invariants.find_partitions(world):
        partition.cib.touch(configuration=True)
        partition.configuration_changed()
    world.settle()


@pytest.mark.parametrize("words", KILLED_BEFORE)
def test_the_same_command_continues_from_the_records_of_the_older_release(words):
    case, world = kill(words)
    put_old_records(world, json.loads(RECORDED.read_text())[words])
    steps = []
    world.on_step = lambda _process, name: steps.append(name)
    world.kvmha(case.node, case.line, rc=0)
    world.settle()
    world.on_step = None
    assert case.is_done(world)
    assert not [
        name for name, pair in find_records(world).items() if '"work"' in pair.get("value") or "renames" in name
    ]
    if words == IMPORT:
        assert not any(COPY in step for step in steps), "what was copied is copied again"
    driver.check_end(world, case.leaves)
