"""The guards in the steps of pulls and switches between two clusters. The invariants are watched all along."""

from __future__ import annotations

import pytest

from kvmha.errors import UserError
from kvmha.features.site import last_changes, pull, this_site
from tests.sim import clusters, sites
from tests.sim.guests import END, STOP
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.tools import images
from tests.sim.verbs.sites import list_defined, replicated, switched


def read_replica(world):
    return sites.read_replicas(world)["web1"]


def find_replica_disk(world):
    """Return the path of the replica's first disk."""
    return min(path for path, _ in world.nodes["b1"].files.walk(f"{sites.FOLDERS[STANDBY]}/one") if "/." not in path)


def test_a_restore_at_the_standby_does_not_add_a_guest_that_runs_at_home():
    world = replicated()
    done = world.kvmha("b1", "backup restore web1 --add pool=one --confirm web1", rc=2)
    assert "to take it over, run kvmha site switch web1" in done.err
    assert list_defined(world) == [HOME]


def test_a_switch_does_not_start_a_guest_whose_pull_has_brought_an_older_backup(monkeypatch):
    world = replicated()
    world.guests.allow("web1", END, STOP)

    def choose_before_the_stop(puller, replica, at, choose=pull.Puller.choose):
        """Be a pull that takes the backup before the one that it is asked for, once the guest has stopped."""
        return choose(puller, replica, at) if sites.find_sites(world, "web1") else puller.guests["web1"][-2]

    monkeypatch.setattr(pull.Puller, "choose", choose_before_the_stop)
    # The last backup is pulled if no changes are sent.
    monkeypatch.setattr(last_changes.ReplicaListener, "prepare", lambda _listener: False)
    assert "its site replica has not received the backup" in world.kvmha("b1", "site switch web1", rc=1).err
    assert sites.find_sites(world, "web1") == []


def test_a_switch_does_not_stop_another_guest_that_has_the_name_of_the_replica():
    world = replicated()
    world.guests.allow("web1", STOP)
    files = world.nodes["n1"].files
    uuid = read_replica(world).uuid
    expect(world, "n1", "guest remove web1 --confirm web1")
    files.put("/root/web1.xml", files.read("/root/web1.xml").decode().replace(uuid, f"{uuid[:-1]}2"))
    expect(world, "n1", "guest add /root/web1.xml")
    assert "is a different guest at demo" in world.kvmha("b1", "site switch web1", rc=2).err
    assert sites.find_sites(world, "web1") == [HOME]


def test_a_guest_that_has_left_for_the_standby_is_not_started_at_home():
    world = switched()
    assert "has left for another site" in world.kvmha("n1", "guest start web1 --override", rc=2).err
    world.settle()
    assert sites.find_sites(world, "web1") == [STANDBY]


def test_a_guest_that_the_standby_has_taken_is_not_pulled():
    world = switched()

    def pull_guest(process):
        with pytest.raises(UserError, match="is a guest of lyon, not a site replica"):
            pull.pull_guest(this_site.open_standby(process.node.host, print), "web1")

    before = read_replica(world)
    assert world.finish(world.nodes["b1"].spawn(["pull"], play=pull_guest)).rc == 0
    assert read_replica(world) == before


def test_a_replica_stays_if_the_home_has_lost_its_newest_backup():
    world = replicated()
    expect(world, "b1", "site pull")
    before = read_replica(world)
    (newest, _records) = sites.read_backups(world, HOME)[-1]
    expect(world, "n1", f"backup remove web1 {newest.id} --confirm web1")
    done = world.kvmha("b1", "site pull", rc=1)
    assert "older than the site replica, so the replica is not changed" in done.out + done.err
    assert (read_replica(world).backup, read_replica(world).at) == (before.backup, newest.at)


def test_a_pull_does_not_write_to_a_disk_of_a_replica_that_a_guest_was_given():
    world = replicated()
    path = find_replica_disk(world)
    node = world.nodes["b1"]
    disk = clusters.DISK.format(image_format="qcow2", path=path, target="vda")
    uuid = "00000000-0000-4000-8000-000000000002"
    node.files.put("/root/look.xml", clusters.DOMAIN.format(name="look", uuid=uuid, disks=disk))
    expect(world, "b1", "guest add /root/look.xml --stopped --override")
    before = images.read_records(node, path, "qcow2")
    done = world.kvmha("b1", "site pull", rc=1)
    assert "is a disk of the guest look" in done.out + done.err
    assert images.read_records(node, path, "qcow2") == before
