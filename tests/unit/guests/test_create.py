"""kvmha guest create: a new guest from a disk image or an installer, and every reason not to touch anything."""

from __future__ import annotations

import json

import pytest

from kvmha.guests import first_boot
from kvmha.operations import unfinished
from kvmha.tools.libvirt import domain_log
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeLibvirt
from tests.unit.guests.cluster_in_memory import files_of, run, state_of, stored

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

IMAGE, DISK, ISO = "/img/debian.qcow2", "/srv/web4.qcow2", "/img/installer.iso"

LOG = (
    "2026-12-21 11:00:00.0+0000: starting up libvirt version: 9.0.0\n2026-12-21 11:01:00.0+0000: shutting down, reason="
)

BASIC = ("create", "web4", "memory=1024", "vcpu=2", f"disk={DISK}", "network=br0")
FROM_IMAGE = (*BASIC, f"image={IMAGE}")


@pytest.fixture
def cluster(guest_cluster, monkeypatch):
    """A node with the programs of virt-manager and QEMU, and a libvirt in which guests power themselves off."""
    host = guest_cluster
    host.files |= {
        IMAGE: b"QFI\xfb", ISO: bytes(32769) + b"CD001", "/sys/class/net/br0/mtu": b"1500", "/srv/other": b"",
        "/root/web4.yaml": b"#cloud-config\npassword: secret7\n",
        "/proc/meminfo": b"MemAvailable: 8388608 kB\n",
    }  # fmt: skip
    host.sizes = {IMAGE: 2 * GIB}
    host.machines = []
    answer, libvirt = host._answer, FakeLibvirt(host)

    def answer_programs(argv):
        if argv[0] == "virt-install":
            return 0, MACHINE
        if argv[:2] == ("qemu-img", "info"):
            image_format = "qcow2" if argv[-1].endswith(".qcow2") else "raw"
            return 0, json.dumps({"format": image_format, "virtual-size": host.sizes.get(argv[-1], GIB)})
        if argv[4:6] == ("qemu-img", "create"):
            host.files[argv[-2]] = b"new"
        elif "convert" in argv:
            host.files[argv[-1]] = host.files[argv[-2]]
        elif argv[0] == "xorriso":
            names = dict(word.split("=") for word in argv[argv.index("-graft-points") + 1 :])
            host.files[argv[argv.index("-o") + 1]] = b"".join(host.files[path] for path in names.values())
        else:
            return answer(argv)
        return 0, ""

    def create(xml, *, ends_with_connection):
        assert ends_with_connection
        host.machines.append(xml)
        domain = FakeLibvirt.create(libvirt, xml)
        host.after(90, lambda: libvirt.end(libvirt.guests[-1]))
        return domain

    libvirt.create = create
    monkeypatch.setattr(host, "_answer", answer_programs)
    monkeypatch.setattr(first_boot, "Libvirt", lambda *_args: libvirt)
    host.files[domain_log.log_path("web4")] = f"{LOG}shutdown\n".encode()
    return host


def test_the_definition_of_a_removed_guest_of_that_name_is_kept(cluster):
    cluster.files["/var/lib/kvmha/guests/web4.xml"] = b"of before"
    assert run(cluster, *FROM_IMAGE, "size=10G") == 0
    assert cluster.files["/var/lib/kvmha/guests/web4.xml"] == b"of before"


def test_an_image_that_needs_no_seed_is_started_by_the_cluster(cluster, capsys):
    assert run(cluster, *FROM_IMAGE, "size=10G", "priority=20") == 0
    assert capsys.readouterr().out.splitlines()[-1] == "web4: running on n1"
    assert (cluster.files[DISK], cluster.machines) == (b"QFI\xfb", [])
    resource = cluster.configuration.resource("web4")
    assert (resource.params["definition"], resource.meta["priority"]) == ("cluster", "20")
    xml = stored(cluster)["web4"].xml
    assert f'<source file="{DISK}" />' in xml
    assert "cdrom" not in xml
    assert ("qemu-img", "create", "-q", "-f", "qcow2", DISK, str(10 * GIB)) in [argv[4:] for argv in cluster.ran]


