"""The addresses of a guest's devices stay, whatever else of it changes, and whenever it starts."""

from __future__ import annotations

import pytest

from kvmha.actions.admission.device_addresses import STAND_IN_FILE
from kvmha.tools.domain import addresses, parse_tree
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.sim import clusters, invariants
from tests.sim.guests import DROP, END
from tests.sim.moments import held
from tests.sim.tools import images, timers

CARD = """<interface type='bridge'><mac address='52:54:00:00:00:0{}'/><source bridge='br0'/><model type='virtio'/>
</interface>"""

BARE = """\
<domain type='kvm'><name>gw</name><uuid>67770000-0000-4000-8000-000000000001</uuid><memory unit='MiB'>512</memory>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os><features><acpi/></features>
<devices>{}</devices></domain>
"""

DISK = clusters.DISK.format(image_format="raw", path=f"{clusters.SHARED}/gw.raw", target="vda")

TWO_CARDS = BARE.format(DISK + CARD.format(1) + CARD.format(2))
SECOND_CARD = BARE.format(DISK + CARD.format(2))

APPLY = "cluster apply /root/cluster.yaml"


def run(world, *lines, node="n1"):
    """Type commands, and return what the last has printed."""
    for line in lines:
        done = world.kvmha(node, line, rc=0)
        world.settle()
    return done.out


def stored(world):
    return guest_definitions.read(invariants.find_partitions(world)[0].cib.root)["gw"]


def qemu(world):
    return next(each for each in invariants.find_qemus(world) if each.name == "gw")


def slots(domain):
    """Return the PCI bus of each disk and card."""
    devices = (*domain.findall("devices/disk[address]"), *domain.findall("devices/interface[address]"))
    return {
        each.find("target").get("dev") if each.tag == "disk" else f"card {each.find('mac').get('address')[-1]}": int(
            each.find("address").get("bus"), 0
        )
        for each in devices
    }


def restart(world):
    world.guests.allow("gw", END, DROP)
    run(world, "guest restart gw")
    return slots(qemu(world).definition)


def with_files():
    world = clusters.empty_nodes(2)
    for node in world.nodes.values():
        node.files.make_folders("/sys/class/net/br0")
    images.create(world.nodes["n1"], f"{clusters.SHARED}/gw.raw", "raw", 16 << 20)
    world.nodes["n1"].files.put("/root/gw.xml", TWO_CARDS)
    world.nodes["n1"].files.put("/root/second.xml", SECOND_CARD)
    return world


@clusters.stored
def added():
    world = with_files()
    run(world, "guest add /root/gw.xml prefers=n2")
    return world


