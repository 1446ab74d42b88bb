"""A disk that libvirt encrypted is restored or pulled without an option only onto dm-crypt."""

from __future__ import annotations

import os

import pytest

from kvmha.actions.pools.encryption import SCRATCH_FOLDERS
from tests.sim import clusters, invariants, pair, sites
from tests.sim.files import Folder
from tests.sim.guests import REWIND
from tests.sim.refusals import assert_refused, change_backup, edit_description
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.test_refusals_of_disks import ENCRYPTION
from tests.sim.tools.block_devices import show_device
from tests.sim.tools.lvm import MAJOR, Lvm
from tests.sim.verbs import backups
from tests.sim.verbs.sites import backed_up, is_pulled

LUKS = "CRYPT-LUKS2-0b5e1f-data"

ADD = "backup restore web1 --add pool=fast --confirm web1"


def add_device(node, number, uuid, *below):
    """Show a device of the device mapper, and return its name."""
    name = "dm-{}{}".format(*number)
    folder = show_device(node, name, *number)
    node.files.put(f"{folder}/dm/uuid", f"{uuid}\n")
    for each in below:
        node.files.put(f"{folder}/slaves/{each}", b"")
    return name


def encrypt_folders(node, *folders):
    """Have their file systems on volumes of LVM on LUKS."""
    luks = add_device(node, (MAJOR, 900), LUKS, "sda2")
    for folder in folders:
        node.files.make_folders(folder)
        number = node.files.get(folder).volume.number
        add_device(node, (os.major(number), os.minor(number)), "LVM-system", luks)


def encrypt_host(node):
    encrypt_folders(node, *SCRATCH_FOLDERS)
    node.part(Lvm).devices["vg0"] = [(MAJOR, 900)]


def mark_encrypted(world, repository, backup_id):
    """Have a backup say that libvirt encrypted vda. Its data are as the guest saw them, so they stay."""

    def change(files, _piece):
        for path in (path for path in files if path.endswith(".xml")):
            xml = files[path].content.replace(b"</disk>", f"{ENCRYPTION}</disk>".encode(), 1)
            files[path] = files[path]._replace(content=xml)

    change_backup(world, "n1", repository, backup_id, change)


def lose_node(world, name):
    world.nodes[name].is_broken = True
    invariants.cut_power(world, world.nodes[name])
    world.settle()


def mark_last_backup(world):
    mark_encrypted(world, f"{sites.FOLDERS[HOME]}/repository", sites.read_backups(world, HOME)[-1][0].id)


@clusters.stored
def removed():
    """Both hosts of the pair are on dm-crypt, and web1 is only a backup."""
    world = backups.run(backups.stopped_pair(), "guest remove web1")
    for backup_id in backups.read_backups(world, "web1"):
        mark_encrypted(world, backups.REPOSITORY, backup_id)
    for name in pair.NODES:
        encrypt_host(world.nodes[name])
    world.guests.allow("web1", REWIND)
    return world


def add_plain_device(node):
    node.part(Lvm).devices["vg0"].append((8, 32))


def only_check_integrity(node):
    add_device(node, (MAJOR, 900), "CRYPT-INTEGRITY-data", "sda2")


def mirror_onto_plain_disk(node):
    add_device(node, (MAJOR, 901), "", f"dm-{MAJOR}900", "sdb")
    node.part(Lvm).devices["vg0"] = [(MAJOR, 901)]


def mount_plain_scratch(node):
    node.files.put("/var/tmp", Folder(node.world.new_volume()))


def test_a_guest_is_restored_onto_dm_crypt_without_an_option():
    assert "vda: was encrypted by libvirt" in removed().kvmha("n1", ADD, rc=0).out


@pytest.mark.parametrize(
    ("change", "place"),
    [
        (add_plain_device, "volume group vg0 on n2"),
        (only_check_integrity, "volume group vg0 on n2"),
        (mirror_onto_plain_disk, "volume group vg0 on n2"),
        (mount_plain_scratch, "/var/tmp on n2"),
    ],
)
def test_a_restore_is_refused_if_the_other_node_would_store_it_unencrypted(change, place):
    world = removed()
    change(world.nodes["n2"])
    assert_refused(world, ADD, f"vda: encrypted by libvirt, and would be stored unencrypted: {place}")


@pytest.mark.parametrize("way", ["dm-crypt", "option"])
def test_a_folder_gets_the_images_only_on_dm_crypt_or_with_the_option(way):
    world = removed()
    node = world.nodes["n1"]
    node.files.put("/srv/out", Folder(world.new_volume()))
    restore = "backup restore web1 --as /srv/out/web1"
    assert_refused(world, restore, "vda: encrypted by libvirt, and would be stored unencrypted: /srv/out on n1")
    if way == "dm-crypt":
        encrypt_folders(node, "/srv/out")
    world.kvmha("n1", restore if way == "dm-crypt" else f"{restore} --unencrypted", rc=0)
    assert node.files.get("/srv/out/web1/vda.img")


def test_a_node_that_is_away_counts_as_unencrypted_unless_the_option_is_given():
    world = removed()
    lose_node(world, "n2")
    assert "n2 is away, so kvmha cannot see" in world.kvmha("n1", ADD, rc=2).err
    world.kvmha("n1", f"{ADD} --unencrypted", rc=0)


@clusters.stored
def unpulled():
    """The hosts of the standby are on dm-crypt, but not the folder of its pool."""
    world = backed_up()
    mark_last_backup(world)
    for name in sites.NODES[STANDBY]:
        encrypt_folders(world.nodes[name], *SCRATCH_FOLDERS)
    return world


def test_a_pull_into_an_unencrypted_pool_needs_the_field():
    world = unpulled()
    done = world.kvmha("b1", "site pull", rc=1)
    assert "would be stored unencrypted: /srv/standby/one on b1 is not on dm-crypt" in done.out + done.err
    assert not sites.read_replicas(world)["web1"].disks
    edit_description(world, "b1", "of: demo,", "of: demo, unencrypted: yes,")
    expect(world, "b1", "site pull")
    assert is_pulled(world)


def test_a_pull_onto_dm_crypt_needs_no_field_and_goes_on_without_a_node():
    world = unpulled()
    encrypt_folders(world.nodes["b1"], sites.FOLDERS[STANDBY])
    expect(world, "b1", "site pull")
    assert is_pulled(world)
    lose_node(world, "b2")
    expect(world, "n1", "backup run web1")
    mark_last_backup(world)
    expect(world, "b1", "site pull")
    assert is_pulled(world)
