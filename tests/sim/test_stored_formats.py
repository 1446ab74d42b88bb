"""The stored data of every release open: a cluster that the release has used and stopped boots with today's kvmha.

| format | release | adds |
| --- | --- | --- |
| 1 | d10af15 | files, attributes |
| 2 | 064374f5 | records in the CIB, backups, snapshots |
| 3 | 29fb8672 | pools, firmware, sites |
| 4 | 08a5e127 | claims, tasks, images |
| 5 | 57d848e8 | proofs of levels, copies of configurations, marks of disks |

formats/ has the storage of those clusters, and what the release's commands have shown of it. Each release adds its own.
The backups of format 2 are a real repository, which backups/test_restore.py and test_recovery.py restore. Its
snapshot is the newest of 3-pair, a cluster that has been through kvmha drbd convert of 0.4.0 since.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from kvmha.actions.command_frame import claims
from kvmha.actions.guest_config import lost_configurations
from kvmha.actions.replication import last_equal
from kvmha.firmware import copies
from kvmha.policy.guests import firmware_copies
from kvmha.record import plain
from kvmha.storage import definition_copies, left_disks
from kvmha.store import blocks
from kvmha.store.files import DEFINITION_COPY, LAST_EQUAL, LEFT_DISKS, OWN_CIB, SHARED_CIB
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor, guest_order, own_properties
from tests.sim import clusters, drift, invariants, pair, programs, sites
from tests.sim.formats import record, storage
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.tools import timers
from tests.sim.tools.services import Services

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

FOLDER = Path(storage.__file__).parent

SITES = ("3-sites", "4-sites", "5-sites")
PAIRS = ("3-pair", "4-pair", "5-pair")
RECORDED = ("1-cluster", "2-cluster", *SITES, *PAIRS)

NOT_STORED = {"said", "level", "problems", "measured_at", "next_at"}
"""The keys of answers with what is judged or measured when the command runs; those of ages are too."""

CHANGED = ("guest list.guests.node", "backup status.guests.node", "site status.at", "decisions.alternatives.record")
"""Where guests run after the boot, the time, and the tags that decisions have in the place of the names of classes."""


def read(name):
    return storage.read(FOLDER / f"{name}.txt.xz")


def build(name):
    world = storage.build(read(name))
    timers.leave_out(world, "kvmha-backup.timer", "kvmha-site-pull.timer", "kvmha-site-watch.timer")
    world.part(Services).guests = {"10.77.0.51": "web1"}
    invariants.watch(world)
    return world


def power_on(world):
    for node in world.nodes.values():
        node.power_on()
    world.settle()
    timers.wait_for_watch(world)
    return world


@clusters.stored
def boot(name):
    """Return the cluster when today's kvmha has started it. A guest that lacks one of its records fails the test."""
    return power_on(build(name))


@pytest.fixture(autouse=True)
def _rendered_probe(monkeypatch):
    monkeypatch.setitem(programs.PROGRAMS, record.PROBE, lambda _process: 0)


def list_lost(old, new, place=""):
    """Return the places at which today's answer lacks something of the release's."""
    if place in CHANGED:
        return []
    if isinstance(old, dict) and isinstance(new, dict):
        keys = (key for key in old if key not in NOT_STORED and not key.endswith("age_s"))
        return [lost for key in keys for lost in list_lost(old[key], new.get(key), f"{place}.{key}")]
    if isinstance(old, list) and isinstance(new, list) and new:
        return [lost for each in old for lost in min((list_lost(each, other, place) for other in new), key=len)]
    return [] if old == new else [f"{place}: {old!r} is {new!r}"]


def read_cib(world):
    return cib.parse(world.run("n1", "cibadmin", "--query").out)


def list_boots(world):
    return [text for _at, text in world.events if ": boots on" in text]


@pytest.mark.parametrize("name", RECORDED)
@pytest.mark.quick
def test_the_guests_start_once_and_the_commands_show_all_that_the_release_has_shown(name):
    world = boot(name)
    stored = read(name)
    guests = sorted(guest for names, *_ in stored["guests"].values() for guest in names)
    assert sorted(invariants.find_places(world)) == guests
    assert len(list_boots(world)) == len(guests)
    lost = []
    for (node, line), old in stored["answers"].items():
        lost += list_lost(old, json.loads(world.kvmha(node, f"{line} --json").out), line)
    if name == "3-sites":
        # The watch has written the addresses of its devices into the definition.
        assert lost.pop().startswith("guest log web1.revisions.xml: ")
    assert not lost, "\n".join(lost)


