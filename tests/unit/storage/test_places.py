"""What a node says that a guest's disk lies on, and which of two such places are one disk."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.ocf.env import OcfEnv
from kvmha.policy.disks.disk_places import (
    OWN,
    SHARED,
    DiskRecord,
    describe_unshared,
    find_other_disks,
    parse_record,
)
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.disks import disk_record
from kvmha.storage import places
from kvmha.store import blocks
from kvmha.tools.block.block_device import BLOCK, BY_NUMBER
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker import cluster_mounts
from tests.fakes import FakeHost

MOUNTS = """\
20 1 253:0 / / rw - ext4 /dev/mapper/system-root rw
21 20 0:5 / /dev rw - devtmpfs udev rw
22 20 8:17 / /data rw - xfs /dev/sdb1 rw
23 20 0:40 / /srv/shared rw - nfs4 nas:/guests rw
24 20 0:41 / /srv/other rw - fuse.later later rw
"""

DEVICES = {
    "/dev/system/root": ("dm-0", {"dm/uuid": f"LVM-{'a' * 32}{'1' * 32}", "slaves/sda": ""}),
    "/dev/system/web1": ("dm-1", {"dm/uuid": f"LVM-{'a' * 32}{'2' * 32}", "slaves/sda": ""}),
    "/dev/vg0/web1": ("dm-2", {"dm/uuid": f"LVM-{'b' * 32}{'3' * 32}", "slaves/sdc": ""}),
    "/dev/mapper/lun1": ("dm-3", {"dm/uuid": "mpath-3600a", "slaves/sdd": ""}),
    "/dev/drbd100": ("drbd100", {"slaves/dm-1": ""}),
    "/dev/on-drbd/web1": ("dm-4", {"dm/uuid": f"LVM-{'c' * 64}", "slaves/drbd100": ""}),
    "/dev/vdb": ("vdb", {}),
    "/dev/sdd": ("sdd", {"device/wwid": "naa.600a"}),
    "/dev/sdd1": ("sdd1", {"partition": "1"}),
    "/dev/mapper/secret": ("dm-5", {"dm/uuid": "CRYPT-LUKS2-1-secret", "slaves/dm-3": ""}),
    "/dev/nvme1n1": ("nvme1n1", {"wwid": "eui.0025"}),
    "/dev/md0": ("md0", {"md/uuid": "5e1f", "slaves/sdd": ""}),
    "/dev/zvol/tank/web1": ("zd16", {}),
}


@pytest.fixture
def host():
    host = FakeHost()
    host.files[mountinfo.PATH] = MOUNTS.encode()
    host.links.update({"/var/images": "/srv/shared", f"{BLOCK}/sdd1": "../../block/sdd/sdd1"})
    for minor, (path, (name, files)) in enumerate(DEVICES.items()):
        host.devices[path] = (253, minor)
        host.links[f"{BY_NUMBER}/253:{minor}"] = f"../../block/{name}"
        host.files.update({f"{BLOCK}/{name}/{file}": text.encode() for file, text in files.items()})
    return host


def find_places(host, path, more=""):
    kind, attribute = ("block", "dev") if path.startswith("/dev/") else ("file", "file")
    disk = f"<disk type='{kind}'><source {attribute}='{path}'/><target dev='vda'/>{more}</disk>"
    return places.find_places(host, f"<domain><devices>{disk}</devices></domain>")


@pytest.mark.parametrize(
    ("path", "place"),
    [
        ("/var/lib/libvirt/images/web1.img", OWN),
        ("/data/web1.img", OWN),
        ("/var/images/web1.img", SHARED),
        ("/srv/other/web1.img", ""),
        ("/dev/system/web1", OWN),
        ("/dev/vg0/web1", f"the volume group {'b' * 32}"),
        ("/dev/mapper/lun1", "the disk 3600a"),
        ("/dev/drbd100", ""),
        ("/dev/on-drbd/web1", ""),
        ("/dev/vdb", ""),
        ("/dev/sdd", "the disk 3600a"),
        ("/dev/sdd1", "the disk 3600a"),
        ("/dev/mapper/secret", "the disk 3600a"),
        ("/dev/nvme1n1", "the disk 20025"),
        ("/dev/md0", "the disk 5e1f"),
        ("/dev/zvol/tank/web1", OWN),
    ],
)
def test_the_place_of_a_written_disk(host, path, place):
    assert find_places(host, path) == {path: place}
    assert find_places(host, path, "<readonly/>") == {}


def test_containers_can_have_one_local_file_system_but_not_one_root(host):
    host.files.update({places.IN_CONTAINER: b"systemd-nspawn\n", "/data": b""})
    (place,) = find_places(host, "/data/web1.img").values()
    assert not describe_unshared({"n1": place, "n2": place})
    assert find_places(host, "/web1.img") == {"/web1.img": OWN}


@pytest.mark.parametrize(
    ("recorded", "node", "place", "is_other"),
    [
        (OWN, "n1", OWN, False),
        (OWN, "n1", SHARED, False),
        (OWN, "n2", OWN, True),
        (OWN, "n2", SHARED, True),
        (SHARED, "n1", OWN, True),
        (SHARED, "n2", "", False),
        ("the volume group a", "n2", "the volume group a", False),
        ("the volume group a", "n2", "the volume group b", True),
    ],
)
def test_which_places_have_the_recorded_disk(recorded, node, place, is_other):
    record = DiskRecord(nodes=("n1",), places={"/disk": recorded})
    assert find_other_disks(record, node, {"/disk": place, "/new": OWN}) == ("/disk",) * is_other


@pytest.mark.parametrize(("stateless", "left"), [("yes", ["/data.img"]), ("false", ["/etc/web1.qcow2", "/data.img"])])
def test_an_image_that_each_start_makes_anew_ties_its_guest_to_no_node(stateless, left):
    params = {"config": "/etc/web1.xml", "backingfile": "/srv/base.qcow2", "stateless": stateless}
    pairs = "".join(f"<nvpair name='{name}' value='{value}'/>" for name, value in params.items())
    guest = f"<primitive id='web1' provider='kvmha'><instance_attributes>{pairs}</instance_attributes></primitive>"
    mounts = cluster_mounts.read(
        ElementTree.fromstring(f"<configuration><resources>{guest}</resources></configuration>")
    )
    assert list(mounts.leave_out("web1", {"/etc/web1.qcow2": OWN, "/data.img": OWN})) == left


def test_a_guest_whose_volume_was_copied_in_its_migration_is_recorded_on_the_target(host, mocker):
    """Or the target would refuse its next start, and the source would start the old copy."""
    path = "/dev/vg0/web1"
    disk = f"<disk type='block'><source dev='{path}'/><target dev='vda'/></disk>"
    xml = f"<domain><name>web1</name><devices>{disk}</devices></domain>"
    host.files["/etc/web1.xml"] = xml.encode()
    host.commands["cibadmin", "--query", "--scope", "configuration"] = "<configuration/>"
    before = DiskRecord(nodes=("n1",), places={path: "the volume group a"})
    mocker.patch.object(disk_record.crm_attribute, "read_property", return_value=blocks.PLACES.render(before))
    write = mocker.patch.object(disk_record.crm_attribute, "write_property")
    params = {"config": "/etc/web1.xml", "migrate_options": "--copy-storage-all"}
    env = OcfEnv(action="migrate_from", params=params, instance="web1", meta={"on_node_uuid": "2"}, timeout=60.0)
    disk_record.record_arrival(VirtualDomain(env, host), xml)
    assert parse_record(write.call_args.args[3]).places == {path: f"the volume group {'b' * 32}"}
