"""A person's order cuts no guest's power unasked, and begins no stop that would get a node fenced."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker.cib import target_role
from kvmha.tools.qemu import qemu_process
from tests.sim import clusters, faults, invariants
from tests.sim.guest_stories import edit_cib, read_cib
from tests.sim.guests import END, STOP
from tests.sim.moments import held
from tests.sim.pace import Pace
from tests.sim.pair import fill_pool, pair
from tests.sim.refusals import assert_refused, kill_before
from tests.sim.test_full_pools import load_module, paused_pair
from tests.sim.test_needless_restarts import actions, find, pass_time, served
from tests.sim.tools import libvirt_xml
from tests.sim.tools.lvm import Lvm
from tests.sim.tools.qemu import Habits
from tests.sim.tools.services import Services

ORDERS = {
    "guest stop db1": "guest stop db1 --force",
    "guest restart db1": "guest restart db1 --force",
    "guest remove db1 --confirm db1": "guest remove db1 --force --confirm db1",
    "migrate db1 n3 --cold": "migrate db1 n3 --cold --cut-power",
}
"""Each with the command that does not ask the guest."""

AFTER_THE_SHUTDOWN = ("setMetadata", "setMetadata", "crm_mon")


def list_ends(world, name="db1"):
    return [text.partition("(")[2].rstrip(")") for _at, text in world.events if text.startswith(f"{name}: ends on")]


def read_mark(qemu):
    return qemu_process.parse_shutdown_mark(libvirt_xml.write(qemu.definition))


def deaf():
    world = clusters.three_nodes()
    world.part(Habits).ignore_power_button.add("db1")
    return world


@pytest.mark.parametrize("line", ORDERS)
def test_a_guest_gets_more_time_than_the_clusters_own_stop_has(line):
    world = clusters.three_nodes()
    world.part(Pace).shutdown_s = 100
    world.guests.allow("db1", STOP)
    out = world.kvmha("n1", line, rc=0).out
    assert "db1: shutting down on n2 (waiting for 180 s at most)\n" in out
    assert "power" not in out
    assert list_ends(world) == ["shutdown"]


@pytest.mark.parametrize(("line", "forced"), ORDERS.items())
def test_a_guest_that_does_not_shut_down_runs_on_until_its_power_is_cut_by_order(line, forced):
    world = deaf()
    qemu = find(world, "db1")
    before = read_cib(world).resource("db1")
    began = world.clock
    done = world.kvmha("n1", line, rc=1)
    assert "has not shut down within 180 s, and runs on" in done.out + done.err
    assert f"kvmha {forced} cuts its power" in done.out + done.err
    assert 179 < world.clock - began < 190
    assert (qemu.is_executing, read_mark(qemu), read_cib(world).resource("db1")) == (True, "", before)
    assert actions(world)["level"] == "well"

    world.guests.allow("db1", STOP)
    began = world.clock
    assert "db1: cutting its power on n2" in world.kvmha("n1", forced, rc=0).out
    assert (list_ends(world), world.clock - began < 30) == (["destroyed"], True)


def test_a_guest_on_drbd_is_waited_for_too_and_moves_without_a_loss():
    world = pair()
    world.part(Pace).shutdown_s = 100
    world.guests.allow("web1", END)
    assert "outage 10" in world.kvmha("n2", "migrate web1 n2 --cold", rc=0).out
    assert (list_ends(world, "web1"), invariants.find_places(world)) == (["shutdown"], {"web1": "n2"})


def test_a_guest_that_shuts_down_too_late_boots_again_and_its_shutdown_time_gives_it_longer():
    world = clusters.three_nodes()
    world.part(Pace).shutdown_s = 200
    world.guests.allow("db1", STOP)
    qemu = find(world, "db1")
    world.kvmha("n1", "guest stop db1", rc=1)
    world.sleep(40)
    assert (list_ends(world), qemu.is_live, qemu.is_executing) == (["shutdown"], True, True)
    world.kvmha("n1", "guest set db1 shutdown_time=210", rc=0)
    assert "waiting for 240 s at most" in world.kvmha("n1", "guest stop db1", rc=0).out
    assert list_ends(world) == ["shutdown", "shutdown"]


@pytest.mark.parametrize("options", ["--cold", "--cold --override"])
def test_a_drain_leaves_the_node_in_use_with_a_guest_that_does_not_shut_down(options):
    world = deaf()
    world.kvmha("n1", "guest set db1 options.migration_mode=cold", rc=0)
    done = world.kvmha("n1", f"drain n2 {options}", rc=1)
    assert "kvmha guest stop db1 --force cuts its power" in done.out
    assert "(it is not in standby)" in done.out
    assert (list_ends(world), find(world, "db1").is_executing) == ([], True)
    world.guests.allow("db1", END)
    world.kvmha("n1", "drain n2 --cold --cut-power", rc=0)
    assert list_ends(world) == ["destroyed"]
    world.kvmha("n1", "undrain n2", rc=0)


def test_a_drain_with_override_waits_for_a_guest_that_no_node_can_take():
    world = deaf()
    world.kvmha("n1", "guest set db1 nodes=n2 --override", rc=0)
    assert "db1: has not shut down" in world.kvmha("n1", "drain n2 --override", rc=1).err
    assert list_ends(world) == []
    world.part(Habits).ignore_power_button.clear()
    world.part(Pace).shutdown_s = 100
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "drain n2 --override", rc=0)
    assert list_ends(world) == ["shutdown"]
    world.kvmha("n1", "undrain n2", rc=0)


def test_the_service_check_does_not_restart_a_guest_for_which_a_command_waits():
    world = served()
    world.kvmha("n1", "guest set web1 shutdown_time=700", rc=0)
    world.guests.allow("web1", STOP)
    world.part(Pace).shutdown_s = 600
    world.part(Services).down_until["web1"] = world.clock + 600
    with held(world, "guest stop web1", "reboot", "reboot") as command:
        pass_time(world, 500)
    assert (command.done.rc, list_ends(world, "web1")) == (0, ["shutdown"])
    assert "web1: http" not in world.story()


def test_the_pause_after_the_shutdown_is_no_failure():
    world = clusters.three_nodes()
    world.kvmha("n1", "guest set db1 options.on_paused=failed", rc=0)
    world.guests.allow("db1", STOP)
    qemu = find(world, "db1")
    with held(world, "guest stop db1", *AFTER_THE_SHUTDOWN) as command:
        pass_time(world, 20)
        assert (find(world, "db1"), qemu.is_executing) == (qemu, False)
    assert command.done.out.endswith("db1: shut down\ndb1: stopped\n")


def test_a_guest_boots_again_if_the_command_dies_between_its_shutdown_and_the_stop():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    qemu = find(world, "db1")
    kill_before(world, "guest stop db1", *AFTER_THE_SHUTDOWN)
    pass_time(world, 90)
    assert (qemu.is_live, qemu.is_executing, read_mark(qemu)) == (True, True, "")


def test_a_pause_after_the_death_of_such_a_command_lasts():
    world = deaf()
    with held(world, "guest stop db1", "reboot") as command:
        command.command.end()
        world.kvmha("n1", "guest pause db1", rc=0)
    pass_time(world, 60)
    assert not find(world, "db1").is_executing


def test_a_stop_is_not_ordered_while_a_node_that_was_lost_during_the_wait_is_not_fenced():
    world = clusters.three_nodes()
    world.guests.allow("web1", STOP)
    with held(world, "guest stop web1", *AFTER_THE_SHUTDOWN) as command:
        faults.inject(world, faults.MAINS, world.nodes["n3"], None)
        world.sleep(15)
    assert command.done.rc == 1
    assert "web1: has shut down, and boots again: n3: waiting to be fenced" in command.done.err


def test_force_ends_the_wait_of_another_stop():
    world = deaf()
    world.guests.allow("db1", STOP)
    with held(world, "guest stop db1", "reboot", "reboot") as command:
        world.kvmha("n3", "guest stop db1 --force", rc=0)
    assert command.done.rc == 0
    assert "its power was cut" in command.done.out


@pytest.mark.parametrize("line", ORDERS)
def test_a_paused_guest_is_refused_as_it_would_only_lose_its_power(line):
    world = clusters.three_nodes()
    world.kvmha("n1", "guest pause db1", rc=0)
    world.settle()
    assert_refused(world, line, "db1: is paused (user), so it cannot shut down (kvmha guest resume db1 resumes it")


def test_a_stop_that_the_cluster_makes_already_is_announced_with_the_time_that_it_takes():
    world = deaf()
    world.guests.allow("db1", STOP)
    edit_cib(world, lambda root: target_role.write(root, "db1", target_role.STOPPED))
    began = world.clock
    out = world.kvmha("n1", "guest stop db1", rc=0).out
    assert "the cluster shuts it down on n2, and cuts its power after 70 s" in out
    (ended,) = (at for at, text in world.events if text.startswith("db1: ends"))
    assert 68 <= ended - began <= 73


def test_a_guest_that_runs_is_removed_only_with_its_name():
    world = clusters.three_nodes()
    assert world.kvmha("n1", "guest remove db1 --dry-run", rc=0)
    assert "--confirm db1 confirms it" in world.kvmha("n1", "guest remove db1", rc=2).err
    assert_refused(world, "guest remove db1 --confirm web1", "not confirmed: web1 is not db1")
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    assert json.loads(world.kvmha("n1", "guest remove db1 --json", rc=0).out)["name"] == "db1"


# ------------------------------------------------------------------ full pools

FULL = "vg0/pool on n1 is full, so a stop would hang and get n1 fenced (first run lvextend --size +SIZE vg0/pool on"


@pytest.mark.parametrize(
    "line",
    [
        "guest stop web1",
        "guest stop web1 --force",
        "guest restart web1 --override",
        "guest remove web1 --confirm web1",
        "migrate web1 n2 --cold",
        "drain n1 --override",
    ],
)
def test_no_stop_begins_in_a_full_pool(line):
    world = load_module(pair())
    fill_pool(world, "n1", 100)
    for options in (" --dry-run", ""):
        assert FULL in world.kvmha("n2", line + options, rc=2).err
    assert invariants.find_places(world) == {"web1": "n1"}
    world.nodes["n1"].part(Lvm).pools["vg0/pool"].size *= 2
    world.kvmha("n2", f"{line} --dry-run", rc=0)


def test_a_pool_that_is_full_on_the_other_node_holds_up_only_the_drain_of_that():
    world = load_module(pair())
    fill_pool(world, "n2", 100)
    world.kvmha("n1", "guest stop web1 --dry-run", rc=0)
    assert "n2: vg0/pool on n2 is full" in world.kvmha("n1", "drain n2", rc=2).err
    world.nodes["n2"].part(Lvm).pools["vg0/pool"].size *= 2


def test_a_guest_that_waits_for_room_is_not_told_to_resume():
    world = paused_pair()
    assert "it goes on when its storage takes writes again" in world.kvmha("n1", "guest stop web1", rc=2).err
    world.nodes["n1"].part(Lvm).pools["vg0/pool"].size *= 2
    assert "web1: resumed" in world.kvmha("n1", "cluster watch", rc=0).out
