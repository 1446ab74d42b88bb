"""After a blackout, the first host to boot is one that was away for a week."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.store.files import LOST_CIBS
from tests.sim import clusters, faults, invariants, pair
from tests.sim.guests import END, REWIND, STOP
from tests.sim.test_status import Status
from tests.sim.tools import timers
from tests.sim.tools.pacemaker import Pacemaker

WITHOUT = "cluster start --without n1"

FIELDS = "memory=512M vcpu=1 disk=16M network=none"


def lose(world, name):
    faults.inject(world, faults.POWER, world.nodes[name])


def shut_down(world, name):
    invariants.excuse(world, world.nodes[name])
    world.run(name, "systemctl", "poweroff")
    assert world.wait_until(lambda: not world.nodes[name].is_up, 600)
    world.nodes[name].is_broken = True


def boot(world, *names):
    for name in names:
        world.nodes[name].is_broken = False
        world.nodes[name].power_on()
    world.settle()
    timers.wait_for_watch(world)


def run(world, node, line):
    done = world.run(node, *line.split())
    assert done.rc == 0, done.err


def work_for_a_week(world):
    """Have n1 move a disk and make a guest. Then it loses its power, and n2 boots."""
    world.settle()
    world.skip_time(faults.WEEK_S)
    timers.wait_for_watch(world)
    world.kvmha("n1", "disk move web1 vda slow", rc=0)
    world.kvmha("n1", f"guest create shop {FIELDS} image={pair.IMAGE}", rc=0)
    invariants.write_records(world, 8)
    lose(world, "n1")
    # The configuration of n2 names an old disk. Each boot is still judged.
    world.watchers.remove(invariants.check_disks)
    boot(world, "n2")
    return world


@clusters.stored
def old_host_first(way):
    world = pair.pair()
    world.skip_time(30 * 86_400)
    world.sleep(70)
    {"power cut": lose, "poweroff": shut_down}[way](world, "n2")
    return work_for_a_week(world)


def describe_n2(world):
    node = world.nodes["n2"]
    accounts = {path: entry.content for path, entry in node.files.walk("/var/lib/kvmha/drbd") if "web1" in path}
    return node.part(Pacemaker).partition.cib.text, accounts, invariants.find_partitions(world)


def find_lost(world, node):
    return [each["said"] for each in Status(world, node).amiss if each["name"] == "lost changes"]


def check_that_n1_has_won(world):
    boot(world, "n1")
    assert world.wait_until(lambda: sorted(invariants.find_places(world)) == ["shop", "web1"], 120)
    invariants.watch(world)
    assert not find_lost(world, "n1")


@pytest.mark.parametrize("way", ["power cut", "poweroff"])
def test_a_refused_or_dry_start_quotes_the_week_and_changes_nothing(way):
    world = old_host_first(way)
    before = describe_n2(world)
    for options, rc in (("--dry-run", 0), ("--dry-run --accept-loss", 0), ("", 1)):
        quoted = json.loads(world.kvmha("n2", f"{WITHOUT} --json {options}", rc=rc).out)["may_be_lost"]
        assert re.findall(r"(\S+) on n2: .* in the last 7 d \d+ min", "\n".join(quoted)) == ["web1-vda", "web1-vdb"]
    assert describe_n2(world) == before
    check_that_n1_has_won(world)


@pytest.mark.parametrize("way", ["power cut", "poweroff"])
def test_a_host_that_gets_quorum_with_old_data_does_not_win_with_its_configuration(way):
    """A quorum device gives it that without any command."""
    world = old_host_first(way)
    assert "in the last 7 d" in world.kvmha("n2", f"{WITHOUT} --partial", rc=1).out
    run(world, "n2", "crm_attribute --name note --update changed")
    world.nodes["n2"].part(Pacemaker).partition.cib.root.set("epoch", "100000")
    timers.wait_for_watch(world)
    check_that_n1_has_won(world)


def test_after_a_shutdown_of_both_the_other_host_may_have_gone_on_alone():
    world = pair.pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "cluster shutdown --confirm demo", rc=0)
    world.settle()
    world.guests.orders.clear()
    world.nodes["n2"].is_broken = True
    world.nodes["n1"].power_on()
    world.settle()
    world.kvmha("n1", "cluster start --without n2 --accept-loss", rc=0)
    invariants.write_records(world, 8)
    lose(world, "n1")
    world.nodes["n2"].is_broken = False
    world.nodes["n2"].power_on()
    world.settle()
    assert "unless n1 has run guests since the shutdown" in world.kvmha("n2", WITHOUT, rc=1).out
    assert not world.nodes["n2"].part(Pacemaker).is_running


def test_a_host_that_has_worked_alone_is_not_refused():
    world = old_host_first("power cut")
    lose(world, "n2")
    boot(world, "n1")
    assert "may be lost" not in world.kvmha("n1", "cluster start --without n2", rc=0).out


def test_after_an_accepted_loss_the_other_configuration_is_kept_and_named():
    world = old_host_first("power cut")
    world.guests.allow("web1", REWIND, END)
    world.kvmha("n2", f"{WITHOUT} --accept-loss", rc=0)
    boot(world, "n1")
    world.sleep(30)
    (said,) = find_lost(world, "n2")
    assert "now: guest shop, disk web1-vda-2 in slow, disk shop-vda in fast, changes of guest web1" in said
    for disk in ("web1-vda", "web1-vdb"):
        world.kvmha("n1", f"drbd heal {disk} --discard n1 --confirm {disk}", rc=0)
    world.kvmha("n2", "guest restart web1", rc=0)

    files = world.nodes["n1"].files
    (missing,) = (path for path, _entry in files.walk(LOST_CIBS.path) if path.endswith("/missing"))
    assert b"<name>shop</name>" in files.read(missing.replace("missing", "guests/shop.xml"))
    run(world, "n1", "qemu-img convert -f raw -O raw /dev/vg0/shop-vda /root/shop.raw")
    world.kvmha("n1", f"guest create shop {FIELDS} image=/root/shop.raw", rc=0)
    run(world, "n1", f"rm {missing}")
    timers.wait_for_watch(world)
    assert not find_lost(world, "n2")


def check_refusal(world, node, name):
    """Check that a guest starts from the disk that it has left only by an order."""
    assert f"{name}: its definition is an old one" in world.story(1000)
    assert name not in invariants.find_places(world)
    assert "has left" in world.kvmha(node, f"guest start {name}", rc=2).err
    assert "has left" in world.kvmha(node, f"guest set {name} memory=768M", rc=2).err
    world.guests.allow(name, REWIND)
    world.kvmha(node, f"guest start {name} --override", rc=0)


def test_a_replica_that_catches_up_with_a_left_disk_is_not_started_from():
    world = old_host_first("power cut")
    world.kvmha("n2", f"{WITHOUT} --partial", rc=1)
    # Its data are current, so that the configuration of n2 wins.
    world.kvmha("n2", f"guest create wiki {FIELDS} image={pair.IMAGE}", rc=0)
    timers.wait_for_watch(world)
    boot(world, "n1")
    world.sleep(120)
    check_refusal(world, "n2", "web1")


def move_without_n3():
    world = clusters.three_nodes()
    lose(world, "n3")
    world.settle()
    world.kvmha("n1", "disk move db1 vda one", rc=0)
    timers.wait_for_watch(world)
    return world


def test_a_left_image_on_shared_storage_is_not_started_from():
    world = move_without_n3()
    world.skip_time(faults.WEEK_S)
    lose(world, "n1")
    lose(world, "n2")
    world.watchers.remove(invariants.check_disks)
    boot(world, "n3")
    world.kvmha("n3", f"{WITHOUT} --without n2", rc=1)
    boot(world, "n1", "n2")
    world.sleep(30)
    assert ["changes of guest db1" in said for said in find_lost(world, "n3")] == [True, True]
    check_refusal(world, "n3", "db1")


def test_the_mark_beside_an_image_goes_when_all_nodes_are_back():
    def list_marks():
        return [path for path, _entry in world.nodes["n1"].files.walk("/srv") if path.endswith(".kvmha-left")]

    world = move_without_n3()
    assert list_marks()
    boot(world, "n3")
    assert not list_marks()
    assert not find_lost(world, "n3")
