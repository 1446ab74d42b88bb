"""Stories with the real world's time: late fencing, frozen disks, long migrations and resyncs, faults that last.

Bystanders, Recovery and Silence judge them. Each host has two guests.
"""

from __future__ import annotations

import pytest

from tests.sim import faults, invariants, pace, pair, recovery
from tests.sim.guests import END
from tests.sim.tools.services import Services
from tests.sim.violation import Violation

ALL_ON_N1 = dict.fromkeys(pair.PLACES, "n1")
ALL_ON_N2 = dict.fromkeys(pair.PLACES, "n2")


def hit(world, kind, name):
    faults.inject(world, kind, world.nodes[name])


def hit_in_migration(world, line, kind, name):
    """Type a command, and let a fault happen when the memory has been on its way for some seconds."""
    pace.slow_down(world, "migration_s")
    world.start("n1", "kvmha", *line.split())
    assert world.wait_until(lambda: list_migrating(world), 60)
    world.sleep(5)
    hit(world, kind, name)


def list_migrating(world):
    return [each.name for each in invariants.find_qemus(world) if each.job and each.job.operation == "migration out"]


def expect_places(world, places, seconds=recovery.LIMIT_S):
    """Check that the guests run there within that time, and can write."""

    def find_writing():
        return {
            each.name: each.node.name for each in invariants.find_qemus(world) if each.is_executing and not each.is_held
        }

    if not world.wait_until(lambda: find_writing() == places, seconds):
        late = sorted(name for name, _node in places.items() - find_writing().items())
        raise Violation("in time", f"after {seconds:.0f} s not at work: {', '.join(late)}")


def confirm_off(world):
    world.kvmha("n1", "cluster start --without n2 --confirm n2", rc=0)


# --------------------------------------------------------------------- fencing


def test_a_host_dies_with_its_controller_and_is_confirmed_to_be_off_after_a_week():
    world = pair.busy_pair()
    hit(world, faults.MAINS, "n2")
    world.sleep(300)
    world.skip_time(faults.WEEK_S)
    assert [each.is_held for each in invariants.find_qemus(world)] == [True, True]
    world.kvmha("n1", "guest restart web1", rc=2)
    confirm_off(world)
    expect_places(world, ALL_ON_N1)


@pytest.mark.diagnosed
def test_a_guest_with_a_service_waits_for_that_too():
    world = pair.pair()
    world.part(Services).guests["10.77.0.51"] = "web1"
    world.kvmha("n1", "guest set web1 service.probe=tcp://10.77.0.51:80 service.interval=20", rc=0)
    world.skip_time(400)
    # As an earlier version has started it: all of its QEMU waits with the disk.
    (qemu,) = invariants.find_qemus(world)
    qemu.disks["vda"].element.find("driver").set("io", "native")
    hit(world, faults.MAINS, "n2")
    world.sleep(300)
    assert "monitor web1: 190 web1: the guest agent does not answer" in world.story()
    world.part(Services).down_until["web1"] = world.clock + 75
    confirm_off(world)
    expect_places(world, {"web1": "n1"})
    world.sleep(90)


def test_a_controller_answers_again_while_the_cluster_still_tries():
    world = pair.busy_pair()
    hit(world, faults.MAINS, "n2")
    world.sleep(150)
    faults.repair_hosts(world)
    expect_places(world, ALL_ON_N1)


def test_a_controller_answers_again_when_the_cluster_has_given_up():
    world = pair.busy_pair()
    hit(world, faults.MAINS, "n2")
    world.sleep(300)
    assert "gives up fencing" in world.story()
    faults.repair_hosts(world)
    expect_places(world, ALL_ON_N1, 60)


def test_the_mains_returns_and_nobody_has_confirmed_anything():
    world = pace.slow_down(pair.busy_pair(), "boot_s")
    hit(world, faults.MAINS, "n2")
    world.sleep(300)
    faults.end_all(world)


def test_a_slow_device_decides_a_split():
    world = pace.slow_down(pair.busy_pair(), "fencing_s")
    hit(world, faults.CUT, "n2")
    world.settle()
    assert invariants.find_places(world) in (ALL_ON_N1, ALL_ON_N2)


# ------------------------------------------------------------- long migrations


def test_guests_queue_for_the_migration_limit():
    world = pace.slow_down(pair.busy_pair(), "migration_s")
    counts = set()
    world.watchers.append(lambda _world: counts.add(len(list_migrating(world))))
    assert world.run("n1", "crm_attribute", "--name", "migration-limit", "--update", "1").rc == 0
    assert world.run("n1", "crm_attribute", "--node", "n1", "--name", "standby", "--update", "on").rc == 0
    world.settle()
    assert invariants.find_places(world) == ALL_ON_N2
    assert counts == {0, 1}
    pace.speed_up(world)
    world.kvmha("n1", "undrain n1", rc=0)


def test_a_failover_queues_for_the_job_limit_while_each_program_takes_time():
    world = pace.slow_down(pair.busy_pair(), "program_s")
    assert world.run("n1", "crm_attribute", "--name", "node-action-limit", "--update", "1").rc == 0
    world.events.clear()
    hit(world, faults.POWER, "n2")
    expect_places(world, ALL_ON_N1)
    first, second = (at for at, text in world.events if "boots on n1" in text)
    assert second - first > 1


# ------------------------------------------------------- long stops and resyncs


def test_a_host_is_back_after_a_week_of_changes_and_catches_up_for_minutes():
    world = pace.slow_down(pair.busy_pair(), "resync_s")
    hit(world, faults.POWER, "n2")
    world.settle()
    world.kvmha("n1", "disk add mail 8M pool=slow", rc=0)
    world.skip_time(faults.WEEK_S)
    faults.end_all(world)


def test_the_host_with_the_last_good_copy_of_a_guest_is_put_in_standby():
    world = pair.pair()
    world.guests.allow("web1", END)
    assert world.run("n1", "drbdadm", "detach", "web1-vda").rc == 0
    assert world.run("n1", "crm_attribute", "--node", "n2", "--name", "standby", "--update", "on").rc == 0
    world.settle()
    assert pair.replica(world, "n2", "web1-vda") is None
    world.kvmha("n1", "undrain n2", rc=0)
    assert world.run("n1", "drbdadm", "adjust", "web1-vda").rc == 0


# ------------------------------------------------------------ faults that last


def test_a_full_var_disturbs_no_guest():
    world = pair.busy_pair()
    hit(world, faults.FULL_VAR, "n1")
    world.skip_time(86_400)
    world.kvmha("n2", "migrate web1 n2", rc=0)


def test_a_host_dies_while_var_of_the_other_is_full():
    world = pair.busy_pair()
    hit(world, faults.FULL_VAR, "n1")
    hit(world, faults.POWER, "n2")
    expect_places(world, ALL_ON_N1, 20)
