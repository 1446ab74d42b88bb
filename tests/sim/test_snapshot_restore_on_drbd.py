"""kvmha snapshot restore on thin volumes: a guest's disk is written only while the cluster keeps the guest stopped."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.features.snapshots import snapshot_restore
from kvmha.policy.values.units import MIB
from kvmha.tools.pacemaker.cib import editor, guest_definitions
from tests.sim import clusters, invariants
from tests.sim.descriptors import RawStream
from tests.sim.guests import END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.pair import NODES, describe_state, edit_cib, fill_pool, replica, retag, snapshots
from tests.sim.tools import timers
from tests.sim.tools.lvm import CHUNK
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.pair import LATER, VDA, VDB, find_snapshot, is_restored, with_snapshot

RESTORE = "snapshot restore web1 --confirm web1"


@clusters.stored
def with_quiet_guest():
    """web1 has a snapshot, has since written one block of each disk, and writes no more."""
    world = with_snapshot()
    world.watchers.remove(invariants.write_records)
    world.guests.allow("web1", END, REWIND)
    world.kvmha("n1", f"snapshot remove web1 {find_snapshot()}", rc=0)
    for name in (VDA, VDB):
        replica(world, "n1", name).write(LATER, bytes(5))
    world.kvmha("n1", "snapshot create web1", rc=0)
    retag(world, "", id="aa11")
    for name in (VDA, VDB):
        replica(world, "n1", name).write(LATER, b"later")
    world.settle()
    return world


@pytest.fixture
def world():
    world = with_quiet_guest()
    yield world
    world.close()


def watch_writes(world, failing=""):
    """Return a list that gets the writes to disks; those with this word fail."""
    writes = []

    def on_step(_process, name):
        if not name.startswith("NBD: write"):
            return False
        assert not invariants.find_qemus(world), "written while the guest runs"
        assert invariants.find_leftovers(world) == ["web1 is kept stopped"]
        writes.append(name.removeprefix("NBD: write "))
        return bool(failing) and failing in name

    world.on_step = on_step
    return writes


def test_the_guest_is_stopped_gets_the_blocks_that_differ_and_starts_again(world):
    writes = watch_writes(world)
    done = world.kvmha("n1", RESTORE, rc=0)
    world.settle()
    assert done.out.splitlines()[1:3] == [
        "web1: waiting until the cluster has stopped it",
        "web1: restoring 1 MiB of vda",
    ]
    assert writes == [f"/dev/drbd100 at {LATER}", f"/dev/drbd101 at {LATER}"]
    assert (done.err, is_restored(world), invariants.find_leftovers(world)) == ("", True, [])
    assert "web1: restored to snapshot aa11" in [text for _time, _name, text, _fields in world.nodes["n1"].log]
    assert [volume.device for volume in snapshots(world, "n1")] == [None] * 4


@pytest.mark.lasting_fault("a disk is detached by hand")
def test_a_node_that_has_lost_its_disk_compares_all(world):
    assert world.run("n1", "drbdadm", "detach", VDA).rc == 0
    assert "restoring 16 MiB of vda" in world.kvmha("n1", RESTORE, rc=0).out
    assert LATER not in replica(world, "n2", VDA).records


def test_a_disk_that_has_grown_gets_zeros_and_not_the_old_metadata(world):
    old_size = 8 * MIB + 4096
    disk = replica(world, "n1", VDA)
    retag(world, "aa11", **{"size.vda": old_size})
    (snapshot,) = snapshots(world, "n1", "vg0")
    before = dict(snapshot.records)
    snapshot.records[old_size] = b"metadata"
    disk.write(8 * MIB, b"x" * CHUNK)
    world.kvmha("n1", RESTORE, rc=0)
    assert disk.records == before


def test_without_an_id_the_newest_is_taken_that_is_not_of_a_backup(world):
    for name, kind in (("bb22", "timer"), ("cc33", "backup")):
        world.sleep(10)
        new = json.loads(world.kvmha("n1", "snapshot create web1 --json", rc=0).out)["created"][0]
        retag(world, new["id"], id=name, kind=kind)
    replica(world, "n1", VDA).write(LATER, b"since")
    result = json.loads(world.kvmha("n1", f"{RESTORE} --json", rc=0).out)
    assert (result["snapshot"]["id"], result["dry_run"]) == ("bb22", False)
    assert (result["node"], result["changed_bytes"]) == ("n1", {"vda": CHUNK, "vdb": 0})


@pytest.mark.parametrize(("node", "options"), [("n1", ""), ("n2", "--confirm web1")])
def test_a_dry_run_changes_nothing_and_asks_nothing(world, node, options):
    before = describe_state(world)
    steps = []
    world.on_step = lambda _process, name: steps.append(name)
    out = world.kvmha(node, f"snapshot restore web1 --dry-run {options}", rc=0).out
    assert out.startswith("web1: would be stopped, and restored to ")
    assert out.endswith(": 64 KiB of vda, 64 KiB of vdb\ndry run: nothing was changed\n")
    assert json.loads(world.kvmha(node, f"snapshot restore web1 --dry-run --json {options}").out)["dry_run"] is True
    assert (describe_state(world), [name for name in steps if "lvchange" in name]) == (before, [])


def test_what_is_confirmed_is_done_by_the_node_of_the_guest(world):
    assert "web1: runs on n1 (run the command there)" in world.kvmha("n2", "snapshot restore web1", rc=2).err
    world.on_step = lambda _process, name: name.startswith("ssh") and "snapshot restore" in name
    assert "the restore may have begun there" in world.kvmha("n2", RESTORE, rc=1).err
    world.on_step = None
    world.kvmha("n2", "snapshot restore web1 ff00 --confirm web1", rc=2)
    assert not is_restored(world)
    world.kvmha("n2", RESTORE, rc=0)
    world.settle()
    assert is_restored(world)


# -------------------------------------------------------------------- refusals


def remove_snapshots(world, *nodes):
    for node in nodes:
        assert world.run(node, "lvremove", "--yes", *(volume.name for volume in snapshots(world, node))).rc == 0


def save_memory(world):
    def edit(root):
        block = editor.find_element(root, "web1").find("instance_attributes")
        block.append(block.makeelement("nvpair", {"id": "web1-snapshot", "name": "snapshot", "value": "/srv/memory"}))

    for node in world.nodes.values():
        node.files.make_folders("/srv/memory")
    edit_cib(world, edit)


def stop(world):
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()


def stop_with_saved_memory(world):
    stop(world)
    save_memory(world)
    world.nodes["n1"].files.put("/srv/memory/web1.state", "memory")


def start_by_hand(world, node):
    """Start a domain with the guest's identity and without its disks, which the cluster does not look for."""
    (guest,) = invariants.defined_guests(invariants.find_partitions(world)[0])
    stop(world)
    world.watchers = []
    world.guests.is_watched = False
    world.nodes[node].files.put("/root/web1.xml", clusters.DOMAIN.format(name="web1", uuid=guest.uuid, disks=""))
    assert world.run(node, "virsh", "create", "/root/web1.xml").rc == 0


