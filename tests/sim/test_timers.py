"""The package's timers and path units do their work with no command, and are silent when there is none."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants, silence, sites
from tests.sim.pair import pair
from tests.sim.tools import timers, units
from tests.sim.tools.systemd import Systemd
from tests.sim.verbs import backups, drills
from tests.sim.verbs.migration import is_drained


def test_each_timer_of_the_package_fires_and_the_guests_get_their_backups():
    world = timers.start_all(clusters.three_nodes())
    began_at = world.wall_clock()
    world.skip_time(backups.DAY_S)
    world.sleep(600)
    world.settle()
    enabled = {name for name in units.read_installed()[1] if name.endswith(".timer")}
    for manager in (node.part(Systemd) for node in world.nodes.values()):
        assert {name for name, at in manager.stamps.items() if at > began_at} == enabled
        assert manager.system_state == "running", world.story()
    assert all(backups.read_backups(world, name) for name in ("web1", "db1")), world.story()


@pytest.mark.parametrize("build", [clusters.three_nodes, pair])
def test_an_idle_cluster_is_silent_at_every_turn_of_its_timers(build):
    world = build()
    world.part(timers.Switches).skips_idle_turns = False
    assert silence.listen(world, 900) == []


def test_a_second_site_gets_its_replica_from_the_timers():
    world = timers.start_all(sites.empty_sites())
    clusters.add_guest(world, "n1", "web1", "qcow2")
    world.sleep(900)
    world.settle()
    assert sites.read_replicas(world)["web1"].backup, world.story()


def test_a_path_unit_reverts_the_drill_of_a_dead_runner():
    world = backups.with_backup()
    runner = world.start("n1", "kvmha", "drill", "run", "drain", "--node", "n2")
    assert world.wait_until(lambda: is_drained(world), 300)
    runner.end()
    world.settle()
    assert drills.is_undrained(world), world.story()


def test_a_decision_of_the_cluster_starts_the_search_for_incidents(mocker):
    world = clusters.three_nodes()
    world.sleep(70)
    write = mocker.patch("kvmha.features.incidents.writer.write_due_reports", return_value=())
    invariants.find_partitions(world)[0].changed()
    world.sleep(70)
    write.assert_called_once()


def test_a_test_cannot_stop_a_second_timer():
    world = timers.stop(clusters.three_nodes())
    with pytest.raises(AssertionError, match="only one"):
        timers.stop(world, "kvmha-power.timer")
    with pytest.raises(AssertionError, match="lacks kvmha-power"):
        timers.leave_out(world, "kvmha-power.timer")
