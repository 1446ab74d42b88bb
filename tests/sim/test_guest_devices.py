"""A guest's CD drives, network interfaces and boot order; several guests in one command; snapshots with names."""

from __future__ import annotations

import json

import pytest

from kvmha.store.files import SNAPSHOT_RECORDS
from kvmha.tools.domain import addresses, interfaces
from tests.sim import clusters, invariants
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.tools.links import Links
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import devices
from tests.sim.verbs.devices import (
    DRIVERS,
    FIRST,
    INSTALLER,
    NEW,
    SECOND,
    has_bridges,
    has_media,
    read_both,
    type_lines,
)
from tests.sim.verbs.guests import find_defined, find_qemu


def ask(world, line, **more):
    return json.loads(world.kvmha(more.pop("node", "n1"), f"{line} --json", **{"rc": 0, **more}).out)


def lose_node(world, name="gw"):
    invariants.cut_power(world, find_qemu(world, name).node)
    world.settle()


def test_an_ejected_medium_does_not_come_back_and_a_locked_tray_needs_force():
    world = devices.with_devices()
    world.part(Habits).lock_trays.add("gw")
    assert "gw: has locked the tray of sda; its definition has no medium" in type_lines(
        world, "guest cdrom gw --eject", rc=1
    )
    shown = ask(world, "guest show gw")
    assert shown["waiting"] == [f"drive sda: no medium from its next start on, now {INSTALLER}"]
    assert [(drive["source"], drive["running_source"]) for drive in shown["drives"]] == [("", INSTALLER)]
    assert ask(world, "guest cdrom gw --eject --force")["result"] == "ejected"
    assert ask(world, "guest cdrom gw --eject")["result"] == "unchanged"
    lose_node(world)
    assert has_media("")(world)


def test_of_two_drives_the_empty_one_is_filled_and_a_full_one_is_named():
    world = devices.with_devices()
    drives = devices.DRIVE.format(f"<source file='{INSTALLER}'/>", "sda") + devices.DRIVE.format("", "sdb")
    clusters.add_guest(world, "n1", "win", "qcow2", devices=drives)
    assert [ask(world, f"guest cdrom win {DRIVERS}")[key] for key in ("drive", "result")] == ["sdb", "unchanged"]
    assert "has several drives: sda has /srv" in type_lines(world, "guest cdrom win --eject", rc=2)
    assert "no such drive: sdc" in type_lines(world, "guest cdrom win --eject --drive sdc", rc=2)
    assert ask(world, "guest cdrom win --eject --drive sda")["result"] == "ejected"
    assert ask(world, "guest cdrom win --eject")["drive"] == "sdb"


def test_a_guest_without_a_drive_gets_one_and_boots_from_it_once():
    world = devices.with_devices()
    world.guests.allow("db1", STOP)
    assert ask(world, "guest cdrom db1 --eject")["result"] == "unchanged"
    assert "has no file /srv/none.iso" in type_lines(world, "guest cdrom db1 /srv/none.iso", rc=2)
    assert ask(world, f"guest cdrom db1 {INSTALLER} --boot-once")["result"] == "waiting"
    assert "db1: boots from sda at its next start, that one time" in type_lines(world, "guest show db1")
    type_lines(world, "guest restart db1")
    own = find_qemu(world, "db1")
    assert (own.first_boot_device, own.boot_indexes) == ("sata0-0-0", {"sata0-0-0": -1})
    assert ask(world, "guest show db1")["waiting"] == []
    lose_node(world, "db1")
    assert find_qemu(world, "db1").first_boot_device == ""


