"""kvmha guest set, edit, take, undo, rename and remove, from their first step to their last."""

from __future__ import annotations

import signal

import pytest

from kvmha.features.backup import renamed_guest
from kvmha.host import CommandError
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import (
    guest_definitions,
    kept_stopped,
    own_properties,
    pool_disks,
)
from tests.sim import clusters
from tests.sim.guest_stories import (
    FILE,
    PATCH,
    edit_cib,
    read_cib,
    read_stored,
    record,
    rewrite,
    run_both,
    virsh,
    with_new1,
    with_password,
)
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.node import OWN_PROGRAMS
from tests.sim.tools import libvirt_xml
from tests.sim.verbs.guests import (
    CONFIG,
    created,
    find_defined,
    find_qemu,
    find_root,
    from_files,
    stopped_db1,
    with_files,
)


def read_mib(xml):
    return libvirt_xml.read_kib(libvirt_xml.parse(xml).find("memory")) // 1024


def read_kept(world):
    kept = read_stored(world)["new1"]
    return read_mib(kept.xml), kept.revision, kept.passwords


def test_a_definition_is_set_edited_and_taken_back_and_keeps_its_password():
    world = with_new1()
    password = {"vnc": "secret1"}
    mine = "/var/lib/kvmha/guests/new1.mine.xml"
    files = world.nodes["n1"].files
    out = world.kvmha("n1", "guest set new1 memory=2048", rc=0).out
    assert out.startswith("new1: changed, revision 2\n")
    assert "new1: 2048 MiB from its next start on, now 1024 (kvmha guest restart new1)" in out
    run_both(world, "guest undo new1")
    assert read_kept(world) == (1024, 3, password)

    rewrite(world, ">1024<", ">512<")
    files.put(f"{OWN_PROGRAMS}/ed", f'#!/bin/sh\ncat {FILE} > "$1"\n', 0o755)
    assert world.run("n1", "kvmha", "guest", "edit", "new1", env={"EDITOR": "ed"}).rc == 0
    assert (read_kept(world), files.find(mine)) == ((512, 4, password), None)

    rewrite(world, "</devices>", "<input type='tablet'/></devices>")
    files.put(f"{OWN_PROGRAMS}/virt-xml", f'#!/bin/sh\necho "$@" > /root/words\ncat {FILE}\n', 0o755)
    world.kvmha("n1", "guest set new1 -- --add-device --input tablet", rc=0)
    assert files.read("/root/words") == b"--add-device --input tablet --print-xml\n"
    assert ("tablet" in read_stored(world)["new1"].xml, "passwd" in read_stored(world)["new1"].xml) == (True, False)
    assert run_both(world, f"guest edit new1 {FILE}")["result"] == "unchanged"


def test_set_parses_the_cib_at_most_five_times(monkeypatch):
    world = with_new1()
    parse = cib.parse_tree
    parsed = []
    # An earlier command of this process must not have parsed it already.
    edit_cib(
        world, lambda root: own_properties.write(root, blocks.Block(place="unseen", content=""), {"unseen": "yet"})
    )
    world.settle()
    world.watchers, command = [], world.start("n1", "kvmha", "guest", "set", "new1", "memory=2048")
    monkeypatch.setattr(cib, "parse_tree", lambda *words: parsed.append(world.process) or parse(*words))
    assert world.finish(command).rc == 0
    assert 0 < parsed.count(command) <= 5


def test_the_cluster_counts_memory_before_the_guest_has_it_and_the_same_command_plugs_in_what_is_stored():
    world = created()
    line = "guest set new1 memory=2 GiB vcpu=2"
    qemu = find_qemu(world, "new1")
    sizes = record(
        world,
        lambda _world: (read_cib(world).resource("new1").utilization["hv_memory"], qemu.definition.findtext("memory")),
    )
    world.on_step = lambda _process, name: "attachDevice" in name
    assert "new1: 2048 MiB cannot take effect at once: " in world.kvmha("n1", line, rc=0).out
    world.on_step = None
    assert "new1: 2048 MiB takes effect at once, 1024 before" in world.kvmha("n1", line, rc=0).out
    assert sizes == [("1024", "1048576"), ("2048", "1048576"), ("2048", "2097152")]
    assert read_cib(world).resource("new1").utilization == {"hv_memory": "2048", "cpu": "2"}
    assert run_both(world, line)["result"] == "unchanged"


def test_what_virsh_changed_is_taken_from_where_the_guest_runs_and_a_later_change_is_not_dropped():
    world = with_new1()
    defined = "/etc/libvirt/qemu/new1.xml"

    def define(node, mib):
        rewrite(world, ">1024<", f">{mib}<", node)
        virsh(world, node, "define", FILE)

    define("n2", 512)
    define("n3", 2048)
    with held(world, "guest take new1", PATCH, node="n2") as command:
        define("n3", 4096)
    assert "libvirt on n3 keeps its own definition: it was changed in the meantime (to keep that" in command.done.err
    assert (command.done.rc, read_kept(world)[0]) == (0, 2048)
    run_both(world, "guest take new1", node="n2")
    assert read_kept(world)[0] == 4096
    assert [bool(world.nodes[node].files.find(defined)) for node in ("n2", "n3")] == [True, False]


