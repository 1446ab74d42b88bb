"""kvmha guest create on a real cluster.

Most guests here need no system, as their first sector is all that they run; one comes from a cloud image.
"""

from __future__ import annotations

import json

import pytest

from tests import installer_iso
from tests.lab.cloud_image import ensure_cloud_image
from tests.lab.new_guests import FOLDER, QUICK, kill_at_each_step, kvmha, pool, read_disks, run_killed  # noqa: F401
from tests.lab.small_guests import BOOT_SECTOR

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/actions/images/", "kvmha/features/guests/")

POWER_OFF_ONCE = bytes.fromhex(
    "31c0 8ed8 8ec0"  # ds = es = 0
    "803ef07d00 7519"  # where byte 496 of this sector is not 0, go to the end
    "c606f07d01 b80103 bb007c b90100 b600 cd13"  # set it, and write the sector back (int 13h, ah=3)
    "ba0406 b80020 ef"  # power off (ACPI's PM1a_CNT, where SeaBIOS puts it)
    "f4 ebfd"  # stand still
)
"""What cloud-init makes of a first boot: the guest powers itself off, and later boots stay up."""

RESTART = bytes.fromhex("b0fe e664 f4")
"""What an installer ends with: a reset by the keyboard controller."""

USER_DATA = "#cloud-config\npassword: secret7\n"


@pytest.fixture
def node(cluster):
    """The node on which guests are made; those that a test leaves are removed."""
    node = cluster.nodes[0]
    cluster.run(node, "ip", "link", "add", "br9", "type", "bridge", ok=None)
    yield node
    # Such a guest does not hear its power button, so its removal takes as long as a stop may.
    cluster.run(node, "kvmha", "guest", "remove", "new1", "--force", "--confirm", "new1", timeout=300, ok=None)
    cluster.run(node, "rm", "-rf", "/srv/new")
    cluster.run(node, "ip", "link", "delete", "br9", ok=None)


def write_bytes(cluster, node, path, content):
    """Write a file of a node."""
    code = "import os, sys; os.makedirs(os.path.dirname(sys.argv[1]), exist_ok=True); "
    code += "open(sys.argv[1], 'wb').write(bytes.fromhex(sys.argv[2]))"
    cluster.run(node, "python3", "-c", code, path, content.hex())


def create(cluster, node, *more, ok=(0,)):
    """Make a guest whose disk only this node has."""
    fields = ("memory=64", "vcpu=1", "disk=/srv/new/new1.qcow2", "network=br9", f"nodes={node}", "--override")
    return cluster.run(node, "kvmha", "guest", "create", "new1", *fields, *more, timeout=400, ok=ok)


@pytest.mark.slow(rare="a crash after the first boot; the pair of getting started boots with a seed")
def test_a_seed_is_there_for_the_first_boot_only(cluster, node):
    write_bytes(cluster, node, "/srv/new/image.raw", POWER_OFF_ONCE.ljust(510, b"\0") + b"\x55\xaa")
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    create(cluster, node, "image=/srv/new/image.raw", "size=10M", "user-data=/srv/new/user.yaml", QUICK)
    assert cluster.settled()["new1"] == (node,)
    shown = json.loads(cluster.run(node, "kvmha", "guest", "show", "new1", "--json").out)
    assert ("first-boot" in shown["xml"], "cdrom" in shown["xml"]) == (False, True)
    assert "secret7" not in cluster.run(node, "cibadmin", "--query").out
    assert not cluster.run(node, "find", "/run/kvmha/first-boot", "-name", "new1.*", "-not", "-name", "*.lock").out
    # It is the cluster's from here on: after a crash it comes back without the seed.
    cluster.run(node, "virsh", "destroy", "new1")
    cluster.wait("new1 is back", lambda: "running" in cluster.run(node, "virsh", "domstate", "new1", ok=None).out)