def test_the_seed_is_there_for_the_first_boot_only(cluster, capsys):
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml") == 0
    (machine,) = cluster.machines
    assert '<source file="/run/kvmha/first-boot/web4.iso" />' in machine
    # Debian's genericcloud images do not see a SATA CD drive.
    assert '<target dev="vdb" bus="virtio" />' in machine
    assert "sata" not in machine
    assert stored(cluster)["web4"].xml.count("<disk") == 1
    assert not [path for path in cluster.files if path.startswith("/run/kvmha/first-boot")]
    assert cluster.permissions["/run/kvmha/first-boot/web4.iso"] == 0o600
    assert "secret7" not in cib.format_tree(cluster.root)
    assert not list(unfinished.read_notes(cluster))


def test_addresses_alone_need_a_first_boot_too(cluster):
    cluster.files["/root/net.yaml"] = b"version: 2\nethernets: {eth0: {addresses: [192.0.2.4/24]}}\n"
    assert run(cluster, *FROM_IMAGE, "network-config=/root/net.yaml") == 0
    assert len(cluster.machines) == 1
    (seed,) = (argv for argv in cluster.ran if argv[0] == "xorriso")
    assert {word.partition("=")[0] for word in seed[-3:]} == {"user-data", "network-config", "meta-data"}


def test_an_installer_boots_from_its_iso_until_it_restarts(cluster, capsys):
    assert run(cluster, *BASIC, f"iso={ISO}", "size=80G") == 0
    (machine,) = cluster.machines
    assert f'<source file="{ISO}" />' in machine
    assert '<boot dev="cdrom" />' in machine
    assert "<on_reboot>destroy</on_reboot>" in machine
    kept = stored(cluster)["web4"].xml
    assert '<boot dev="hd" />' in kept
    assert "on_reboot" not in kept
    assert ISO in cluster.files


@pytest.mark.parametrize("reason", ["destroyed", "crashed"])
def test_a_first_boot_that_did_not_end_by_itself_makes_no_guest(cluster, capsys, reason):
    cluster.files[domain_log.log_path("web4")] = f"{LOG}{reason}\n".encode()
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml") == 1
    error = capsys.readouterr().err
    assert f"the guest did not power itself off: {reason}" in error
    assert "(kvmha guest create web4 --overwrite memory=1024 " in error
    assert cluster.configuration.resource("web4") is None
    assert stored(cluster) == {}


def test_a_first_boot_that_takes_too_long_is_ended(cluster, capsys):
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml", "--timeout", "1") == 1
    assert "did not power itself off within 1 minutes" in capsys.readouterr().err
    assert cluster.configuration.resource("web4") is None


def test_what_a_dead_node_left_is_named_until_it_is_removed(cluster, capsys):
    unfinished.write_note(cluster, "web4", ["memory=1024"])
    assert run(cluster, "list") == 0
    message = "web4: never finished its first boot (kvmha guest create web4 --overwrite memory=1024)\n"
    assert capsys.readouterr().err == message
    assert run(cluster, "remove", "web4") == 0
    assert not list(unfinished.read_notes(cluster))


def test_a_guest_that_cannot_be_added_at_the_end_is_not_lost(cluster, capsys):
    def lose_quorum():
        cluster.is_quorate = False

    cluster.after(60, lose_quorum)
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml") == 1
    error = capsys.readouterr().err
    assert "no quorum\nweb4: guest create is unfinished (it is made, and kvmha guest add " in error
    assert "kvmha guest add /var/lib/kvmha/guests/web4.new.xml adds it)" in error
    cluster.is_quorate = True
    assert run(cluster, "add", "/var/lib/kvmha/guests/web4.new.xml") == 0


@pytest.mark.parametrize(
    ("more", "message"),
    [
        (["colour=red"], "web4: no such field: colour (fields: memory, vcpu, "),
        (["memory=2048"], "web4: memory: given twice, 1024 and 2048"),
        (["iso=/img/installer.iso"], "web4: image and iso: both given"),
        (["size=80"], 'web4: size: not valid: "80" (expected the size of a new file, such as 80G)'),
        (["pool=fast"], f"web4: pool: not with disk={DISK} (expected a size there, such as disk=40G)"),
        (["size=1G"], "web4: image: /img/debian.qcow2 has 2.0 GiB, and the disk 1.0"),
        (["user-data=/srv/other"], "/srv/other:1: cloud-init ignores a file that begins with "),
        (["prefers=n7"], "web4: prefers: "),
    ],
)
def test_bad_fields_touch_nothing(cluster, capsys, more, message):
    refused(cluster, capsys, (*FROM_IMAGE, *more), message)


