"""What a node says that a guest's disk lies on, and which of two such places are one disk."""

from __future__ import annotations

import pytest

from kvmha.policy.disk_places import OWN, SHARED, DiskRecord, describe_unshared, find_other_disks
from kvmha.storage import places
from kvmha.tools.block.block_device import BLOCK, BY_NUMBER
from kvmha.tools.linux import mountinfo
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
}


@pytest.fixture
def host():
    host = FakeHost()
    host.files[mountinfo.PATH] = MOUNTS.encode()
    host.links["/var/images"] = "/srv/shared"
    for minor, (path, (name, files)) in enumerate(DEVICES.items()):
        host.devices[path], host.links[f"{BY_NUMBER}/253:{minor}"] = (253, minor), f"../../block/{name}"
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
