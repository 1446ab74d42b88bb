"""Definitions against each other: every way into the cluster refuses what two guests cannot both have."""

from __future__ import annotations

import pytest

from kvmha.cluster import check
from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state.cluster import gather_definitions
from kvmha.cluster.state.resources import _with_taken_ports
from kvmha.policy.cluster.cluster_snapshot import GUEST, Resource
from kvmha.tools.pacemaker import cib
from tests.unit.features.guests.commands import put, refuses, run, stored


def disk(path, more="", kind="file", below=""):
    source = f"<source {'dev' if kind == 'block' else 'file'}='{path}'>{below}</source>"
    return f"<disk type='{kind}'>{source}<target dev='vdb'/>{more}</disk>"


def part(offset):
    return f"<slices><slice type='storage' offset='{offset}' size='512'/></slices>"


def card(mac):
    return f"<interface type='user'><mac address='{mac}'/></interface>"


ON_TOP = "<backingStore type='file'><format type='raw'/><source file='/srv/a'/></backingStore>"
RBD = "<disk type='network'><source protocol='rbd' name='vms/a'><host name='{}'/></source><target dev='vdb'/></disk>"
VNC = "<graphics type='vnc' port='5901' autoport='no' passwd='example'/>"
USB = """<hostdev type='usb'><source startupPolicy='optional'><vendor id='0x1d6b'/><product id='0x0104'/></source>
</hostdev>"""


def definition(name, devices):
    return f"<domain type='kvm'><name>{name}</name><memory>1024</memory><devices>{devices}</devices></domain>".encode()


@pytest.fixture
def cluster(guest_cluster):
    """A node with files, a link to one, and a disk with a partition."""
    host = guest_cluster
    host.files |= dict.fromkeys(("/srv/a", "/srv//a", "/srv/b", "/srv/link", "/sys/class/block/sdb1/partition"), b"")
    host.devices |= {"/dev/sdb": (8, 16), "/dev/disk/by-id/lun": (8, 16), "/dev/sdb1": (8, 17)}
    host.links |= {
        "/srv/link": "/srv/a", "/sys/dev/block/8:16": "../block/sdb", "/sys/dev/block/8:17": "../block/sdb/sdb1",
        "/sys/class/block/sdb1": "../block/sdb/sdb1",
    }  # fmt: skip
    return host


def add(cluster, name, devices, *more):
    """Put a guest into the CIB that guest add admits."""
    cluster.files[f"/root/{name}.xml"] = definition(name, devices)
    put(cluster, "add", f"/root/{name}.xml", *more)


def refusal(cluster, capsys, name, devices, *more):
    cluster.files[f"/root/{name}.xml"] = definition(name, devices)
    return refuses(cluster, capsys, "add", f"/root/{name}.xml", *more)


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        (disk("/srv/a"), disk("/srv/a"), "two: /srv/a is a disk of one"),
        (disk("/srv/a"), disk("/srv//a"), "two: /srv//a is a disk of one as /srv/a"),
        (disk("/srv/a"), disk("/srv/link"), "two: /srv/link is a disk of one as /srv/a"),
        (disk("/srv/a"), disk("/srv/a", "<shareable/>"), "two: /srv/a is a disk of one"),
        (disk("/dev/sdb", kind="block"), disk("/dev/disk/by-id/lun", kind="block"), "is a disk of one as /dev/sdb"),
        (disk("/dev/sdb1", kind="block"), disk("/dev/sdb", kind="block"), "/dev/sdb1 of one is based on that"),
        (disk("/srv/b", ON_TOP), disk("/srv/a"), "two: writes to /srv/a, and /srv/b of one is based on that"),
        (disk("/srv/a"), disk("/srv/b", ON_TOP), "one: writes to /srv/a, and /srv/b of two is based on that"),
        (disk("/srv/a", below=part(0)), disk("/srv/a", below=part(256)), "two: /srv/a is a disk of one"),
        (RBD.format("mon1"), RBD.format("mon2"), "two: rbd/vms/a is a disk of one"),
        ("", disk("/srv/a") + disk("/srv/link"), "two: has /srv/a twice, once as /srv/link"),
    ],
)
def test_nothing_lets_two_write_to_one_disk(cluster, capsys, first, second, message):
    add(cluster, "one", first)
    assert message in refusal(cluster, capsys, "two", second, "--override")
    add(cluster, "two", "")
    cluster.files["/root/two.xml"] = definition("two", second)
    assert message in refuses(cluster, capsys, "edit", "two", "/root/two.xml", "--override")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (disk("/srv/a", "<shareable/>"), disk("/srv/link", "<shareable/>")),
        (disk("/srv/a", "<readonly/>"), disk("/srv/a", "<readonly/>")),
        (disk("/srv/a"), disk("/srv/a", "<readonly/>")),
        (disk("/srv/b", ON_TOP), disk("/srv/a", "<transient/>")),
        (disk("/srv/a", below=part(0)), disk("/srv/a", below=part(512))),
        (VNC.replace("'no'", "'yes'"), VNC.replace("'no'", "'yes'")),
    ],
)
def test_what_can_be_shared_is(cluster, first, second):
    add(cluster, "one", first)
    add(cluster, "two", second)
    assert stored(cluster).keys() == {"one", "two"}


