"""After a disaster, new hosts are set up with the old cluster.yaml, guests included."""

from __future__ import annotations

import pytest

from tests.sim import clusters
from tests.sim.clusters import SHARED
from tests.sim.described import APPLY, describe, read_description, unchanged
from tests.sim.guests import REWIND
from tests.sim.verbs.backups import REPOSITORY, with_backup
from tests.sim.verbs.cluster import DESCRIPTION, bare_hosts

SETUP = f"cluster setup {DESCRIPTION}"

STEPS = "out of cluster.yaml, repeat this command, and then run kvmha backup restore --all"

DISK = f"{SHARED}/web1-vda.raw"

DRBD = "replication: {version: '8.4'}\ndrbd: [{name: r0, minor: 0, disk: /dev/vg0/web1, port: 7700}]\n"

GUESTS = {
    "no definition": "guests: [{name: web1, prefers: n1}]\n",
    "no /etc/kvmha/web1.xml": "guests: [{name: web1, config: /etc/kvmha/web1.xml}]\n",
    f"no {DISK}": "guests: [{name: web1, definition: web1.xml}]\n",
    "no /dev/vg0/web1": f"{DRBD}guests: [{{name: web1, config: /root/web1.xml, disks: [r0]}}]\n",
}


def new_hosts(guests):
    """Return two bare hosts that have only the repository, its password and these files of the old cluster."""
    old = with_backup()
    world = bare_hosts()
    world.skip_time(old.clock - world.clock)
    world.guests.by_uuid = old.guests.by_uuid
    world.guests.states = old.guests.states
    clusters.share_folder(world, ("n1", "n2"))
    files = world.nodes["n1"].files
    files.put(REPOSITORY, old.nodes["n1"].files.get(REPOSITORY))
    files.put(DESCRIPTION, read_description(world) + clusters.SHARED_STORAGE + guests)
    disk = clusters.DISK.format(image_format="raw", path=DISK, target="vda")
    files.put(
        "/root/web1.xml", clusters.DOMAIN.format(name="web1", uuid="5a1c0000-0000-4000-8000-000000000001", disks=disk)
    )
    for node in world.nodes.values():
        node.files.put("/etc/kvmha/backup.key", "secret\n", 0o600)
    return world


@pytest.mark.parametrize("lack", GUESTS)
@pytest.mark.lasting_fault("the new hosts are not set up")
def test_it_is_refused_with_the_steps_before_a_host_is_changed(lack):
    world = new_hosts(GUESTS[lack])
    for line in (f"{SETUP} --dry-run", SETUP, APPLY):
        refusal = unchanged(world, line, rc=2)
        assert (lack in refusal, STEPS in refusal) == (True, True), refusal
    assert not world.nodes["n1"].files.find("/etc/corosync/authkey")


def test_the_steps_bring_the_guests_back_and_the_running_cluster_refuses_the_old_file_too():
    guests = GUESTS["no /etc/kvmha/web1.xml"]
    world = new_hosts("")
    world.kvmha("n1", SETUP, rc=0)
    world.settle()
    describe(world, "pools:", f"{guests}pools:")
    assert STEPS in unchanged(world, APPLY, rc=2)
    for guest in ("web1", "db1"):
        world.guests.allow(guest, REWIND)
    assert "web1: restored, running" in world.kvmha("n1", "backup restore --all --confirm demo", rc=0).out


@pytest.mark.lasting_fault("the new hosts are not set up")
def test_a_guest_without_backups_or_an_override_is_no_reason():
    new_hosts("guests: [{name: new1, config: /etc/kvmha/new1.xml}]\n").kvmha("n1", f"{SETUP} --dry-run", rc=0)
    new_hosts(GUESTS["no /etc/kvmha/web1.xml"]).kvmha("n1", f"{SETUP} --dry-run --override", rc=0)
