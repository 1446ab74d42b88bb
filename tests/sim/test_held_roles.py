"""A guest that holds its two DRBD disks: faults at the steps of its agent and of libvirt's hook, and single stories."""

from __future__ import annotations

import signal

import pytest
from lxml import etree

from kvmha import HELD_ROLE_PREFIX
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd.dual_primary_rules import PROMOTION_WAIT_S
from kvmha.resources.drbd import held_mark, held_role
from kvmha.tools.pacemaker.cib import editor
from tests.sim import driver, held_roles, invariants
from tests.sim.guests import END, STOP
from tests.sim.held_roles import SCENES, come_to_rest, find_primaries, running, stopped
from tests.sim.pair import edit_cib, replica
from tests.sim.plugin import judge
from tests.sim.tools import drbd, libvirt, libvirt_hooks, libvirt_migration
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.qemu import Habits
from tests.sim.violation import Violation

pytestmark = pytest.mark.covers("kvmha/policy/", "kvmha/resources/drbd/", "tests/sim/tools/")

VDA, VDB = held_roles.DISKS.values()

ON_N1 = {VDA: ["n1"], VDB: ["n1"]}
NOWHERE = {VDA: [], VDB: []}

SAMPLE = 2
"""Points of each fault in each scene, in the ordinary test."""


@pytest.mark.parametrize("scene", SCENES)
def test_chosen_crash_points(scene):
    judge(held_roles.try_points(scene, held_roles.choose_points(scene, SAMPLE)))


@pytest.mark.slow(rare="the points that the ordinary tests leave out")
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("scene", SCENES)
def test_all_other_crash_points(scene):
    chosen = held_roles.choose_points(scene, SAMPLE)
    judge(held_roles.try_points(scene, [point for point in held_roles.find_points(scene) if point not in chosen]))


def test_the_invariants_see_a_promotion_over_newer_data():
    world = running()
    world.cut_path("drbd")
    world.settle()
    invariants.write_records(world)
    replica(world, "n1", VDA).is_suspended = True
    replica(world, "n2", VDA).role = "Primary"
    with pytest.raises(Violation, match="no promotion over newer data"):
        held_roles.check_roles(world)
    world.close()


def at_step(world, words, act):
    """Do something once, before the first step that has these words; the step fails if that returns True."""

    def on_step(process, name):
        if words not in name:
            return False
        world.on_step = None
        return act(process) is True

    world.on_step = on_step


def find_pids(world):
    return [(each.node.name, each.process.pid) for each in invariants.find_qemus(world)]


def open_device(world, node, name):
    """Return a process that has a disk open."""
    process = world.nodes[node].add_process(("/usr/bin/hexdump",))
    process.open_files.append((f"/dev/drbd{replica(world, node, name).minor}", 0))
    return process


def move_by_constraint(world):
    """Do as pcs resource move does, which takes its constraint back and clears no failure."""
    constraint = etree.fromstring('<rsc_location id="to-n2" rsc="web1" node="n2" score="INFINITY"/>')
    edit_cib(world, lambda root: root.find("configuration/constraints").append(constraint))
    edit_cib(world, lambda root: editor.remove(editor.require_element(root, "to-n2")))


def force(world, node, action, seconds=60):
    """Have the agent do an action that the cluster has not ordered."""
    return world.run(node, "crm_resource", f"--force-{action}", "--resource", "web1", "--timeout", f"{seconds}s")


# ------------------------------------------------------- a migration that fails


@pytest.fixture
def stays():
    """Give the pair, and check afterwards that the guest has kept its QEMU and all else is as before."""
    world = running()
    pids = find_pids(world)
    yield world
    come_to_rest(world)
    assert find_pids(world) == pids, world.story()
    assert invariants.find_places(world) == {"web1": "n1"}


def test_a_migration_is_given_up(stays, monkeypatch):
    monkeypatch.setattr(libvirt_migration, "SLOW_PART_S", 3600.0)
    stays.part(Habits).migrate_slowly.add("web1")
    stays.kvmha("n1", "migrate web1 n2", rc=1)
    assert "was aborted, and the guest runs on here" in stays.story()
    assert find_primaries(stays) == ON_N1


