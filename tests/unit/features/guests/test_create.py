"""kvmha guest create: every reason not to touch anything. tests/sim/test_guest_create.py makes guests."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.command_frame import unfinished
from tests.unit.features.guests.commands import files_of, kept_domain, put, refuses, run, take_images_as_whole

MACHINE = """\
<domain type="kvm">
  <name>web4</name>
  <uuid>3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a04</uuid>
  <memory>1048576</memory>
  <vcpu>2</vcpu>
  <os><type arch="x86_64" machine="pc-q35-7.2">hvm</type><boot dev="hd"/></os>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu"/><source file="/dev/null"/><target dev="vda" bus="virtio"/>
    </disk>
    <disk type="file" device="cdrom"><target dev="sda" bus="sata"/><readonly/></disk>
    <interface type="bridge"><mac address="52:54:00:73:f7:59"/><source bridge="br0"/></interface>
  </devices>
</domain>
"""

GIB = 1 << 30

IMAGE = "/img/debian.qcow2"
DISK = "/srv/web4.qcow2"

FROM_IMAGE = ("create", "web4", "memory=1024", "vcpu=2", f"disk={DISK}", "network=br0", f"image={IMAGE}")


@pytest.fixture
def cluster(guest_cluster, mocker):
    """A node that can describe a machine and a whole image, and neither write a disk nor start a guest."""
    take_images_as_whole(mocker)
    host = guest_cluster
    host.files |= {
        IMAGE: b"QFI\xfb", "/sys/class/net/br0/bridge/stp_state": b"0", "/srv/other": b"",
        "/root/web4.yaml": b"#cloud-config\npassword: secret7\n",
        "/proc/meminfo": b"MemAvailable: 8388608 kB\n",
    }  # fmt: skip
    host.answers["virt-install"] = lambda _argv: MACHINE
    host.answers["qemu-img"] = lambda argv: json.dumps({"format": "qcow2", "virtual-size": GIB << (argv[-1] == IMAGE)})
    return host


def test_what_a_dead_node_left_is_named_until_it_is_removed(cluster, capsys):
    unfinished.write_note(cluster, "web4", ["memory=1024"])
    assert run(cluster, "list") == 0
    message = "web4: never finished its first boot (kvmha guest create web4 --overwrite memory=1024)\n"
    assert capsys.readouterr().err == message
    assert run(cluster, "remove", "web4") == 0
    assert not list(unfinished.read_notes(cluster))


@pytest.mark.parametrize(
    ("more", "message"),
    [
        (["colour=red"], "web4: no such field: colour (fields: memory, vcpu, "),
        (["memory=2048"], "web4: memory: given twice, 1024 and 2048"),
        (["iso=/img/installer.iso"], "web4: image and iso: both given"),
        (["size=80"], 'web4: size: not valid: "80" (expected the size of a new file, such as 80G)'),
        (["pool=fast"], f"web4: pool: cannot be used with disk={DISK} (expected a size there, such as disk=40G)"),
        (["size=1G"], "web4: image: /img/debian.qcow2 has 2.0 GiB, and the disk 1.0"),
        (["user-data=/srv/other"], "/srv/other:1: cloud-init ignores a file that begins with "),
        (["prefers=n7"], "web4: prefers: "),
    ],
)
def test_bad_fields_touch_nothing(cluster, capsys, more, message):
    refused(cluster, capsys, (*FROM_IMAGE, *more), message)


@pytest.mark.parametrize("memory", ["1024", "1G", "1g", "1024M", "1 GiB", "1GiB"])
def test_memory_is_taken_as_people_write_it(cluster, memory):
    assert run(cluster, *FROM_IMAGE[:2], *f"memory={memory}".split(), *FROM_IMAGE[3:], "--dry-run") == 0
    (argv,) = (argv for argv in cluster.ran if argv[0] == "virt-install")
    assert argv[argv.index("--memory") + 1] == "1024"


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("memory=4 GB disk=40G", 'web4: memory: not valid: "4 GB" (expected a size such as 4G, or MiB)'),
        ("memory=100000K disk=40G", 'web4: memory: not valid: "100000K"'),
        ("memory=4G disk=40", 'web4: disk: not valid: "40" (expected the size of a new disk in a pool, such as 40G'),
        ("memory=4G disk=40G size=50G", "web4: size: cannot be used with disk=40G"),
        ("memory=4G disk=40 GiB", "the cluster has no pool (add pools to cluster.yaml"),
    ],
)
def test_bad_sizes_touch_nothing(cluster, capsys, fields, message):
    refused(cluster, capsys, ("create", "web4", *fields.split(), "vcpu=1", "network=br0", f"image={IMAGE}"), message)


def refused(cluster, capsys, argv, message):
    assert message in refuses(cluster, capsys, *argv)


def test_a_known_name_is_refused(cluster, capsys):
    argv = ("create", "db1", *FROM_IMAGE[2:])
    refused(cluster, capsys, argv, "db1: the cluster has it already (choose a new name; to replace it and lose ")


def test_a_disk_with_something_on_it_is_refused(cluster, capsys):
    cluster.files[DISK] = b"old"
    refused(cluster, capsys, FROM_IMAGE, f"web4: disk: {DISK} is not empty (--overwrite deletes what is on it)")


def test_the_disk_of_another_guest_is_refused_in_any_case(cluster, capsys):
    put(cluster, "add", "/root/web1.xml")
    argv = (*FROM_IMAGE[:4], "disk=/srv/web1.qcow2", *FROM_IMAGE[5:], "--overwrite")
    refused(cluster, capsys, argv, "web4: disk: /srv/web1.qcow2 is a disk of web1")


def test_a_missing_program_is_named_with_its_package(cluster, capsys, monkeypatch):
    monkeypatch.setattr(cluster, "which", lambda program: None if program == "virt-install" else program)
    refused(cluster, capsys, FROM_IMAGE, "not installed: virt-install (apt install virtinst)")


@pytest.mark.parametrize("is_there", [False, True])
def test_a_dry_run_makes_no_disk_and_boots_nothing(cluster, capsys, is_there):
    cluster.files |= {DISK: b"old"} if is_there else {}
    before = files_of(cluster)
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml", "--overwrite", "--dry-run", "--json") == 0
    output = capsys.readouterr()
    assert json.loads(output.out).items() >= {"guest": "web4", "result": "added", "dry_run": True}.items()
    assert f"web4: {DISK} would be {'overwritten' if is_there else 'made'}" in output.err
    assert files_of(cluster) == before


def test_a_dry_run_refuses_what_the_real_run_refuses(cluster, capsys, libvirts):
    libvirts["n2"].keep(kept_domain(name="web4", live_xml=""))
    refused(cluster, capsys, (*FROM_IMAGE, "--dry-run"), "virsh undefine web4")
