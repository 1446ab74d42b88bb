"""What moves or watches a guest on DRBD. The invariants fail a test as soon as a guest's QEMU ends without an order."""

from __future__ import annotations

import json
import re
import signal

import pytest

from kvmha.tools.pacemaker.cib.editor import require_element, set_value
from tests.sim import driver, faults, invariants
from tests.sim.guests import END, REWIND, STOP
from tests.sim.pair import NODES, edit_cib, pair, replica
from tests.sim.test_status import Status
from tests.sim.tools.libvirt_hooks import HOOK
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import power
from tests.sim.verbs.pair import VDA, VDB, is_replicated, with_split_brain


def list_primaries(world):
    return {(node, name) for node in NODES for name in (VDA, VDB) if replica(world, node, name).role == "Primary"}


def check_stayed(world):
    world.settle()
    assert invariants.find_places(world) == {"web1": "n1"}
    assert list_primaries(world) == {("n1", VDA), ("n1", VDB)}
    assert invariants.find_leftovers(world) == []
    assert Status(world).amiss == []


def interrupt(world, line, step):
    """Type a command, and Ctrl-C at the step of any process that has these words."""
    world.part(Habits).migrate_slowly.add("web1")
    command = world.start("n1", "kvmha", *line.split())

    def on_step(_process, name):
        if step in name:
            world.on_step = None
            world.after(0, command.send_signal, signal.SIGINT)
        return False

    world.on_step = on_step
    return driver.finish(world, command)


def stopped_pair():
    world = pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()
    return world


# ------------------------------------------------------------------- migrations


@pytest.mark.parametrize(
    ("line", "step", "reason"),
    [
        ("migrate web1 n2", "--allow-two-primaries=yes", "cannot allow two primaries"),
        ("drain n1", "migrate web1: memory", "migration of web1 to n2"),
    ],
)
def test_a_migration_that_fails_leaves_the_guest_and_tells_why_on_the_other_node(line, step, reason):
    world = pair()
    world.on_step = lambda _process, name: step in name
    done = world.kvmha("n2", line, rc=1)
    world.on_step = None
    assert "web1: not migrated, still runs on n1: " in done.out
    assert reason in done.out
    assert "restart" not in done.out
    check_stayed(world)


@pytest.mark.parametrize("step", ["migrate web1: memory", "--allow-two-primaries=yes"])
def test_so_does_one_that_is_interrupted(step):
    world = pair()
    done = interrupt(world, "migrate web1 n2", step)
    assert (done.rc, "web1: not migrated, still runs on n1: aborted" in done.out) == (130, True), done.out
    check_stayed(world)


def test_so_does_one_whose_target_is_lost():
    world = pair()

    def lose_target(_process, name):
        if "migrate web1: memory" in name:
            world.on_step = None
            world.after(0, invariants.cut_power, world, world.nodes["n2"])
            world.nodes["n2"].is_broken = True
        return False

    world.on_step = lose_target
    assert "web1: not migrated, still runs on n1" in world.kvmha("n1", "migrate web1 n2", rc=1).out


@pytest.mark.parametrize("lost", ["n1", "drbd"])
def test_replicas_meet_again_that_were_parted_before_the_hook_ran(lost):
    """The source has allowed two primaries on the target too, which has no mark of that yet."""
    world = pair()

    def cut(_process, name):
        if "migrate web1: prepare" in name:
            world.on_step = None
            if lost == "drbd":
                world.cut_path("drbd")
            else:
                faults.inject(world, faults.CUT, world.nodes["n1"])
        return False

    world.on_step = cut
    world.kvmha("n2", "migrate web1 n2")
    world.sleep(60)
    world.cut_path("drbd", is_cut=False)
    faults.end_all(world)
    assert is_replicated(world, VDA, VDB), world.story(70)


@pytest.mark.lasting_fault("a replica that was disconnected by hand")
def test_a_target_with_one_disk_out_of_step_is_refused():
    world = pair()
    world.run("n2", "drbdadm", "disconnect", VDB)
    world.settle()
    assert "not connected to n2" in world.kvmha("n1", "migrate web1 n2", rc=2).err


def test_so_is_one_without_the_hook():
    world = pair()
    world.nodes["n2"].files.remove(HOOK)
    world.kvmha("n2", "cluster facts --publish", rc=0)
    for node in NODES:
        assert f"n2: no {HOOK}" in world.kvmha(node, "migrate web1 n2", rc=2).err


# ----------------------------------------------------------------------- status


def test_a_disk_that_is_secondary_everywhere_is_no_fault_and_is_compared_once():
    world = stopped_pair()
    assert (list_primaries(world), Status(world).amiss) == (set(), [])
    results = [json.loads(world.kvmha(node, "drbd verify --all --json", rc=0).out)["verified"] for node in NODES]
    assert [[each["resource"] for each in result] for result in results] == [[VDA, VDB], []]
    world.kvmha("n2", "drbd status", rc=0)