def test_a_migration_is_ended_by_ctrl_c(stays):
    stays.part(Habits).migrate_slowly.add("web1")
    command = stays.start("n1", "kvmha", "migrate", "web1", "n2")
    at_step(stays, "memory 1 of 2", lambda _process: stays.after(1.0, command.send_signal, signal.SIGINT))
    assert driver.finish(stays, command).rc != 0
    assert find_primaries(stays) == ON_N1


def test_over_a_cut_path_the_target_ends_its_copy_and_is_demoted(stays):
    """Its libvirt hears nothing of the end. No command is there to clear the failure, so no stop comes."""
    at_step(stays, "memory 2 of 2", lambda _process: stays.cut_path("libvirt"))
    move_by_constraint(stays)
    assert "n2: web1-vda is Primary" in stays.story()
    come_to_rest(stays)
    assert "n2: stop web1" not in stays.story()


def test_the_monitors_end_the_window_of_an_agent_that_is_killed_behind_a_cut_path(stays):
    at_step(stays, "memory 2 of 2", lambda process: (stays.cut_path("libvirt"), process.end()))
    move_by_constraint(stays)
    stays.sleep(held_roles.MONITORS_S)
    assert "n2: web1-vda is Primary" in stays.story()
    held_roles.check_rest(stays)


def test_they_take_its_permission_back_at_once_if_the_target_was_never_promoted(stays):
    at_step(stays, "migrate web1: begin", lambda process: process.end())
    began_at = stays.clock
    move_by_constraint(stays)
    assert "migrate_to web1: killed" in stays.story()
    assert stays.clock - began_at < PROMOTION_WAIT_S
    held_roles.check_rest(stays)


def change_cluster(world):
    argv = ("crm_attribute", "--node", "n2", "--name", "rack", "--update", "b")
    at_step(world, "memory 1 of 2", lambda _process: world.nodes["n2"].spawn(argv))
    world.part(Habits).migrate_slowly.add("web1")


def test_the_cluster_changes_during_a_migration_that_fails(stays, monkeypatch):
    monkeypatch.setattr(libvirt_migration, "SLOW_PART_S", 3600.0)
    change_cluster(stays)
    stays.kvmha("n1", "migrate web1 n2", rc=1)
    assert "rack" in invariants.find_partitions(stays)[0].cib.text


def test_the_cluster_changes_and_the_monitors_run_during_a_long_migration(monkeypatch):
    monkeypatch.setattr(libvirt_migration, "SLOW_PART_S", 15.0)
    world = running()
    change_cluster(world)
    world.kvmha("n1", "migrate web1 n2", rc=0)
    come_to_rest(world)
    assert "rack" in invariants.find_partitions(world)[0].cib.text
    assert invariants.find_places(world) == {"web1": "n2"}
    assert ": 190 " not in world.story(100)


def test_a_hook_that_libvirt_has_not_run_is_named(stays):
    at_step(stays, "migrate web1: prepare", lambda _process: stays.nodes["n2"].files.remove(libvirt_hooks.HOOK))
    done = stays.kvmha("n1", "migrate web1 n2", rc=1)
    assert "n2 has not run kvmha's hook (upgrade kvmha, reload libvirtd)" in done.out


def test_a_target_that_cannot_promote_one_disk_demotes_the_other_and_says_why(stays):
    stays.on_step = lambda process, name: (process.node.name, name) == ("n2", "drbdsetup primary 101")
    done = stays.kvmha("n1", "migrate web1 n2", rc=1)
    assert "still runs on n1: n2: web1-vdb: cannot promote: " in done.out
    assert find_primaries(stays) == ON_N1


def test_the_mark_of_an_earlier_migration_promotes_nothing(stays):
    at_step(stays, "memory 1 of 2", lambda _process: True)
    stays.kvmha("n1", "migrate web1 n2", rc=1)
    stays.events.clear()

    def migrate_by_hand(_process):
        domain = libvirt.open("qemu:///system").lookupByName("web1")
        with pytest.raises(libvirt.libvirtError, match="the cluster is not migrating its guest"):
            domain.migrate3(libvirt.open("qemu+tcp://n2/system"), {}, libvirt.VIR.MIGRATE_LIVE)

    assert stays.finish(stays.nodes["n1"].spawn(("virsh",), play=migrate_by_hand)).rc == 0
    assert "is Primary" not in stays.story()


