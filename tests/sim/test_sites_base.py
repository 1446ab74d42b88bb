"""A record of what a disk holds is not the disk: at the home and at the standby, which also starts without backups.

A guest that boots without one of its records fails each test by itself.
"""

from __future__ import annotations

import json

import pytest

from kvmha.features.site import replica_checks, replica_files, standby
from kvmha.features.site.this_site import open_standby
from kvmha.policy.sites.site_switch import DiskStamp
from kvmha.store.files import SITE_REPLICAS
from tests.sim import clusters, invariants, sites
from tests.sim.disk import Disk
from tests.sim.files import Device
from tests.sim.guests import END, REWIND
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, STRAY, STRAY_AT, expect, write_stray
from tests.sim.test_needless_restarts import alerts
from tests.sim.tools import images
from tests.sim.verbs.backups import AGENT
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.sites import BACK, GUEST, LOST, SWITCH, is_back, is_switched, list_aside, replicated, switched

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RARE = pytest.mark.slow(rare="more kinds of what an ordinary test tries one of")

VDA = f"{clusters.SHARED}/web1-vda.qcow2"
VDB = f"{clusters.SHARED}/web1-vdb.raw"
DEVICE = "/dev/sdw"

REPOSITORY = f"{sites.FOLDERS[STANDBY]}/repository/config"


def has_stray(world, node, path, image_format="qcow2"):
    return STRAY_AT in images.read_records(world.nodes[node], path, image_format)


def edit_at_home(world, *replacements):
    xml = world.kvmha("n1", "guest show web1 --xml").out.replace('"', "'")
    for old, new in replacements:
        assert old in xml
        xml = xml.replace(old, new)
    world.nodes["n1"].files.put("/root/edited.xml", xml)
    expect(world, "n1", "guest edit web1 /root/edited.xml")


# ---------------------------------------------------------------------- at the home


def empty_image(world):
    images.create(world.nodes["n1"], VDA, "qcow2", 16 << 20)


def swapped_targets(world):
    edit_at_home(world, ("dev='vda'", "dev='vdz'"), ("dev='vdb'", "dev='vda'"), ("dev='vdz'", "dev='vdb'"))


def started_by_hand(world):
    write_stray(world, "n1", VDB, "raw")


def go_back(world):
    """Return what the way back prints before it stops the guest, and after."""
    world.guests.allow(GUEST, END)
    before, _, after = expect(world, "b1", BACK).out.partition("stopping at lyon")
    assert is_back(world)
    return before, after


@pytest.mark.parametrize(
    ("change", "has_other_data"),
    [
        (empty_image, False),
        (started_by_hand, True),
        pytest.param(swapped_targets, True, marks=RARE),
    ],
)
def test_a_disk_that_has_changed_at_home_is_compared_while_the_guest_runs(change, has_other_data):
    world = switched()
    change(world)
    before, after = go_back(world)
    assert ("no longer matches backup" in before, "comparing" in after) == (True, False)
    assert ("were changed while it was away" in before) == has_other_data
    assert any((STRAY_AT, STRAY) in each["vdb"] for each in list_aside(world)) == (change is started_by_hand)


@RARE
def test_disks_that_nothing_has_touched_are_not_compared():
    world = switched()
    assert "comparing" not in "".join(go_back(world)) + expect(world, "b1", "site pull").out


@RARE
@pytest.mark.parametrize("step", ["NBD: flush", "cibadmin --patch"])
def test_storage_that_is_replaced_after_an_interrupted_way_back(step):
    world = switched()
    world.guests.allow(GUEST, END)
    with held(world, BACK, '"question":"write"', '"question":"write"', "NBD: write", step, node="b1") as back:
        for node in world.nodes.values():
            for process in [each for each in node.processes.values() if each.origin is back.command]:
                process.end()
    empty_image(world)
    go_back(world)


@RARE
def test_a_guest_that_is_taken_back_after_a_loss_does_not_start_on_an_empty_disk():
    world = switched()
    empty_image(world)
    sites.lose(world, STANDBY)
    world.guests.allow(GUEST, REWIND)
    expect(world, "n1", "site back web1 --lost --confirm lyon")
    assert sites.find_sites(world, GUEST) == [HOME]