@clusters.stored
def of_older_release(*lines):
    """Return a cluster whose cluster.yaml brings gw, as the release that kept no addresses has left it."""
    world = with_files()
    timers.stop(world)
    files = world.nodes["n1"].files
    files.put("/root/cluster.yaml", files.read("/root/cluster.yaml").decode() + GUESTS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(addresses, "inherit", lambda xml, _donor: xml)
        run(world, APPLY, *lines)
    assert "<address" not in stored(world).xml
    return world


GUESTS = "guests:\n  - {name: gw, definition: gw.xml, prefers: n2}\n"

HOT_PLUGGED = "disk add gw 8M pool=one"


def watch(world):
    return run(world, "cluster watch", node="n2")


def test_a_plugged_disk_and_the_card_that_stays_keep_their_places():
    world = added()
    run(world, HOT_PLUGGED)
    before = slots(qemu(world).definition)
    assert before == slots(parse_tree(stored(world).xml)) == restart(world)
    run(world, "guest edit gw /root/second.xml")
    assert restart(world) == {"vda": before["vda"], "card 2": before["card 2"]}


def test_each_start_leaves_a_port_for_the_next_disk():
    world = added()
    assert "next start" not in run(world, HOT_PLUGGED)
    assert "no free PCI slot" in run(world, "disk add gw 9M pool=one")
    wanted = slots(parse_tree(stored(world).xml))
    assert restart(world) == wanted
    assert "next start" not in run(world, "disk add gw 10M pool=one")


def test_a_disk_is_not_given_the_slot_of_a_card_that_leaves_at_the_next_start():
    world = added()
    assert "next start" not in run(world, "guest edit gw /root/second.xml", HOT_PLUGGED)
    before = slots(qemu(world).definition)
    del before["card 1"]
    assert restart(world) == before


def test_a_new_disk_stays_behind_the_boot_disk_although_a_card_has_left_a_slot_before_that():
    world = added()
    run(world, "guest edit gw /root/second.xml")
    restart(world)
    assert "next start" not in run(world, HOT_PLUGGED)
    after = restart(world)
    assert after["vda"] < after["vdb"]


@pytest.mark.parametrize("line", ["guest add /root/gw.xml prefers=n2", "guest edit gw /root/gw.xml"])
def test_the_same_file_again_changes_nothing(line):
    world = added()
    before = stored(world)
    run(world, line)
    assert stored(world) == before


def test_the_watch_records_what_a_guest_runs_with_and_that_is_no_change():
    world = of_older_release(HOT_PLUGGED)
    before = stored(world)
    process = qemu(world).process.pid
    running = slots(qemu(world).definition)
    assert "gw: its definition now has the addresses" in watch(world)
    assert slots(parse_tree(stored(world).xml)) == running
    assert stored(world).replace(xml=before.xml) == before
    assert qemu(world).process.pid == process
    assert "next start" not in run(world, "guest list")
    assert "unchanged" in run(world, "guest take gw --dry-run")
    assert "addresses" not in watch(world)
    assert restart(world) == running
    assert "next start" not in run(world, "disk add gw 9M pool=one")


def test_the_watch_leaves_a_claimed_guest_for_its_next_run():
    world = of_older_release()
    with held(world, "guest set gw boot_time=30", "cibadmin --patch") as command:
        world.kvmha("n2", "cluster watch", rc=0)
        assert "<address" not in stored(world).xml
    assert command.done.rc == 0
    watch(world)
    assert "<address" in stored(world).xml


@pytest.mark.parametrize("is_stopped", [False, True])
def test_the_first_change_of_a_guest_without_addresses_moves_nothing(is_stopped):
    world = of_older_release() if is_stopped else of_older_release(HOT_PLUGGED)
    before = slots(qemu(world).definition)
    del before["card 1"]
    if is_stopped:
        world.guests.allow("gw", END)
        run(world, "guest stop gw")
    less = stored(world).xml.replace('"', "'").replace(CARD.format(1), "")
    world.nodes["n1"].files.put("/root/less.xml", less)
    run(world, "guest edit gw /root/less.xml")
    assert slots(parse_tree(stored(world).xml)) == before


def test_an_unchanged_description_differs_neither_before_nor_after_the_watch_and_its_changes_still_count():
    world = of_older_release()
    process = qemu(world).process.pid
    running = slots(qemu(world).definition)
    for _ in ("before", "after"):
        before = stored(world)
        assert "gw" not in run(world, APPLY)
        assert stored(world) == before
        watch(world)
    assert slots(parse_tree(stored(world).xml)) == running
    world.nodes["n1"].files.put("/root/gw.xml", SECOND_CARD)
    assert "by hand" not in run(world, APPLY)
    del running["card 1"]
    assert slots(parse_tree(stored(world).xml)) == running
    assert "gw" not in run(world, APPLY)
    assert qemu(world).process.pid == process


def test_the_stand_in_of_a_killed_command_names_nothing_of_the_guest_and_is_removed():
    world = with_files()
    with held(world, "guest add /root/gw.xml", "undefineFlags") as command:
        command.command.end()
    files = world.nodes["n1"].files
    assert b"gw" not in files.read(STAND_IN_FILE)
    run(world, "cluster watch")
    assert not files.find(STAND_IN_FILE)


def test_a_backup_of_a_guest_without_addresses_restores_those_that_it_ran_with():
    world = of_older_release(HOT_PLUGGED)
    running = slots(qemu(world).definition)
    world.guests.allow("gw", END)
    run(world, "backup run gw", node="n2")
    run(world, "backup restore gw --new gw2")
    restored = slots(parse_tree(run(world, "guest show gw2 --xml")))
    assert sorted(restored.values()) == sorted(running.values())
    assert restored["vdb"] == running["vdb"]