def test_definitions_that_are_damaged_or_gone_are_taken_back_and_the_others_stay():
    world = stopped_db1()
    # The invariants need the definitions.
    world.watchers = []
    good = read_stored(world)
    qemu = find_qemu(world, "web1")
    edit_cib(world, lambda root: root.find(".//nvpair[@name='kvmha-guests']").set("value", "damaged"))
    assert world.kvmha("n1", "guest undo --all", rc=0).out == "taken back: db1, web1\n"
    assert read_stored(world) == good
    # As after pcs cluster cib-push of an older file.
    other = good["db1"].replace(revision=7)
    edit_cib(world, lambda root: guest_definitions.write(root, {"db1": other}))
    steps = []
    world.on_step = lambda _process, name: steps.append(name)
    assert world.kvmha("n1", "guest undo --all", rc=0).out == "taken back: web1\n"
    assert (read_stored(world), find_qemu(world, "web1")) == ({**good, "db1": other}, qemu)
    assert not [name for name in steps if "--refresh" in name]


class Copies:
    """The backups and snapshots, which are out of reach at first."""

    followed = ()
    is_away = True

    def find_objections(self, _old, _new):
        return []

    def follow(self, old, new, at):
        self.followed += ((old, new, at),)
        if self.is_away:
            raise CommandError(("restic",), "no answer")


def test_all_that_the_cluster_has_of_a_guest_follows_its_new_name_in_one_transaction(monkeypatch):
    world = with_password()
    copies = Copies()
    line = f"guest add {FILE} prefers=n2 --stopped"
    monkeypatch.setattr(renamed_guest, "BackupArchive", lambda _host: copies)
    world.kvmha("n1", line, rc=0)
    assert world.kvmha("n1", line, rc=0).out.endswith("new1: unchanged, stopped\n")
    assert "new1: boots" not in world.story()

    def add_records(root):
        own_properties.write(root, blocks.BACKUPS, {"kvmha-backup-new1": "b", "kvmha-proof-new1": "p"})
        own_properties.write(root, blocks.FIRMWARE, {"kvmha-firmware-new1": "f", "kvmha-firmware-shop": "old"})

    edit_cib(world, add_records)
    version = int(find_root(world).get("epoch"))
    world.kvmha("n1", "guest rename new1 shop", rc=1)
    live = read_cib(world)
    kept = read_stored(world)["shop"]
    assert int(find_root(world).get("epoch")) == version + 1
    assert own_properties.read(live, blocks.BACKUPS) == {"kvmha-backup-shop": "b", "kvmha-proof-shop": "p"}
    assert own_properties.read(live, blocks.FIRMWARE) == {"kvmha-firmware-shop": "f"}
    assert (live.resource("new1"), live.resource("shop").params["domain"]) == (None, "shop")
    assert "shop-prefers-n2" in [location.id for location in live.locations]
    assert ("new1" in read_stored(world), kept.passwords, kept.revision) == (False, {"vnc": "secret1"}, 2)
    assert "<name>shop</name>" in kept.xml

    world.kvmha("n1", "guest rename shop other", rc=2)
    copies.is_away = False
    world.skip_time(500)
    world.kvmha("n1", "guest rename new1 shop", rc=0)
    first, second = copies.followed
    assert second == ("new1", "shop", pytest.approx(first[2], abs=1))
    assert "kvmha-renames" not in cib.format_tree(find_root(world))


def test_the_disk_of_a_pool_follows_a_renaming_and_has_its_seven_days_while_its_guest_is_removed():
    world = created()
    path = "/var/lib/kvmha/guests/shop.xml"
    world.guests.allow("new1", STOP)

    def describe(world):
        (disk,) = pool_disks.read(read_cib(world)).values()
        return disk.guest, disk.guest in read_stored(world), bool(disk.unused_since)

    states = record(world, describe)
    for line in ("guest stop new1", "guest rename new1 shop"):
        world.kvmha("n1", line, rc=0)
    out = world.kvmha("n1", "guest remove shop --confirm shop", rc=0).out
    assert f"new1-vda: kvmha pool prune deletes the data after 7 days (until then, kvmha guest add {path}" in out
    world.kvmha("n1", f"guest add {path} --stopped", rc=0)
    assert states == [("new1", True, False), ("shop", True, False), ("shop", False, True), ("shop", True, False)]
    run_both(world, "guest remove shop --confirm shop")


def test_a_guest_of_a_file_keeps_the_file_and_its_domain_whatever_an_interrupted_run_left():
    world = from_files()
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    assert "shop: its domain in libvirt keeps its name" in world.kvmha("n1", "guest rename db1 shop", rc=0).out
    stored = read_stored(world)
    left = read_stored(with_files())["db1"]
    edit_cib(world, lambda root: guest_definitions.write(root, {**stored, "shop": left}))
    assert (
        f"shop: removed; its definition is in {CONFIG}"
        in world.kvmha("n1", "guest remove shop --confirm shop", rc=0).out
    )
    assert (read_stored(world), world.nodes["n1"].files.find("/var/lib/kvmha/guests/shop.xml")) == (stored, None)


@pytest.mark.parametrize(("number", "note"), [(signal.SIGINT, ""), (signal.SIGHUP, ""), (0, ""), (0, "vda")])
@pytest.mark.forged("the mark of a restore, without a backup")
def test_a_removal_that_is_interrupted_or_fails_lifts_its_own_stop_and_not_that_of_a_restore(number, note):
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    if note:
        edit_cib(world, lambda root: kept_stopped.stop_resources(root, ["db1"], note=note))
        world.settle()

    def interrupt(process, name):
        if "crm_resource --wait" not in name:
            return False
        world.on_step = None
        return process.origin.send_signal(number) if number else True

    world.on_step = interrupt
    assert world.kvmha("n1", "guest remove db1 --confirm db1").rc > 0
    world.settle()
    assert (find_defined(world, "db1").is_kept_stopped, not find_qemu(world, "db1")) == (bool(note), bool(note))