def test_interfaces_keep_their_places_through_changes_a_migration_and_a_failover():
    def read_places():
        return [addresses.find_place(interfaces.find_element(xml, SECOND)) for xml in read_both(world)]

    world = devices.with_devices()
    before = read_places()
    type_lines(world, f"guest nic gw remove {FIRST}", f"guest nic gw add br1 mac={NEW}", "migrate gw n3")
    assert (has_bridges(second="br0", new="br1")(world), read_places()) == (True, before)
    lose_node(world)
    assert (has_bridges(second="br0", new="br1")(world), read_places()) == (True, before)
    assert [row["is_plugged"] for row in ask(world, "guest nic gw list")["interfaces"]] == [True, True]


def test_a_guest_that_keeps_its_interface_is_taken_off_the_network():
    world = devices.with_devices()
    world.part(Habits).keep_interfaces.add("gw")
    assert f"has not released {FIRST} within 30 s, so its link is set down" in type_lines(
        world, f"guest nic gw remove {FIRST}", rc=1
    )
    assert interfaces.find_element(read_both(world)[1], FIRST).find("link").get("state") == "down"
    assert f"interface {FIRST}: no such interface from its next start on, now br0" in type_lines(world, "guest list")
    world.part(Habits).keep_interfaces.clear()
    type_lines(world, f"guest nic gw remove {FIRST}")
    assert has_bridges(second="br0")(world)


def test_a_bridge_that_a_node_lacks_is_named():
    world = devices.with_devices()
    for node in world.nodes.values():
        node.missing_programs.add("ovs-vsctl")
    for node in ("n1", "n2"):
        world.nodes[node].part(Links).add_bridge("br2")
    listed = ask(world, "guest bridges")
    assert (listed["common"], listed["bridges"][2]["missing_on"]) == (["br0", "br1"], ["n3"])
    for line, message in (
        ("add br2", "gw: n3 has no bridge br2"), (f"set {FIRST} br2", "gw: n3 has no bridge br2"),
        ("add br3", "no such bridge: br3"), ("add br0 vlan=4095", "expected a number from 1 to 4094"),
        ("add br0 tag=5", "expected vlan=, model=, mac="), (f"add br1 mac={FIRST}", "already, on br0"),
        ("add br0 mac=01:00:5e:00:00:01", "not a MAC address"), (f"remove {NEW}", f"no such interface: {NEW}"),
        ("add br0 vlan=20", "VLAN 20 on n2: its kvmha does not make the bridges of VLANs"),
    ):  # fmt: skip
        assert message in type_lines(world, f"guest nic gw {line}", rc=2)
    assert has_bridges(first="br0", second="br0")(world)


@pytest.mark.parametrize(
    ("change", "line"),
    [
        (f"boot=sda,vda,{FIRST}", f"boot order: sda, vda, {FIRST} from its next start on, now vda"),
        ("machine=pc-q35-7.1", "os: type machine pc-q35-7.2 -> pc-q35-7.1, from its next start on"),
    ],
)
def test_what_waits_is_said_by_the_command_and_until_the_next_start(change, line):
    world = devices.with_devices()
    world.guests.allow("gw", STOP)
    assert f"gw: {line} (kvmha guest restart gw)" in type_lines(world, f"guest set gw {change}")
    assert ask(world, "guest show gw")["waiting"] == [line]
    type_lines(world, "guest restart gw")
    assert ask(world, "guest show gw")["waiting"] == []


def test_the_fields_that_are_set_are_shown_and_can_be_emptied():
    world = clusters.three_nodes()
    applied = world.kvmha("n1", "cluster show", rc=0).out
    for node in world.nodes.values():
        node.files.put("/etc/kvmha/cluster.yaml", applied)
    type_lines(world, "guest set web1 priority=7 prefers=n3 after=db1 backup.every=6h")
    fields = ask(world, "guest show web1")["fields"]
    assert [fields[key] for key in ("priority", "prefers", "after", "backup_every")] == [7, "n3", ["db1"], "6h"]
    type_lines(world, "guest set web1 priority=null prefers=null after= backup.every=null")
    fields = ask(world, "guest show web1")["fields"]
    assert [fields[key] for key in ("priority", "prefers", "after", "backup_every")] == [1, None, [], "24h"]
    assert "web1-prefers" not in world.run("n1", "cibadmin", "--query").out


