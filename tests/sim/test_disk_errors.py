"""An error of a disk pauses a guest whose definition does not ask for that, and the guest goes on without a loss."""

from __future__ import annotations

import errno

import pytest

from kvmha.tools.domain import error_policy
from tests.sim import clusters, pair
from tests.sim.guests import END, STOP
from tests.sim.test_needless_restarts import NEW_BLOCK, actions, alerts, find, pass_time, pause_by
from tests.sim.verbs.guests import find_defined


def read_policies(world):
    drivers = (disk.element.find("driver") for disk in find(world, "web1").disks.values())
    return [(driver.get("error_policy"), driver.get("rerror_policy")) for driver in drivers]


def assert_nothing_waits(world):
    shown = "".join(world.kvmha("n1", line, rc=0).out for line in ("guest show web1", "guest list"))
    assert "next start" not in shown


@pytest.mark.parametrize("cluster", [clusters.three_nodes, pair.pair])
def test_a_new_disk_pauses_too_also_after_a_migration(cluster):
    world = cluster()
    world.kvmha("n1", "disk add web1 8M", rc=0)
    world.kvmha("n1", "migrate web1 n2", rc=0)
    assert read_policies(world) == [("stop", "stop")] * 3
    assert_nothing_waits(world)


def test_a_guest_of_an_earlier_release_gets_the_policy_at_its_next_start(monkeypatch):
    world = clusters.empty_nodes()
    with monkeypatch.context() as earlier:
        earlier.setattr(error_policy, "with_stop", lambda xml: xml)
        clusters.add_guest(world, "n1", "web1", "qcow2", fields="prefers=n1")
    world.kvmha("n1", "migrate web1 n2", rc=0)
    assert read_policies(world) == [(None, None)]
    defined = find_defined(world, "web1").xml
    world.guests.allow("web1", END, STOP)
    world.kvmha("n1", "guest restart web1", rc=0)
    assert (read_policies(world), find_defined(world, "web1").xml) == ([("stop", "stop")], defined)
    assert_nothing_waits(world)


def test_a_fault_that_is_over_before_the_next_monitor_costs_no_restart_and_is_reported():
    world = clusters.three_nodes()
    guest, volume = pause_by(world, errno.EIO)
    assert not guest.is_executing
    volume.refusal = 0
    pass_time(world, 40)
    assert (guest.is_executing, NEW_BLOCK in guest.read_disks()["vda"]) == (True, True)
    assert ["web1: resumed after an I/O error" in text for text in alerts(world, "storage-error")] == [True]
    assert actions(world)["level"] == "well"