@pytest.mark.parametrize(
    ("name", "verb", "guest"),
    [
        *((name, "backup", "web1") for name in SITES),
        *((name, "snapshot", "db1") for name in SITES),
        *((name, "snapshot", "web1") for name in PAIRS),
    ],
)
@pytest.mark.slow(rare="a quick test lists them")
def test_a_backup_or_snapshot_is_restored(name, verb, guest):
    """The invariants judge that each disk gets a state that it has had, and no mixture."""
    world = boot(name)
    (system,) = (each for each in world.guests.by_uuid.values() if guest in each.names)
    before = system.booted_with["vda"]
    node = invariants.find_places(world)[guest]
    world.guests.allow(guest, END, STOP, REWIND, DROP)
    # These have got a disk since their snapshot.
    options = f"--confirm {guest}" + " --with-definition" * (name in PAIRS[1:])
    for line in (f"guest stop {guest}", f"{verb} restore {guest} {options}", f"guest start {guest}"):
        world.kvmha(node, line, rc=0)
    assert 0 < find_last_record(system.booted_with["vda"]) < find_last_record(before)


def find_last_record(records):
    return max((int(text.split()[1]) for _offset, text in records), default=0)


@pytest.mark.parametrize("name", SITES)
@pytest.mark.slow(rare="a quick test shows the replica")
def test_the_standby_takes_a_guest_from_its_replica(name):
    world = boot(name)
    world.guests.allow("web1", END, STOP)
    world.kvmha("b1", "site switch web1", rc=0)
    assert sites.find_sites(world, "web1") == [sites.STANDBY]


@pytest.mark.parametrize("name", SITES)
@pytest.mark.quick
def test_firmware_is_read(name):
    """UEFI is not played, so this calls what the agent calls."""
    world = boot(name)
    (text,) = own_properties.read(read_cib(world), blocks.FIRMWARE).values()
    stored = blocks.FIRMWARE.parse(text, firmware_copies.FirmwareRecord)
    assert (stored.uuid, stored.generation, stored.copies) == (record.make_uuid("db1"), 7, {"n1": 7, "n2": 7})
    assert copies.LocalCopies(world.nodes["n1"].host, stored.uuid).newest() == (7, record.FIRMWARE)


@pytest.mark.parametrize("name", PAIRS[1:])
@pytest.mark.quick
def test_a_claim_is_read(name):
    """It is gone after a boot, but an upgraded node gets it from another one."""
    text = read(name)["claims"].decode()
    assert list_lost(json.loads(text)["claims"], plain(claims.CLAIMS.parse(text, claims.NodeClaims).claims)) == []


@pytest.mark.quick
def test_the_marks_of_disks_are_read():
    node = build("5-pair").nodes["n1"]
    (mark,) = json.loads(node.files.read(LEFT_DISKS.path))["marks"]
    disk = f"<disk type='block'><source dev='{mark['source']}'/><target dev='vdb'/></disk>"
    xml = clusters.DOMAIN.format(name="web1", uuid=mark["uuid"], disks=disk)
    world = boot("5-pair")
    found = []
    world.finish(world.nodes["n2"].spawn(["agent"], play=lambda own: found.extend(left_disks.find(own.node.host, xml))))
    assert plain(found) == [mark]
    assert last_equal.read(node.host) == json.loads(node.files.read(LAST_EQUAL.path))["times"] != {}


@pytest.mark.quick
def test_the_copies_of_the_configuration_and_of_the_definitions_are_read():
    files = build("5-pair").nodes["n1"].files
    kept = DEFINITION_COPY.parse(files.read(DEFINITION_COPY.path), definition_copies.NodeCopy)
    assert (list(kept.current), "kvmha-disks" in kept.records) == (["web1"], True)
    for path in (SHARED_CIB.path, OWN_CIB.path):
        assert lost_configurations.read_definitions(cib.load(files.read(path).decode())) == kept.current