def test_a_guest_is_installed_from_an_image(cluster, node):
    other = cluster.nodes[1]
    write_bytes(cluster, node, "/srv/new/cd/boot.img", installer_iso.make_boot_image())
    cluster.run(node, *installer_iso.xorriso_argv("/srv/new/cd", "/srv/new/small.iso"))
    try:
        kvmha(cluster, node, "image", "add", "/srv/new/small.iso")
        (image,) = json.loads(kvmha(cluster, other, "image", "list", "--json").out)["images"]
        assert sorted(image["nodes"]) == sorted(cluster.nodes)
        assert cluster.run(other, "sha256sum", image["path"]).out.startswith(image["sha256"])
        done = create(cluster, node, "iso=small.iso", "size=10M", "os=debian11", QUICK)
        assert "new1: the installation has ended with a restart" in done.out
        assert cluster.settled()["new1"] == (node,)
        assert "small.iso" not in cluster.run(node, "virsh", "domblklist", "new1").out
        kvmha(cluster, other, "image", "remove", "small.iso")
        assert [cluster.run(each, "test", "-e", image["path"], ok=None).rc for each in (node, other)] == [1, 1]
    finally:
        cluster.run(node, "kvmha", "guest", "remove", "new1", "--force", "--confirm", "new1", timeout=300, ok=None)
        cluster.run(node, "kvmha", "image", "remove", "small.iso", ok=None)


@pytest.mark.slow
def test_all_nodes_have_the_firmware_state_of_an_installation_before_the_guest_starts(cluster, node):
    write_bytes(cluster, node, "/srv/new/cd/empty", b"")
    cluster.run(node, "xorriso", "-as", "mkisofs", "-quiet", "-o", "/srv/new/installer.iso", "/srv/new/cd")
    command = (
        f"kvmha guest create new1 memory=128 vcpu=1 disk=/srv/new/new1.qcow2 size=10M network=br9 nodes={node} "
        "iso=/srv/new/installer.iso firmware=uefi tpm=true --stopped --override & "
        "until virsh -q domstate new1 2> /dev/null | grep -q running; do kill -0 $! || exit; sleep 0.2; done; "
        "virsh -q reset new1; wait $!"
    )
    cluster.run(node, "sh", "-c", command, timeout=400)
    record = cluster.run(node, "crm_attribute", "--query", "--quiet", "--name", "kvmha-firmware-new1").out
    assert set(json.loads(record)["copies"]) == set(cluster.nodes)
    assert kvmha(cluster, node, "guest", "start", "new1").rc == 0
    # Its removal would wait for a shutdown.
    kvmha(cluster, node, "guest", "stop", "new1", "--force")