@pytest.mark.parametrize("memory", ["1024", "1G", "1g", "1024M", "1 GiB", "1GiB"])
def test_memory_is_taken_as_people_write_it(cluster, memory):
    assert run(cluster, *FROM_IMAGE[:2], *f"memory={memory}".split(), *FROM_IMAGE[3:]) == 0
    (argv,) = (argv for argv in cluster.ran if argv[0] == "virt-install")
    assert argv[argv.index("--memory") + 1] == "1024"


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("memory=4 GB disk=40G", 'web4: memory: not valid: "4 GB" (expected a size such as 4G, or MiB)'),
        ("memory=100000K disk=40G", 'web4: memory: not valid: "100000K"'),
        ("memory=4G disk=40", 'web4: disk: not valid: "40" (expected the size of a new disk in a pool, such as 40G'),
        ("memory=4G disk=40G size=50G", "web4: size: not with disk=40G"),
        ("memory=4G disk=40 GiB", "the cluster has no pool (add pools to cluster.yaml"),
    ],
)
def test_bad_sizes_touch_nothing(cluster, capsys, fields, message):
    refused(cluster, capsys, ("create", "web4", *fields.split(), "vcpu=1", "network=br0", f"image={IMAGE}"), message)


def refused(cluster, capsys, argv, message):
    """Assert that a command is refused with this message, and nothing is changed or written."""
    before, files = cib.format_tree(cluster.root), files_of(cluster)
    assert run(cluster, *argv) == 2
    assert message in capsys.readouterr().err
    assert cib.format_tree(cluster.root) == before
    assert files_of(cluster) == files


def test_a_known_name_is_refused(cluster, capsys):
    argv = ("create", "db1", *FROM_IMAGE[2:])
    refused(cluster, capsys, argv, "db1: the cluster has it already (expected a new name; ")


def test_a_disk_with_something_on_it_is_overwritten_only_if_told(cluster, capsys):
    cluster.files[DISK] = b"old"
    refused(cluster, capsys, FROM_IMAGE, f"web4: disk: {DISK} is not empty (--overwrite deletes what is on it)")
    assert run(cluster, *FROM_IMAGE, "--overwrite") == 0
    assert cluster.files[DISK] == b"QFI\xfb"


def test_the_disk_of_another_guest_is_refused_in_any_case(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml") == 0
    argv = (*FROM_IMAGE[:4], "disk=/srv/web1.qcow2", *FROM_IMAGE[5:], "--overwrite")
    refused(cluster, capsys, argv, "web4: disk: /srv/web1.qcow2 is a disk of web1")


def test_a_missing_program_is_named_with_its_package(cluster, capsys, monkeypatch):
    monkeypatch.setattr(cluster, "which", lambda program: None if program == "virt-install" else program)
    refused(cluster, capsys, FROM_IMAGE, "not installed: virt-install (apt install virtinst)")


def test_a_new_file_that_other_nodes_do_not_see_is_removed_again(cluster, capsys, libvirts):
    libvirts["n2"].lacked_files.add(DISK)
    refused(cluster, capsys, FROM_IMAGE, f"web4: n2 has no file {DISK}")


@pytest.mark.parametrize("is_there", [False, True])
def test_a_dry_run_makes_no_disk_and_boots_nothing(cluster, capsys, is_there):
    cluster.files |= {DISK: b"old"} if is_there else {}
    before = state_of(cluster)
    assert run(cluster, *FROM_IMAGE, "user-data=/root/web4.yaml", "--overwrite", "--dry-run", "--json") == 0
    output = capsys.readouterr()
    assert json.loads(output.out).items() >= {"guest": "web4", "result": "added", "dry_run": True}.items()
    assert f"web4: {DISK} would be {'overwritten' if is_there else 'made'}" in output.err
    assert (state_of(cluster), cluster.machines) == (before, [])


def test_a_dry_run_refuses_what_the_real_run_refuses(cluster, capsys, libvirts):
    libvirts["n2"].is_outdated = True
    refused(cluster, capsys, (*FROM_IMAGE, "--dry-run"), "upgrade kvmha on every node first")
