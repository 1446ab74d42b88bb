"""Bystanders, Silence and Recovery: each notices its harm, also in a story that does not ask for it."""

from __future__ import annotations

import contextlib

import pytest

from kvmha.features.reconcile import addresses
from kvmha.tools.pacemaker import cib
from tests.sim import clusters, invariants, pace, plugin, recovery, silence, stories
from tests.sim.guests import END, STOP
from tests.sim.pair import pair
from tests.sim.tools import qemu
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.violation import Violation
from tests.sim.world import World


@contextlib.contextmanager
def violated(world, pattern):
    with pytest.raises(Violation, match=f"^{pattern}"):
        yield world
    world.close()


@pytest.mark.parametrize("is_watched", [True, False])
def test_a_guest_that_no_command_has_named_ends(is_watched):
    with violated(clusters.three_nodes(), "Bystanders: db1 ends on n2") as world:
        world.guests.is_watched = is_watched
        invariants.excuse(world, world.nodes["n1"])
        world.finish(world.nodes["n2"].spawn(("virsh", "destroy", "db1")))


def test_a_host_that_no_fault_has_hit_is_fenced():
    with violated(clusters.three_nodes(), "Bystanders: n3 is switched off") as world:
        invariants.excuse(world, world.nodes["n2"])
        world.finish(world.nodes["n1"].spawn(("stonith_admin", "--reboot", "n3", "--timeout", "60")))


def test_the_death_of_a_target_does_not_excuse_a_guest_that_works_on_its_source():
    world = clusters.three_nodes()
    world.start("n1", "kvmha", "migrate", "web1", "n3")
    assert world.wait_until(lambda: qemu.running(world.nodes["n3"]), 60)
    invariants.cut_power(world, world.nodes["n3"])
    assert ("web1", END) not in world.guests.orders


def write_attribute(host):
    host.run("crm_attribute", "--lifetime", "reboot", "--name", "seen", "--update", str(host.now()), timeout=10)


def write_note(host):
    host.write(f"/var/lib/kvmha/notes/{host.now()}", "")


def patch_status(host):
    cib.apply_edit(host, lambda root: root.find("status/node_state").set("crm-debug-origin", str(host.now())))


NOISES = {
    "a coordinator is elected": patch_status,
    "the CIB of n. is written": write_attribute,
    "n3:/var/lib/kvmha/notes grows": write_note,
}


@pytest.mark.parametrize("noise", NOISES)
def test_a_timer_that_never_rests(noise, monkeypatch):
    def step(context, _say):
        return context.here != "n3" or NOISES[noise](context.host)

    with violated(clusters.three_nodes(), f"Silence: .*{noise}") as world:
        monkeypatch.setattr(addresses, "record_addresses", step)
        world.nodes["n3"].files.remove("/run/kvmha/watch.done")
        stories.end(world)


def test_the_temporary_folder_of_a_program_that_just_runs_is_no_noise():
    world = pace.slow_down(pair(), "program_s")
    trial = World.load(world.store())
    before = trial.nodes["n1"].files.names("/run")
    for each in (world, trial):
        each.start("n1", "kvmha", "status")
    assert trial.wait_until(lambda: trial.nodes["n1"].files.names("/run") != before, 120)
    trial.close()
    assert silence.listen(world, trial.clock - world.clock + 0.01) == []


def test_only_a_drained_node_may_stay_excluded():
    world = pair()
    world.guests.allow("web1", STOP)
    for line in ("guest stop web1", "drain n2", "guest start web1"):
        world.kvmha("n1", line, rc=0)
    invariants.check_nothing_left(world, ["standby"])
    world.cut_path("drbd")
    assert world.run("n1", "crm_attribute", "--node", "n2", "--name", "standby", "--update", "off").rc == 0
    with violated(world, "no hold is left: drbd-fence-web1"):
        invariants.check_nothing_left(world, ["standby"])


def test_a_configuration_with_an_error():
    with violated(clusters.three_nodes(), "Silence: the scheduler logs error: .*STONITH") as world:
        fencing = "//primitive[@class='stonith'] | //rsc_location[starts-with(@rsc, 'fence')]"
        assert world.run("n1", "cibadmin", "--delete-all", "--force", "--xpath", fencing).rc == 0
        stories.end(world)


def test_a_guest_without_a_monitor_fails_the_test_of_its_story(request):
    with violated(clusters.three_nodes(), "Recovery: db1 has no monitor") as world:
        world.nodes["n2"].part(Pacemaker).executor.cancel("db1")
        world.changed()
        plugin.end_stories(request.node)


def test_a_replica_that_does_not_connect_again():
    with violated(pair(), "Recovery: web1 has one current replica of web1-vda") as world:
        world.run("n2", "drbdadm", "disconnect", "web1-vda")
        stories.end(world)


def test_a_guest_that_comes_back_too_late():
    world = clusters.three_nodes()
    partition = world.nodes["n3"].part(Pacemaker).partition
    world.guests.allow("db1", END)
    for name in world.nodes:
        partition.set_attribute(name, "fail-count-db1#start_0", "INFINITY")
        world.after(recovery.LIMIT_S + 20, partition.set_attribute, name, "fail-count-db1#start_0", None)
    world.sleep(recovery.LIMIT_S + 30)
    world.settle()
    invariants.check_guests_run(world)
    with violated(world, "Recovery: db1 does not run"):
        recovery.check(world)