@RARE
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_device_is_compared_once_and_before_the_stop(is_replaced):
    world = sites.empty_sites()
    content = Disk(16 << 20)
    for node in sites.NODES[HOME]:
        world.nodes[node].files.put(DEVICE, Device(8, 16, content))
    device = f"<disk type='block'><driver name='qemu' type='raw' cache='none'/><source dev='{DEVICE}'/>"
    clusters.add_guest(world, "n1", GUEST, "qcow2", devices=f"{AGENT}{device}<target dev='vdb' bus='virtio'/></disk>")
    invariants.write_records(world, 8)
    world.guests.allow(GUEST, END)
    for node, line in (("n1", "backup run web1"), ("b1", "site pull"), ("b1", SWITCH)):
        expect(world, node, line)
    if is_replaced:
        content.records = {}
    before, after = go_back(world)
    assert ("comparing vdb" in before, "no longer matches" in before, "comparing" in after) == (
        True,
        is_replaced,
        False,
    )


# ------------------------------------------------------------------- at the standby


def find_replica(world):
    """Return the path of its first disk."""
    return sites.find_replica_disks(world, GUEST)["vda"]


def touched():
    world = replicated()
    world.watchers.remove(sites.check_replicas)
    write_stray(world, "b1", find_replica(world))
    return world


def read_status(world):
    return json.loads(world.kvmha("b1", "site status --json").out)["replicas"][0]


def check_mended(world):
    assert not has_stray(world, "b1", find_replica(world))
    assert ["vda differs from backup" in text for text in alerts(world, replica_checks.ALERT)] == [True]


def take_repository(world):
    files = world.nodes["nas-b"].files
    world.watchers = [each for each in world.watchers if each != sites.check_replicas]
    repository = files.get(REPOSITORY)
    files.remove(REPOSITORY)
    return lambda: files.put(REPOSITORY, repository)


def test_a_pull_mends_a_replica_that_was_written_to():
    world = touched()
    expect(world, "b1", "site pull")
    check_mended(world)
    sites.check_replicas(world)
    assert "was mended" in read_status(world)["remarks"][0]


@RARE
def test_a_switch_mends_it_before_it_stops_the_guest():
    world = touched()
    world.guests.allow(GUEST, END)
    assert "its site replica is repaired" in expect(world, "b1", SWITCH).out.partition("stopping at demo")[0]
    check_mended(world)


def test_after_a_loss_it_is_mended_or_not_started():
    world = touched()
    sites.lose(world, HOME)
    put_back = take_repository(world)
    assert "has been written to, and cannot be repaired" in world.kvmha("b1", LOST, rc=2).out
    assert sites.find_sites(world, GUEST) == []
    put_back()
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", LOST)
    check_mended(world)


@RARE
def test_a_replica_that_is_being_mended_is_bad_and_is_not_started():
    world = replicated()
    world.watchers.remove(sites.check_replicas)
    world.nodes["b1"].files.get(find_replica(world)).content.disk.records.clear()
    world.skip_time(40 * DAY_S)
    sites.lose(world, HOME)
    with held(world, "site pull", "NBD: write", node="b1") as pull:
        pull.command.end()
    assert (read_status(world)["level"], read_status(world)["damage"][:11]) == ("bad", "vda differs")
    take_repository(world)
    world.kvmha("b1", LOST, rc=2)
    assert sites.find_sites(world, GUEST) == []


@RARE
def test_another_image_in_the_place_of_a_replica_is_replaced():
    world = touched()
    images.create(world.nodes["b1"], find_replica(world), "qcow2", 1 << 20)
    expect(world, "b1", "site pull")
    sites.check_replicas(world)