def test_a_disk_that_something_else_has_open_does_not_migrate(stays):
    open_device(stays, "n1", VDB)
    assert "hexdump (pid " in stays.kvmha("n1", "migrate web1 n2", rc=1).out


# ------------------------------------------------------------ with two primaries


def leave_two_primaries():
    """Return the pair after a migration during which something has opened vdb on the source, and that process."""
    world = running()
    openers = []
    at_step(world, "memory 1 of 2", lambda _process: openers.append(open_device(world, "n1", VDB)))
    world.kvmha("n1", "migrate web1 n2")
    # The monitors have work for as long as that lasts, so the world does not settle.
    world.sleep(held_roles.MONITORS_S)
    assert find_primaries(world) == {VDA: ["n2"], VDB: ["n1", "n2"]}
    return world, openers[0]


def test_a_source_that_stays_open_is_reported_and_used_by_nobody_until_it_is_closed():
    world, opener = leave_two_primaries()
    assert "web1-vdb: stays promoted while another node is promoted too: held open by hexdump" in world.story()

    def use(process):
        with pytest.raises(OcfError, match="another node is promoted too"), held_role.hold(process.node.host, VDB):
            pass

    assert world.finish(world.nodes["n1"].spawn(("command",), play=use)).rc == 0
    opener.end()
    come_to_rest(world)


def test_a_source_that_the_guest_has_left_does_not_fence_it():
    world, _opener = leave_two_primaries()
    world.cut_path("drbd")
    world.sleep(20.0)
    assert "fences n2" not in world.story()
    assert invariants.find_places(world) == {"web1": "n2"}
    world.close()


def test_the_guest_fails_over_if_its_source_dies_just_before_the_target_is_promoted():
    """The cluster still shows the source as promoted when DRBD asks its handler."""
    world = running()
    at_step(world, "drbdsetup primary 100", lambda _process: invariants.cut_power(world, world.nodes["n1"]))
    world.nodes["n1"].is_broken = True
    world.kvmha("n1", "migrate web1 n2")
    world.settle()
    assert invariants.find_places(world) == {"web1": "n2"}, world.story()


def test_a_source_that_died_with_the_permission_connects_again_although_nothing_was_promoted():
    world = stopped()
    world.run("n1", "drbdadm", "net-options", "--allow-two-primaries=yes", VDA)
    invariants.cut_power(world, world.nodes["n1"])
    come_to_rest(world)
    assert "do not connect" not in world.story(100)


@pytest.mark.lasting_fault("a replica is disconnected by hand")
def test_replicas_connect_again_if_only_one_has_heard_of_the_permission():
    world = running()
    world.cut_path("drbd")
    world.run("n1", "drbdadm", "net-options", "--allow-two-primaries=yes", VDA)
    world.sleep(600.0)
    world.cut_path("drbd", False)
    come_to_rest(world)
    assert "their settings differ" in world.story(100)
    world.run("n2", "drbdadm", "disconnect", VDA)
    world.sleep(held_roles.MONITORS_S)
    assert replica(world, "n2", VDA).connection == "StandAlone", "a disconnect by hand is undone"


def test_a_short_cut_between_two_primaries_is_not_taken_for_a_split_brain():
    steps = held_roles.Run("migration").run().steps
    number = next(number for number, step in enumerate(steps, 1) if step.name.endswith("web1: finish"))
    assert "their settings differ" in held_roles.Run("migration", number, held_roles.SHORT_CUT).run().world.story(200)


@pytest.mark.lasting_fault("a disk has failed")
def test_a_guest_whose_second_disk_fails_migrates():
    world = running()
    world.run("n1", "drbdadm", "detach", VDB)
    world.sleep(120.0)
    world.settle()
    assert invariants.find_places(world) == {"web1": "n2"}, world.story()
    assert find_primaries(world) == {VDA: ["n2"], VDB: ["n2"]}


# --------------------------------------------------------------- start and stop