@pytest.mark.parametrize("name", RECORDED[1:])
@pytest.mark.in_turns
def test_nothing_that_a_release_has_written_is_changed_by_hand(name):
    world = boot(name)
    node = next(iter(world.nodes))
    drift.save_shown(world, node)
    out = world.kvmha(node, f"cluster apply {drift.SHOWN} --keep-host-files", rc=0).out
    assert [line for line in out.splitlines() if "by hand" in line] == []
    drift.check_shown(world, node)


@pytest.mark.in_turns
def test_apply_takes_notify_from_the_disks_that_verbs_of_0_3_have_made():
    world = boot("4-pair")
    clones = [each.id for each in read_cib(world).resources if each.meta.get("notify") == "true"]
    assert clones
    out = world.kvmha("n1", "cluster apply /root/cluster.yaml --keep-host-files", rc=0).out
    assert (f"clone {clones[0]}: meta.notify true -> (unset)" in out, "by hand" in out) == (True, False)
    assert [each.id for each in read_cib(world).resources if "notify" in each.meta] == []
    assert len(list_boots(world)) == 1


# ------------------------------------------------------------------ the migration


@pytest.mark.parametrize("name", ["1-cluster", "2-cluster"])
def test_a_rendered_probe_becomes_its_address_and_is_no_change_by_hand(name):
    world = boot(name)
    params = read_cib(world).resource("web1").params
    assert (params.get("monitor_scripts"), params["service_probe"]) == (None, "http://10.77.0.51:80/health")
    world.kvmha("n1", "cluster apply /root/cluster.yaml --keep-host-files", rc=0)
    assert read_cib(world).resource("web1").params["service_probe"] == "http://10.77.0.51/health"


@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        (record.PROBE, b">= 400", b">= 500"),
        (record.PROBE, b"import sys\n", b"import sys\nimport ssl\n"),
        ("/etc/kvmha/cluster.yaml", b"http://10.77.0.51/health", record.PROBE.encode()),
    ],
)
def test_a_probe_that_somebody_has_changed_or_described_stays(path, old, new):
    world = build("1-cluster")
    for node in world.nodes.values():
        text = node.files.read(path if node.files.find(path) else "/root/cluster.yaml")
        assert old in text
        node.files.put(path, text.replace(old, new), 0o755)
    assert read_cib(power_on(world)).resource("web1").params["monitor_scripts"] == record.PROBE
    world.close()


def test_a_later_address_counts_more_than_that_of_the_script_and_maintenance_is_waited_for():
    world = boot("1-cluster")

    def set_web1(block, name, value):
        pair.edit_cib(world, lambda root: editor.set_value(root, editor.find_element(root, "web1"), block, name, value))
        timers.wait_for_watch(world)
        return read_cib(world).resource("web1").params

    set_web1("meta_attributes", "maintenance", "true")
    set_web1("instance_attributes", "service_probe", "tcp://10.77.0.51:80")
    assert set_web1("instance_attributes", "monitor_scripts", record.PROBE)["monitor_scripts"] == record.PROBE
    params = set_web1("meta_attributes", "maintenance", None)
    assert (params.get("monitor_scripts"), params["service_probe"]) == (None, "tcp://10.77.0.51:80")


def test_an_order_of_starts_becomes_the_two_of_today():
    world = boot("3-sites")
    migrated = read_cib(world)
    assert guest_order.read_after(migrated)["web1"] == ("db1",)
    for field in ("after=", "after=db1"):
        world.kvmha("n1", f"guest set web1 {field}", rc=0)
    assert set(read_cib(world).orders) == set(migrated.orders)


def test_a_probe_stays_while_its_change_would_restart_the_guest():
    """Pacemaker reloads only if the history of the start says which parameters allow that."""
    world = build("1-cluster")
    scripts = {name: node.files.get(record.PROBE) for name, node in world.nodes.items()}
    for node in world.nodes.values():
        node.files.put(record.PROBE, "#!/bin/sh\n", 0o755)
    (partition,) = invariants.find_partitions(power_on(world))
    for operation in partition.cib.root.xpath("//lrm_resource[@id='web1']/*[@op-restart-digest]"):
        del operation.attrib["op-restart-digest"]
    for name, script in scripts.items():
        world.nodes[name].files.put(record.PROBE, script)
    assert world.run("n1", "crm_attribute", "--name", "note", "--update", "wakes the watch").rc == 0
    timers.wait_for_watch(world)
    assert read_cib(world).resource("web1").params["monitor_scripts"] == record.PROBE
    assert len(list_boots(world)) == 2
    world.close()
