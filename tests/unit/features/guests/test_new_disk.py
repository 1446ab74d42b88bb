"""The disk of a new guest: a DRBD resource or a device, and why it cannot be had."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster.description import cluster_yaml
from kvmha.errors import UserError
from kvmha.features.guests import new_disk, new_guest
from kvmha.host import ending_with_us
from kvmha.tools.qemu import qemu_img
from tests.fakes import FakeHost
from tests.unit.features.guests.commands import XML, take_images_as_whole
from tests.unit.fixed_cib import (
    CLUSTER,
)

IMAGE = "/img/debian.qcow2"
DEVICE = "/dev/drbd7"


@pytest.fixture
def host(mocker):
    """A node with the device of a DRBD resource."""
    take_images_as_whole(mocker)
    host = FakeHost()
    host.files |= {IMAGE: b"QFI\xfb", DEVICE: bytes(4096)}
    host.devices[DEVICE] = (147, 7)
    host.commands[qemu_img.probe_argv(IMAGE)] = json.dumps({"format": "qcow2", "virtual-size": 2 << 30})
    host.commands[qemu_img.info_argv(DEVICE, "raw")] = json.dumps({"format": "raw", "virtual-size": 8 << 30})
    return host


@pytest.fixture(autouse=True)
def _promoted(mocker):
    """The device can be opened; tests/sim/test_held_disks.py has the promotion."""
    mocker.patch("kvmha.actions.pools.held_disks.keep")
    mocker.patch("kvmha.actions.pools.held_disks.query_closed", return_value={})


@pytest.fixture
def described(checkout):
    """The example of a pair, whose first DRBD resource is web4."""
    path = checkout / "cluster-templates/two-node/cluster.yaml"
    example = cluster_yaml.parse(path.read_text(), str(path))
    return example.replace(drbd=(example.drbd[0].replace(name="web4", minor=7),))


def find(host, described, *fields, is_overwritten=False):
    new = new_guest.parse("web4", ("memory=1024", "vcpu=1", "network=none", f"image={IMAGE}", *fields))
    return new_disk.find_disk(host, new, described, CLUSTER, is_overwritten=is_overwritten)


def test_a_drbd_resource_is_found_by_its_name(host, described):
    disk = find(host, described, "disk=web4")
    assert (disk.path, disk.size, disk.image_format, disk.is_file) == (DEVICE, 8 << 30, "raw", False)


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("disk=web5", r"web4: disk: no such DRBD resource: web5 \(DRBD resources: web4\)"),
        ("disk=/dev/sdx", "web4: disk: /dev/sdx: no such device"),
        ("disk=srv/web4.raw", "web4: disk: not an absolute path"),
    ],
)
def test_what_is_not_there_is_named(host, described, field, message):
    with pytest.raises(UserError, match=message):
        find(host, described, field)


def test_a_device_has_its_own_size(host, described):
    with pytest.raises(UserError, match="web4: size: /dev/drbd7 is a device, which has a fixed size"):
        find(host, described, "disk=web4", "size=8G")


def test_a_device_with_data_is_refused_and_overwritten_only_if_told(host, described):
    host.files[DEVICE] = bytes(1080) + b"\x53\xef"
    with pytest.raises(UserError, match=r"/dev/drbd7 is not empty \(--overwrite deletes what is on it\)"):
        find(host, described, "disk=web4")
    assert find(host, described, "disk=web4", is_overwritten=True).path == DEVICE


def test_a_disk_of_another_guest_is_never_overwritten(host, described):
    """Also of one whose definition is in a file."""
    owner = described.guests[0].replace(name="db1", disks=("web4",))
    with pytest.raises(UserError, match="web4: disk: DRBD resource web4 is a disk of db1"):
        find(host, described.replace(guests=(owner,)), "disk=web4", is_overwritten=True)
    assert find(host, described.replace(guests=(owner.replace(name="web4"),)), "disk=web4").path == DEVICE


@pytest.mark.parametrize("path", ["/srv/web1.qcow2", "/srv/link"])
def test_a_file_of_a_guest_with_a_definition_in_a_file_is_never_overwritten(host, described, path):
    host.files |= {"/srv/web1.qcow2": b"QFI\xfb", "/srv/link": b"", "/etc/db1.xml": XML.encode()}
    host.links["/srv/link"] = "/srv/web1.qcow2"
    with pytest.raises(UserError, match=f"web4: disk: {path} is a disk of db1"):
        find(host, described, f"disk={path}", is_overwritten=True)


def test_a_device_in_use_is_refused_in_any_case(host, described):
    host.read_only.add(DEVICE)
    with pytest.raises(UserError, match="/dev/drbd7: Read-only file system"):
        find(host, described, "disk=web4", is_overwritten=True)


def test_a_compressed_image_is_sent_to_the_verb_that_unpacks_it(host, described):
    host.files[IMAGE] = b"\xfd7zXZ" + bytes(600)
    host.commands[qemu_img.probe_argv(IMAGE)] = json.dumps({"format": "raw", "virtual-size": 605})
    with pytest.raises(UserError, match=r"is compressed \(run kvmha image add"):
        find(host, described, "disk=web4")


@pytest.mark.parametrize(("differs", "options"), [(1, ()), (0, ("--target-is-zero",))], ids=["used", "empty"])
def test_a_device_gets_zeros_where_the_image_has_none_unless_it_has_them(host, described, differs, options):
    disk = find(host, described, "disk=web4")
    host.commands["cmp", "--silent", "--bytes=2147483648", "/dev/zero", DEVICE] = (differs, "", "")
    argv = (*ending_with_us(), *qemu_img.COPY, "-p", *options, "-f", "qcow2", "-O", "raw", IMAGE, DEVICE)
    host.commands[argv] = ""
    new_disk.fill(host, disk, IMAGE)
    assert host.ran[-1] == argv


def test_an_old_system_on_a_device_is_not_booted_before_the_installer(host, tmp_path):
    device = tmp_path / "device"
    mib = 1 << 20
    device.write_bytes(b"x" * 3 * mib)
    disk = new_disk.NewDisk(path=str(device), image_format="raw", size=3 * mib, is_file=False, is_there=True)
    new_disk.fill(host, disk, "")
    assert device.read_bytes() == bytes(mib) + b"x" * mib + bytes(mib)
