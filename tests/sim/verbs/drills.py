"""kvmha drill, with the faults that the world has: a power cut, a reboot, a killed QEMU, a migration and a drain."""

from __future__ import annotations

import json

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import PASSED
from tests.sim import clusters, remedies
from tests.sim.driver import Case
from tests.sim.guests import END
from tests.sim.tools import timers
from tests.sim.verbs.backups import with_backup
from tests.sim.verbs.migration import is_drained, is_in_standby
from tests.sim.violation import Violation


def read_records(world):
    host = world.nodes["n1"].host
    files = world.nodes["n1"].files
    return [json.loads(files.read(drill_store.file_path(name))) for name in drill_store.list_ids(host)]


def is_reverted(world):
    """Tell whether no drill counts as under way."""
    return all(record["state"] not in drill_store.UNFINISHED for record in read_records(world))


def has_passed(world):
    return is_reverted(world) and any(each.get("outcome", {}).get("result") == PASSED for each in read_records(world))


def check_reverted(world):
    """Check that the runner or kvmha-lost-drill.service has left nothing of the drill."""
    timers.resume(world)
    world.settle()
    off = [f"{name} is off" for name, node in world.nodes.items() if not node.is_up]
    left = [*off, *["n2 is in standby"] * is_in_standby(world, "n2"), *["its record"] * (not is_reverted(world))]
    if left:
        raise Violation("a drill is reverted", ", ".join(left))


def make_case(words, **fields):
    line = f"drill run {words}"

    def again(world, _done):
        check_reverted(world)
        if "qemu-killed" in line and remedies.has_failures(world):
            # The drill has died before the cluster noticed the guest's end, or where its cleanup reached nobody.
            remedies.Operator(world, is_whole=True).follow_status("n1")
        return world.kvmha("n1", line)

    return Case(line, has_passed, with_backup, again=again, **fields)


@clusters.stored
def with_dead_runner():
    """The runner of a drill was killed when n2 was drained."""
    world = timers.stop(with_backup(), "kvmha-lost-drill.path")
    runner = world.start("n1", "kvmha", "drill", "run", "drain", "--node", "n2")
    assert world.wait_until(lambda: is_drained(world), 300)
    runner.end()
    world.settle()
    return world


def is_undrained(world):
    return is_reverted(world) and not is_in_standby(world, "n2")


CASES = [
    make_case("power-cut --node n2 --destructive --confirm n2", orders={"db1": [END]}, points=2),
    make_case("reboot --node n2 --destructive --confirm n2", points=2),
    make_case("qemu-killed --guest db1 --destructive --confirm db1", orders={"db1": [END]}, points=2),
    make_case("migrate --guest db1", points=2),
    make_case("drain --node n2", points=2),
    Case("drill abort", is_undrained, with_dead_runner, fails_with_two=True, points=4),
    Case("at-node drill-guard-runner {}", is_undrained, with_dead_runner, fails_with_two=True, points=4),
]