def open_for_writing(world):
    stop(world)
    assert world.run("n1", "drbdsetup", "primary", "100").rc == 0
    world.nodes["n1"].add_process(["/bin/dd"]).open_files.append(("/dev/drbd100", os.O_WRONLY))


def change_format(world):
    stop(world)
    world.watchers = []

    def edit(root):
        definition = guest_definitions.read(root)["web1"]
        xml = definition.xml.replace("'raw'", "'vmdk'", 1).replace('"raw"', '"vmdk"', 1)
        guest_definitions.write(root, {"web1": definition.replace(xml=xml)})

    edit_cib(world, edit)


def promote_both(world):
    assert world.run("n1", "drbdadm", "net-options", "--allow-two-primaries=yes", VDA).rc == 0
    assert world.run("n2", "drbdsetup", "primary", "100").rc == 0


def promote_peer(world):
    stop(world)
    assert world.run("n2", "drbdsetup", "primary", "100").rc == 0


def set_unmanaged(world):
    def edit(root):
        block = editor.find_element(root, "web1").find("meta_attributes")
        block.append(block.makeelement("nvpair", {"id": "web1-is-managed", "name": "is-managed", "value": "false"}))

    edit_cib(world, edit)


def lose_peer(world):
    """Go on until n2 is missed, and not yet fenced."""
    invariants.cut_power(world, world.nodes["n2"])
    (partition,) = invariants.find_partitions(world)
    world.wait_until(lambda: partition.find_member("n2") is None, 60)


def lose_quorum(world):
    (partition,) = invariants.find_partitions(world)
    partition.cib.root.set("have-quorum", "0")
    partition.cib.touch()


REFUSALS = {
    "kvmha: web1: no snapshot": lambda world: remove_snapshots(world, *NODES),
    "snapshot aa11 is not on n1 (run kvmha migrate web1 n2 first)": lambda world: remove_snapshots(world, "n1"),
    "vda is not a raw disk on DRBD": change_format,
    "vda is not primary on this node": promote_peer,
    "web1-vda is primary on two nodes": promote_both,
    "vda is not the same disk in the guest and in snapshot aa11": lambda world: setattr(
        snapshots(world, "n1")[0], "origin", ""
    ),
    "vda is too small": lambda world: retag(world, "aa11", **{"size.vda": 17 * MIB}),
    "it would resume from saved memory": save_memory,
    "its saved memory would not match": stop_with_saved_memory,
    "n1: thin pool vg0/pool is 90 % full": lambda world: fill_pool(world, "n1", 89.99),
    "n2: thin pool vg0/pool is 90 % full": lambda world: fill_pool(world, "n2", 89.99),
    "web1: no quorum": lose_quorum,
    "it is not known what runs on n2": lose_peer,
    "web1: has to be stopped": set_unmanaged,
    "runs on n2, but the cluster does not know that": lambda world: start_by_hand(world, "n2"),
    "runs on this node, but the cluster does not know that": lambda world: start_by_hand(world, "n1"),
    "is in use on this node by dd (pid": open_for_writing,
}