@pytest.mark.slow
def test_a_first_boot_that_is_cut_off_leaves_no_guest(cluster, node):
    write_bytes(cluster, node, "/srv/new/image.raw", b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa")
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    command = (
        "kvmha guest create new1 memory=64 vcpu=1 disk=/srv/new/new1.qcow2 size=10M network=br9 "
        f"nodes={node} image=/srv/new/image.raw user-data=/srv/new/user.yaml --override & "
        "until virsh -q domstate new1 2> /dev/null | grep -q running; do sleep 0.2; done; kill -9 $!"
    )
    cluster.run(node, "sh", "-c", command, timeout=120)
    cluster.wait("libvirt has no new1", lambda: "new1" not in cluster.run(node, "virsh", "list", "--all").out, limit=30)
    assert "new1" not in cluster.settled()
    listed = cluster.run(node, "kvmha", "guest", "list")
    assert "new1: never finished its first boot (kvmha guest create new1 --overwrite memory=64 " in listed.err


ADDRESS = "10.77.0.60"

NETWORK_CONFIG = f"""\
version: 2
ethernets:
  lan: {{match: {{name: "en*"}}, addresses: [{ADDRESS}/24]}}
"""

ASK_SSH = f"exec 3<> /dev/tcp/{ADDRESS}/22 && head -c 4 <&3"


@pytest.mark.slow
def test_cloud_init_ends_the_first_boot_of_a_cloud_image(cluster, node):
    image = ensure_cloud_image(cluster.host)
    cluster.run(node, "mkdir", "-p", "/srv/new")
    cluster.host.run("cp", image, f"/proc/{cluster.lab.leader(node)}/root/srv/new/cloud.raw", timeout=300)
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    cluster.lab.write_file(node, "/srv/new/net.yaml", NETWORK_CONFIG)
    cluster.run(
        node, "kvmha", "guest", "create", "new1", "memory=512", "vcpu=1", "disk=/srv/new/new1.qcow2", "network=br0",
        f"nodes={node}", "image=/srv/new/cloud.raw", "user-data=/srv/new/user.yaml",
        "network-config=/srv/new/net.yaml", "--override", timeout=3600,
    )  # fmt: skip
    assert cluster.settled()["new1"] == (node,)
    # Its second boot has no seed, and keeps the address of the first.
    cluster.wait("ssh answers", lambda: cluster.run(node, "bash", "-c", ASK_SSH, ok=None).out == "SSH-", limit=900)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "loader", "has_tpm"),
    [
        (("firmware=uefi", "secure-boot=false", "tpm=false"), "OVMF_CODE_4M.fd", False),
        (("secure-boot=true", "tpm=true"), "OVMF_CODE_4M.ms.fd", True),
    ],
    ids=["uefi", "secure-boot-and-tpm"],
)
def test_a_guest_gets_the_firmware_that_was_asked_for(cluster, node, fields, loader, has_tpm):
    write_bytes(cluster, node, "/srv/new/image.raw", POWER_OFF_ONCE.ljust(510, b"\0") + b"\x55\xaa")
    create(cluster, node, "image=/srv/new/image.raw", "size=10M", "options.force_stop=true", *fields)
    running = cluster.run(node, "virsh", "dumpxml", "new1").out
    assert (loader in running, "<tpm" in running) == (True, has_tpm)
    assert "discard='unmap'" in running
    cluster.wait("its state is copied", lambda: "kvmha-firmware-new1" in cluster.run(node, "cibadmin", "--query").out)
    cluster.run(node, "kvmha", "guest", "remove", "new1", "--force", "--confirm", "new1", timeout=300)
    assert "kvmha-firmware-new1" not in cluster.run(node, "cibadmin", "--query").out


def in_pool(name, *more):
    return ("guest", "create", name, "memory=128", "MiB", "vcpu=1", "network=br0", QUICK, "--override", *more)


def read_info(cluster, node):
    """Return what libvirt says of new1: its processors, and its memory in MiB."""
    lines = cluster.run(node, "virsh", "dominfo", "new1").out.splitlines()
    info = {name: value.split()[0] for name, _, value in (line.partition(":") for line in lines) if value.strip()}
    return int(info["CPU(s)"]), int(info["Max memory"]) // 1024