def test_several_guests_are_switched_in_their_order_and_a_refusal_ends_nothing():
    def switch(line, rc=0):
        return [(each["guest"], each["result"]) for each in ask(world, f"guest {line}", rc=rc)["guests"]]

    world = clusters.three_nodes()
    for name in ("web1", "db1"):
        world.guests.allow(name, STOP)
    type_lines(world, "guest set web1 after=db1")
    assert "no such guest: web9" in type_lines(world, "guest stop web1 web9", rc=2)
    assert switch("stop db1 web1 db1") == [("web1", "stopped"), ("db1", "stopped")]
    assert switch("restart web1 db1", rc=2) == [("db1", "refused"), ("web1", "refused")]
    assert switch("start web1 db1") == [("db1", "started"), ("web1", "started")]
    type_lines(world, "guest stop db1")
    assert switch("restart db1 web1", rc=1) == [("db1", "refused"), ("web1", "restarted")]


def test_the_load_of_all_guests_is_listed():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    type_lines(world, "guest stop db1")
    loads = {guest["name"]: guest["load"] for guest in ask(world, "guest list --load", node="n3")["guests"]}
    assert (loads["db1"], loads["web1"]["memory_bytes"]) == (None, 1 << 30)


def test_a_snapshot_keeps_its_name_and_definition_after_the_loss_of_its_node():
    world = devices.with_devices()
    world.guests.allow("gw", END, STOP, REWIND, DROP)
    type_lines(world, "snapshot create gw --name old --note '-a \"note\" $(x)'")
    assert "already has the name old" in type_lines(world, "snapshot create gw --name old", rc=2)
    assert "not 8 hexadecimal digits" in type_lines(world, "snapshot create gw --name deadbeef", rc=2)
    type_lines(world, "guest cdrom gw --eject", f"guest nic gw remove {FIRST}")
    lose_node(world)
    (row,) = ask(world, "snapshot list gw")
    assert (row["name"], row["note"], row["has_definition"]) == ("old", '-a "note" $(x)', True)
    assert "its definition has changed since the snapshot, and is not restored" in type_lines(
        world, "snapshot restore gw old --confirm gw"
    )
    assert has_bridges(second="br0")(world)
    type_lines(world, "snapshot restore gw old --with-definition --confirm gw")
    assert (has_bridges(first="br0", second="br0")(world), has_media("")(world)) == (True, True)
    undos = (row["id"] for row in ask(world, "snapshot list gw") if row["kind"] == "undo")
    type_lines(world, *(f"snapshot remove gw {name}" for name in ("old", *undos)))
    folders = (
        node.files.find(f"{SNAPSHOT_RECORDS.path}/{find_defined(world, 'gw').uuid}") for node in world.nodes.values()
    )
    assert [folder.names() for folder in folders] == [[], [], []]


def test_a_snapshots_definition_does_not_come_back_with_a_disk_that_the_guest_has_given_up():
    world = clusters.three_nodes()
    world.guests.allow("db1", DROP)
    # A disk that is only read is in no snapshot.
    xml = find_defined(world, "db1").xml
    extra = clusters.DISK.format(image_format="raw", path=f"{clusters.SHARED}/old.raw", target="vdb")
    world.nodes["n1"].files.put(f"{clusters.SHARED}/old.raw", b"")
    world.nodes["n1"].files.put(
        "/root/more.xml", xml.replace("</devices>", extra.replace("</disk>", "<readonly/></disk></devices>"))
    )
    type_lines(world, "guest edit db1 /root/more.xml", "snapshot create db1", "guest undo db1")
    assert "vdb was /srv/shared/old.raw at the time of the snapshot" in type_lines(
        world, "snapshot restore db1 --with-definition --confirm db1", rc=2
    )