def test_a_primary_that_is_left_is_a_fault_on_both_nodes():
    world = stopped_pair()
    assert world.run("n2", "drbdsetup", "primary", str(replica(world, "n2", VDB).minor)).rc == 0
    for node in NODES:
        (point,) = Status(world, node).amiss
        assert point["said"].startswith(f"{VDB}: Primary on n2, where web1 does not run")


def test_so_are_two_primaries_outside_a_migration():
    world = pair()
    replica(world, "n2", VDA).role = replica(world, "n1", VDA).peer_role = "Primary"
    assert ("drbd roles", "bad") in Status(world).levels


def test_each_node_has_its_reason_if_each_lacks_one_disk():
    world = pair()
    world.guests.allow("web1", STOP)
    for node, name in (("n2", VDA), ("n1", VDB)):
        world.run(node, "crm_attribute", "--lifetime", "reboot", "--name", f"drbd-promotion-score-{name}", "--delete")
    world.settle()
    lack = "is without a promotion score"
    reasons = f"(n1: its replica of {VDB} {lack}; n2: its replica of {VDA} {lack})"
    assert Status(world).guests["web1"]["said"].endswith(reasons)


def test_a_failover_is_predicted_without_a_primary_resource():
    world = pair()
    assert Status(world).protected == {"web1"}
    out = world.kvmha("n1", "whatif kill n1", rc=0).out
    assert "primary-" not in out
    seconds = float(re.search(r"web1: starts: n1 -> n2, after (\S+) s", out)[1])
    assert seconds == pytest.approx(Status(world).guests["web1"]["usual_s"], abs=0.3)


# ------------------------------------------------------------- with one node dead


@pytest.mark.parametrize("survivor", NODES)
def test_after_a_shutdown_either_node_starts_alone_and_loses_nothing(survivor):
    world = pair()
    dead = next(node for node in NODES if node != survivor)
    world.guests.allow("web1", STOP)
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    world.settle()
    world.guests.orders.clear()
    world.nodes[dead].is_broken = True
    world.nodes[survivor].power_on()
    world.settle()
    assert "nothing is lost" in world.kvmha(survivor, f"cluster start --without {dead}", rc=1).out
    world.kvmha(survivor, f"cluster start --without {dead} --accept-loss", rc=0)
    assert invariants.find_places(world) == {"web1": survivor}
    power.switch_all_on(world)
    assert Status(world).amiss == []


def test_a_loss_is_accepted_disk_by_disk_and_a_stopped_guest_lets_heal_discard_it():
    world = pair()
    for name in (VDA, VDB):
        world.run("n2", "drbdadm", "disconnect", name)
    world.settle()
    world.guests.allow("web1", REWIND, STOP)
    invariants.cut_power(world, world.nodes["n1"])
    world.nodes["n1"].is_broken = True
    world.settle()
    for name in (VDB, VDA):
        assert invariants.find_places(world) == {}
        world.kvmha("n2", f"drbd promote {name} --accept-loss --confirm {name}", rc=0)
        world.settle()
    assert invariants.find_places(world) == {"web1": "n2"}
    world.nodes["n1"].is_broken = False
    world.nodes["n1"].power_on()
    world.settle()
    assert "n2 is promoted" in world.kvmha("n2", f"drbd heal {VDA} --discard n2 --confirm {VDA}", rc=2).err
    world.kvmha("n2", "guest stop web1", rc=0)
    for name in (VDA, VDB):
        world.kvmha("n2", f"drbd heal {name} --discard n2 --confirm {name}", rc=0)
    world.settle()
    world.kvmha("n2", "guest start web1", rc=0)
    world.settle()
    assert Status(world).amiss == []


@pytest.mark.parametrize("node", NODES)
@pytest.mark.lasting_fault("a replica that was disconnected by hand")
def test_a_guest_starts_again_on_a_replica_that_was_disconnected_by_hand(node):
    world = pair()
    world.run(node, "drbdadm", "disconnect", VDB)
    world.settle()
    world.guests.allow("web1", END)
    assert "running on n1" in world.kvmha("n2", "guest restart web1", rc=0).out


def test_so_does_it_in_a_split_brain_where_it_has_run_until_that_node_reboots():
    world = with_split_brain()
    world.guests.allow("web1", END, STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()
    assert f"kvmha drbd heal {VDA}" in world.kvmha("n1", f"drbd promote {VDA}", rc=1).out
    world.kvmha("n2", f"drbd promote {VDA}", rc=0)
    assert "running on n2" in world.kvmha("n1", "guest start web1 --override", rc=0).out
    world.kvmha("n1", "guest stop web1", rc=0)
    invariants.cut_power(world, world.nodes["n2"])
    world.settle()
    assert "since they parted" in world.kvmha("n2", f"drbd promote {VDA}", rc=1).out


def test_a_guest_that_is_not_managed_refuses_the_drain_of_its_peer():
    world = pair()
    edit_cib(world, lambda root: set_value(root, require_element(root, "web1"), "meta_attributes", "is-managed", "0"))
    assert "do not stop while it is not managed" in world.kvmha("n1", "drain n2", rc=2).err