def test_a_guest_is_made_in_a_pool_and_grows_while_it_runs(cluster, pool):  # noqa: F811
    (pool / "image.raw").write_bytes(BOOT_SECTOR)
    command = in_pool("new1", "disk=2T", f"image={FOLDER}/image.raw", "prefers=n2")
    assert "would be made: disk vda, 2.0 TiB in nas" in kvmha(cluster, "n1", *command, "--dry-run").out
    assert not read_disks(cluster)
    assert kvmha(cluster, "n1", *command).out.endswith("new1: running on n2\n")
    (disk,) = read_disks(cluster)
    (file,) = pool.glob("new1*")
    assert (disk.state, disk.work, disk.size) == ("ready", "", 2 << 40)
    assert file.stat().st_blocks * 512 < 4 << 20
    assert "qemu" not in cluster.run("n2", "ss", "--listening", "--tcp", "--processes").out
    assert cluster.run("n2", "kvmha", "guest", "console", "new1", "--stdio").out.startswith("RFB 003")

    grown = kvmha(cluster, "n1", "guest", "set", "new1", "memory=256M", "vcpu=3").out
    assert "256 MiB takes effect at once" in grown
    assert "next start" not in grown
    assert read_info(cluster, "n2") == (3, 256)
    shown = json.loads(kvmha(cluster, "n1", "guest", "list", "--json").out)["guests"][0]
    assert (shown["memory_mib"], shown["vcpus"], shown["waiting"]) == (256, 3, [])
    for name, value in (("hv_memory", "256"), ("cpu", "3")):
        argv = ("crm_resource", "--resource", "new1", "--utilization", "--get-parameter", name)
        assert cluster.run("n1", *argv).out.strip() == value


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["gluster"], indirect=True)
def test_a_grown_guest_migrates_and_starts_again_with_its_size(cluster, pool):  # noqa: F811
    (pool / "image.raw").write_bytes(BOOT_SECTOR)
    kvmha(cluster, "n1", *in_pool("new1", "disk=1G", f"image={FOLDER}/image.raw", "prefers=n1"))
    assert cluster.run("n1", "virsh", "dumpxml", "new1").out.count("'pcie-root-port'") >= 14
    for size in ("256", "512"):
        kvmha(cluster, "n2", "guest", "set", "new1", f"memory={size}", "vcpu=2")
    assert "new1: unchanged" in kvmha(cluster, "n1", "guest", "take", "new1").out
    kvmha(cluster, "n1", "migrate", "new1", "n2")
    assert read_info(cluster, "n2") == (2, 512)
    assert cluster.run("n2", "virsh", "dumpxml", "new1").out.count("<memory model='dimm'") == 2

    later = kvmha(cluster, "n1", "guest", "set", "new1", "memory=1536", "vcpu=20").out
    assert "1536 MiB cannot take effect at once: it was started with a maximum of 1024 MiB" in later
    assert "vcpu 20 from its next start on, now 2" in later
    assert "256 MiB from its next start on, now 512" in kvmha(cluster, "n1", "guest", "set", "new1", "memory=256").out
    assert read_info(cluster, "n2") == (2, 512)
    kvmha(cluster, "n1", "guest", "set", "new1", "vcpu=3")
    cluster.run("n2", "virsh", "destroy", "new1")
    node = cluster.wait("new1 is back", lambda: [
        node for node in cluster.nodes if "running" in cluster.run(node, "virsh", "domstate", "new1", ok=None).out
    ])[0]  # fmt: skip
    assert read_info(cluster, node) == (3, 256)


@pytest.mark.slow
def test_a_killed_command_continues_on_another_node_with_another_image(cluster, pool):  # noqa: F811
    image = pool / "image.raw"
    command = in_pool("new1", "disk=16M", f"image={FOLDER}/image.raw", "--stopped")
    image.write_bytes(BOOT_SECTOR.ljust(4 << 20, b"x"))
    for _ in kill_at_each_step(cluster, command):
        (disk,) = read_disks(cluster)
        is_added = disk.state == "ready"
        if not is_added:
            image.write_bytes(BOOT_SECTOR.ljust(4 << 20, b"\0"))
        kvmha(cluster, "n2", *command)
        (disk,) = read_disks(cluster)
        assert (disk.name, disk.state, disk.work, len(list(pool.glob("new1*")))) == ("new1-vda", "ready", "", 1)
        cluster.run("n1", "qemu-img", "compare", f"{FOLDER}/image.raw", disk.source)
        image.write_bytes(BOOT_SECTOR.ljust(4 << 20, b"x"))


@pytest.mark.slow
def test_an_installation_is_not_made_twice(cluster, pool):  # noqa: F811
    (pool / "cd").mkdir()
    (pool / "cd/boot.img").write_bytes(RESTART.ljust(2048, b"\0"))
    cluster.run(
        "n1", "xorriso", "-as", "mkisofs", "-quiet", "-o", f"{FOLDER}/installer.iso", "-b", "boot.img", "-no-emul-boot",
        "-boot-load-size", "4", f"{FOLDER}/cd",
    )  # fmt: skip
    command = in_pool("new1", "disk=1G", f"iso={FOLDER}/installer.iso")
    assert "eject the installer" in kvmha(cluster, "n1", *command, "--no-wait").out
    # This installer writes nothing, so it restarts again and again.
    done = kvmha(cluster, "n2", *command).out
    assert ("made by the same command" in done, "has ended with a restart" in done, "running on" in done) == (True,) * 3
    assert json.loads(kvmha(cluster, "n2", "image", "list", "--json").out)["images"] == []