@pytest.mark.parametrize(
    ("first", "second", "message", "rule"),
    [
        (card("52:54:00:0a:00:01"), card("52:54:0:A:0:1"), "has the MAC address 52:54:00:0a:00:01 of one", "same-mac"),
        (VNC, VNC, "cannot run beside one: both need port 5901", "same-port-or-device"),
        (USB, USB, "cannot run beside one: both need the device 1d6b:0104", "same-port-or-device"),
    ],
)
def test_addresses_ports_and_devices_need_override_and_are_a_finding(cluster, capsys, first, second, message, rule):
    add(cluster, "one", first)
    assert f"two: {message}" in refusal(cluster, capsys, "two", second)
    add(cluster, "two", second, "--override")
    assert rule in [finding.code for finding in check.check(gather(cluster)).errors]
    # What is there already does not stand in the way of other changes.
    assert run(cluster, "set", "two", "priority=5", "--dry-run") == 0


def gather(cluster):
    text = cib.format_tree(cluster.root)
    return facts_from_files(cib=text, nodes=gather_definitions(cluster, text))


@pytest.mark.parametrize(("first", "second"), [((), ("never_with=one",)), (("nodes=n1",), ("nodes=n2",))])
def test_guests_that_never_meet_may_have_one_port_until_they_may_meet(cluster, first, second):
    add(cluster, "one", VNC, *first)
    add(cluster, "two", VNC, *second)
    assert run(cluster, "set", "two", "never_with=", "nodes=") == 2


def test_a_guest_that_came_by_pcs_counts_too(cluster, capsys):
    cluster.files["/etc/db1.xml"] = definition("db1", disk("/srv/a"))
    assert "two: /srv/link is a disk of db1" in refusal(cluster, capsys, "two", disk("/srv/link"))


def test_no_start_is_promised_where_another_guest_has_the_port(cluster):
    add(cluster, "one", VNC)
    add(cluster, "two", VNC, "--override")
    guests = [Resource(name=name, kind=GUEST, agent="", nodes=(node,)) for name, node in (("one", "n1"), ("two", "n2"))]
    assert [guest.missing for guest in _with_taken_ports(gather(cluster), guests)] == [
        {"n2": ("port 5901 (two has it)",)}, {"n1": ("port 5901 (one has it)",)},
    ]  # fmt: skip


def image(image_format):
    return disk("/srv/b", f"<driver type='{image_format}'/>")


def qcow2(*, data_file=b"", backing=b""):
    extensions = b"\xe2\x79\x2a\xca\0\0\0\5qcow2\0\0\0" * bool(backing)
    extensions += b"DATA" + len(data_file).to_bytes(4, "big") + data_file if data_file else b""
    place = (512 * bool(backing)).to_bytes(8, "big") + len(backing).to_bytes(4, "big")
    return ((b"QFI\xfb\0\0\0\2" + place).ljust(72, b"\0") + extensions).ljust(512, b"\0") + backing


QED = (b"QED\0".ljust(16, b"\0") + b"\1").ljust(56, b"\0") + b"\x40\0\0\0\1\0\0\0a"
SPARSE = ((b"KDMV".ljust(12, b"\0") + b"\1").ljust(28, b"\0") + b"\1").ljust(512, b"\0") + b'RW 1 SPARSE "a"\n'


@pytest.mark.parametrize(
    ("image_format", "content", "message"),
    [
        ("qcow2", qcow2(data_file=b"/srv/a"), "two: /srv/a is a disk of one"),
        ("qcow2", qcow2(backing=b"below"), "writes to /srv/a, and /srv/b of two is based on that"),
        ("vmdk", b'version=1\nRW 8 FLAT "c" 0\nRW 8 FLAT "link" 0\n', "two: /srv/link is a disk of one as /srv/a"),
        ("vmdk", SPARSE + b'parentFileNameHint="a"\n', "writes to /srv/a, and /srv/b of two is based on that"),
        ("qed", QED, "writes to /srv/a, and /srv/b of two is based on that"),
        ("vmdk", b'RW 8 FLAT "gone" 0\n', "has no file /srv/gone"),
        ("vmdk", SPARSE, ""),
        ("raw", qcow2(data_file=b"/srv/a"), ""),
    ],
    ids=["data file", "data file below", "extent", "parent", "qed", "missing extent", "renamed", "written by a guest"],
)
def test_all_files_that_an_image_names_are_disks_of_its_guest(cluster, capsys, image_format, content, message):
    cluster.files |= {"/srv/b": content, "/srv/c": b"", "/srv/below": qcow2(data_file=b"a")}
    add(cluster, "one", disk("/srv/a"))
    if message:
        assert message in refusal(cluster, capsys, "two", image(image_format))
    else:
        add(cluster, "two", image(image_format))