def test_a_fault_of_the_storage_is_found_within_a_month():
    world = replicated()
    expect(world, "b1", "site pull")
    world.watchers.remove(sites.check_replicas)
    image = world.nodes["b1"].files.get(find_replica(world)).content
    image.disk.records[STRAY_AT] = STRAY
    image.clusters.add(STRAY_AT // images.CLUSTER)
    for _week in range(4):
        world.skip_time(7 * DAY_S)
        expect(world, "b1", "site pull")
        assert read_status(world)["comparison_age_s"] < 29 * DAY_S
    check_mended(world)


def spoil_silently(world):
    """Have the storage lose the records of the replica's first disk, without a sign of a write."""
    world.watchers.remove(sites.check_replicas)
    world.nodes["b1"].files.get(find_replica(world)).content.disk.records.clear()


def start_after_loss(world):
    sites.lose(world, HOME)
    world.guests.allow(GUEST, REWIND)
    return expect(world, "b1", LOST).out


def test_after_a_loss_an_overdue_comparison_is_made_first():
    world = replicated()
    spoil_silently(world)
    world.skip_time(40 * DAY_S)
    assert "is overdue, and is made first" in start_after_loss(world)
    check_mended(world)


def test_after_a_loss_a_replica_that_was_compared_lately_is_not_read():
    assert "compar" not in start_after_loss(replicated())


def as_device(monkeypatch, world, **fields):
    """Have the replica's disks look like devices, which the last pull has marked."""
    mark = DiskStamp(place="drbd", counter="first boot of b2", writes="8")

    def record(process):
        open_standby(process.node.host, print).update(GUEST, marks={"vda": mark, "vdb": mark})

    assert world.finish(world.nodes["b1"].spawn(("kvmha", "site", "pull"), play=record)).rc == 0
    monkeypatch.setattr(standby, "read_stamp", lambda _host, _disk: mark.replace(counter="first boot of b1"))
    monkeypatch.setattr(replica_checks, "read_peer_stamp", lambda _host, _peer, _disk: mark.replace(**fields))


def test_after_a_loss_a_device_is_not_read_if_another_node_has_seen_no_write(monkeypatch):
    world = replicated()
    as_device(monkeypatch, world)
    assert "compar" not in start_after_loss(world)


def test_after_a_loss_a_write_that_only_another_node_has_counted_is_found(monkeypatch):
    world = touched()
    as_device(monkeypatch, world, writes="16")
    assert "comparing its site replica with" in start_after_loss(world)
    check_mended(world)


def test_after_a_loss_samples_find_an_emptied_device_whose_writes_nobody_has_counted(monkeypatch):
    world = replicated()
    spoil_silently(world)
    as_device(monkeypatch, world, counter="second boot of b2")
    assert "comparing samples" in start_after_loss(world)
    check_mended(world)


def test_the_other_node_starts_a_replica_without_the_repository():
    world = replicated()
    path = f"{SITE_REPLICAS.path}/{sites.read_replicas(world)[GUEST].backup}{replica_files.SUFFIX}"
    assert [world.nodes[node].files.get(path).mode for node in sites.NODES[STANDBY]] == [0o600, 0o600]
    sites.lose(world, HOME)
    put_back = take_repository(world)
    world.nodes["b1"].is_broken = True
    invariants.cut_power(world, world.nodes["b1"])
    world.settle()
    world.guests.allow(GUEST, REWIND)
    expect(world, "b2", LOST)
    assert is_switched(world)
    put_back()
    expect(world, "b2", "backup run web1")


@RARE
def test_a_replica_of_an_earlier_release_gets_its_files_and_marks_also_without_the_home():
    world = replicated()

    def forget_marks(process):
        open_standby(process.node.host, print).update(GUEST, marks={}, compared_at=0.0, part_compared_at=0.0)

    assert world.finish(world.nodes["b1"].spawn(("kvmha", "site", "pull"), play=forget_marks)).rc == 0
    for node in sites.NODES[STANDBY]:
        world.run(node, "rm", "-r", SITE_REPLICAS.path)
    assert read_status(world)["comparison_age_s"] is None
    sites.lose(world, HOME)
    assert "comparing its site replica" in world.kvmha("b1", "site pull", rc=1).out
    assert (read_status(world)["comparison_age_s"] < 600, alerts(world, replica_checks.ALERT)) == (True, [])
    take_repository(world)
    world.guests.allow(GUEST, REWIND)
    expect(world, "b2", LOST)


@RARE
def test_a_node_has_only_the_files_that_a_replica_needs():
    world = replicated()

    def list_files():
        return {name for node in sites.NODES[STANDBY] for name in world.nodes[node].files.names(SITE_REPLICAS.path)}

    expect(world, "b1", "site pull")
    assert list_files() == {sites.read_replicas(world)[GUEST].backup + replica_files.SUFFIX}
    expect(world, "b1", "site forget web1 --confirm web1")
    assert not list_files()