@pytest.mark.parametrize("message", REFUSALS)
def test_a_refusal_comes_before_the_guest_is_stopped(world, message):
    REFUSALS[message](world)
    before = describe_state(world)
    for options in ("--dry-run", ""):
        assert message in world.kvmha("n1", f"{RESTORE} {options}", rc=2).err
        assert describe_state(world) == before


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("web9 --confirm web9", "no such guest: web9 (guests: web1)"),
        ("web1 ff00 --confirm web1", "no such snapshot: ff00 (snapshots: aa11)"),
        ("web1", "not confirmed: no terminal"),
        ("web1 --confirm web2", "not confirmed: web2 is not web1"),
        ("web1 --confirm web2 --dry-run", "not confirmed: web2 is not web1"),
    ],
)
def test_bad_input_changes_nothing(world, words, message):
    before = describe_state(world)
    assert message in world.kvmha("n1", f"snapshot restore {words}", rc=2).err
    assert describe_state(world) == before


@pytest.fixture
def _terminal(monkeypatch):
    monkeypatch.setattr(RawStream, "isatty", lambda stream: stream.name == 0)


@pytest.mark.usefixtures("_terminal")
def test_the_question_is_not_in_the_json(world):
    done = world.kvmha("n1", "snapshot restore web1 --json", given="web1\n", rc=0)
    assert (json.loads(done.out)["dry_run"], "Type its name" in done.err) == (False, True)


def test_a_snapshot_that_is_removed_after_it_was_chosen_is_not_restored(world):
    with held(world, RESTORE, "^lvs", "^drbdsetup events2") as command:
        remove_snapshots(world, "n1")
    assert (command.done.rc, invariants.find_leftovers(world)) == (2, [])
    assert "snapshot aa11 was removed meanwhile" in command.done.err


# -------------------------------------------------------------------- failures


def test_a_guest_that_does_not_shut_down_keeps_its_power_and_its_data(world):
    world.part(Habits).ignore_power_button.add("web1")
    world.part(Habits).lack_agent.add("web1")
    writes = watch_writes(world)
    assert "web1: has not shut down within 180 s, and runs on" in world.kvmha("n1", RESTORE, rc=1).err
    assert (writes, invariants.find_leftovers(world), "web1: ends" in world.story()) == ([], [], False)


def test_a_guest_that_does_not_stop_is_not_written_and_may_run_on(world, monkeypatch):
    monkeypatch.setattr(snapshot_restore, "STOP_LIMIT_S", 10.0)
    writes = watch_writes(world)
    watch = world.on_step
    world.on_step = lambda process, name: world.sleep(20) if "destroy web1" in name else watch(process, name)
    began = world.clock
    assert world.kvmha("n1", RESTORE, rc=1).err.count("is unfinished (its disks are as they were; the cluster starts")
    assert world.clock - began < 20
    world.settle()
    assert (writes, invariants.find_leftovers(world)) == ([], [])


def test_a_restore_that_cannot_be_taken_back_either_keeps_the_guest_stopped_and_can_be_repeated(world):
    timers.stop(world, "kvmha-snapshot.timer")
    writes = []

    def fail_from_second_write_on(_process, name):
        writes.extend([name] if name.startswith("NBD: write") else [])
        return name.startswith("NBD: write") and len(writes) > 1

    world.on_step = fail_from_second_write_on
    err = world.kvmha("n1", RESTORE, rc=1).err
    assert "is unfinished (the cluster keeps it stopped, and gives it its old data again as soon as it can)" in err
    world.settle()
    assert (invariants.find_leftovers(world), invariants.find_qemus(world)) == (["web1 is kept stopped"], [])
    # The block that was written needs no room again.
    planned = json.loads(world.kvmha("n1", f"{RESTORE} --dry-run --json", rc=0).out)
    assert planned["changed_bytes"] == {"vda": 0, "vdb": CHUNK}
    watch_writes(world)
    world.kvmha("n1", RESTORE, rc=0)
    world.settle()
    assert (is_restored(world), invariants.find_leftovers(world)) == (True, [])