def test_a_start_that_can_promote_one_disk_only_leaves_none_promoted():
    world = stopped()
    world.on_step = lambda _process, name: name == "drbdsetup primary 101"
    assert "web1-vdb: cannot promote" in force(world, "n1", "start").err
    assert "n1: web1-vda is Primary" in world.story()
    assert find_primaries(world) == NOWHERE


def test_a_start_that_has_old_data_of_one_disk_leaves_the_other_disk_to_the_peer():
    world = stopped()
    world.cut_path("drbd")
    world.settle()

    def write(process):
        with held_role.hold(process.node.host, VDB):
            replica(world, "n2", VDB).write(7 << 20, b"newer")

    world.finish(world.nodes["n2"].spawn(("command",), play=write))
    world.settle()
    assert "n2 may hold newer data" in force(world, "n1", "start").err
    world.kvmha("n1", "guest start web1 --override", rc=0)
    assert invariants.find_places(world) == {"web1": "n2"}


def test_a_stop_outlasts_a_promotion_whose_start_was_killed():
    world = stopped()
    slow = replica(world, "n1", VDA)

    def kill_soon(process):
        slow.start_thread(drbd.request, slow, lambda _replica: world.sleep(5.0))
        world.sleep(0.1)
        world.after(0.5, process.end)

    at_step(world, "drbdsetup primary 100", kill_soon)
    force(world, "n1", "start")
    assert force(world, "n1", "stop").rc == codes.SUCCESS
    world.settle()
    assert "n1: web1-vda is Primary" in world.story()
    assert find_primaries(world) == NOWHERE


def test_a_disk_that_is_open_at_the_stop_is_demoted_once_it_is_closed():
    world = running()
    opener = open_device(world, "n1", VDB)
    world.guests.allow("web1", END, STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()
    assert find_primaries(world) == {VDA: [], VDB: ["n1"]}
    opener.end()
    world.changed()
    come_to_rest(world)


def test_a_stop_ends_in_its_time_while_drbd_hangs():
    world = running()
    world.guests.allow("web1", END, STOP)
    world.on_step = lambda _process, name: name.startswith(("drbdsetup", "attrd_updater")) and world.sleep(600.0)
    began_at = world.clock
    assert force(world, "n1", "stop", 10).rc == codes.SUCCESS
    assert world.clock - began_at < 10
    world.close()


def test_the_last_node_starts_its_guest_again_after_a_stop_and_after_a_reboot():
    world = running()
    world.nodes["n2"].is_broken = True
    world.nodes["n2"].power_off()
    world.settle()
    world.guests.allow("web1", END, STOP)
    for _ in range(2):
        world.kvmha("n1", "guest stop web1", rc=0)
        assert find_primaries(world) == NOWHERE
        world.kvmha("n1", "guest start web1 --override", rc=0)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.nodes["n1"].power_off()
    world.nodes["n1"].power_on()
    world.settle()
    world.run("n1", "corosync-cmapctl", "-s", "quorum.cancel_wait_for_all", "u8", "1")
    world.settle()
    world.kvmha("n1", "guest start web1 --override", rc=0)
    assert find_primaries(world) == ON_N1


# -------------------------------------------------------------------- monitors


def test_a_probe_tells_the_cluster_again_what_it_has_forgotten():
    world = running()
    attributes = world.nodes["n1"].part(Pacemaker).private_attributes
    attributes.clear()
    world.run("n1", "crm_resource", "--refresh", "--resource", f"drbd-{VDA}")
    world.settle()
    assert attributes == {HELD_ROLE_PREFIX + VDA: held_mark.PROMOTED}


def test_healthy_monitors_ask_drbd_once_and_do_nothing_else(monkeypatch):
    world = running()
    steps = []
    world.sleep(60.0)
    monkeypatch.setattr(held_role, "HeldRole", None)
    monkeypatch.setattr("kvmha.resources.virtual_domain.disks.drbd_disks.DrbdDisks", None)
    world.on_step = lambda process, name: steps.append((process.node.name, name))
    world.changed()
    world.settle()
    assert set(steps) == {(node, f"drbdsetup events2 --now {name}") for node in ("n1", "n2") for name in (VDA, VDB)}
