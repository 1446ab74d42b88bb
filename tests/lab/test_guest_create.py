"""kvmha guest create on a real cluster.

Most guests here need no system, as their first sector is all that they run; one comes from a cloud image.
"""

from __future__ import annotations

import json

import pytest

from tests.lab.cloud_image import ensure_cloud_image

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

pytestmark = pytest.mark.slow
"""Such a guest does not hear its power button, so its removal takes as long as a stop may."""

USER_DATA = "#cloud-config\npassword: secret7\n"


@pytest.fixture
def node(cluster):
    """The node on which guests are made; those that a test leaves are removed."""
    node = cluster.nodes[0]
    if cluster.run(node, "which", "virt-install", "xorriso", ok=None).rc:
        pytest.skip("the lab's image lacks the packages virtinst and xorriso")
    cluster.run(node, "ip", "link", "add", "br9", "type", "bridge", ok=None)
    yield node
    cluster.run(node, "kvmha", "guest", "remove", "new1", timeout=300, ok=None)
    cluster.run(node, "rm", "-rf", "/srv/new")
    cluster.run(node, "ip", "link", "delete", "br9", ok=None)


def write_bytes(cluster, node, path, content):
    """Write a file of a node."""
    code = "import os, sys; os.makedirs(os.path.dirname(sys.argv[1]), exist_ok=True); "
    code += "open(sys.argv[1], 'wb').write(bytes.fromhex(sys.argv[2]))"
    cluster.run(node, "python3", "-c", code, path, content.hex())


def create(cluster, node, *more, ok=(0,)):
    """Make a guest whose disk only this node has."""
    fields = ("memory=64", "vcpu=1", "disk=/srv/new/new1.qcow2", "network=br9", f"nodes={node}")
    return cluster.run(node, "kvmha", "guest", "create", "new1", *fields, *more, timeout=400, ok=ok)


def test_a_seed_is_there_for_the_first_boot_only(cluster, node):
    write_bytes(cluster, node, "/srv/new/image.raw", POWER_OFF_ONCE.ljust(510, b"\0") + b"\x55\xaa")
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    create(cluster, node, "image=/srv/new/image.raw", "size=10M", "user-data=/srv/new/user.yaml")
    assert cluster.guest_nodes()["new1"] == (node,)
    shown = json.loads(cluster.run(node, "kvmha", "guest", "show", "new1", "--json").out)
    assert "cdrom" not in shown["xml"]
    assert "secret7" not in cluster.run(node, "cibadmin", "--query").out
    assert not cluster.run(node, "find", "/run/kvmha/first-boot", "-name", "new1.*", "-not", "-name", "*.lock").out
    # It is the cluster's from here on: after a crash it comes back without the seed.
    cluster.run(node, "virsh", "destroy", "new1")
    cluster.wait("new1 is back", lambda: "running" in cluster.run(node, "virsh", "domstate", "new1", ok=None).out)


def test_an_installer_ends_with_its_first_restart(cluster, node):
    write_bytes(cluster, node, "/srv/new/cd/boot.img", RESTART.ljust(2048, b"\0"))
    cluster.run(
        node, "xorriso", "-as", "mkisofs", "-quiet", "-o", "/srv/new/installer.iso", "-b", "boot.img", "-no-emul-boot",
        "-boot-load-size", "4", "/srv/new/cd",
    )  # fmt: skip
    done = create(cluster, node, "iso=/srv/new/installer.iso", "size=10M")
    assert "new1: first boot; install it now: " in done.out
    assert cluster.guest_nodes()["new1"] == (node,)


def test_a_first_boot_that_is_cut_off_leaves_no_guest(cluster, node):
    write_bytes(cluster, node, "/srv/new/image.raw", b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa")
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    command = (
        "kvmha guest create new1 memory=64 vcpu=1 disk=/srv/new/new1.qcow2 size=10M network=br9 "
        f"nodes={node} image=/srv/new/image.raw user-data=/srv/new/user.yaml & "
        "until virsh -q domstate new1 2> /dev/null | grep -q running; do sleep 0.2; done; kill -9 $!"
    )
    cluster.run(node, "sh", "-c", command, timeout=120)
    cluster.wait("libvirt has no new1", lambda: "new1" not in cluster.run(node, "virsh", "list", "--all").out, limit=30)
    assert "new1" not in cluster.guest_nodes()
    listed = cluster.run(node, "kvmha", "guest", "list")
    assert "new1: never finished its first boot (kvmha guest create new1 --overwrite memory=64 " in listed.err


ADDRESS = "10.77.0.60"

NETWORK_CONFIG = f"""\
version: 2
ethernets:
  lan: {{match: {{name: "en*"}}, addresses: [{ADDRESS}/24]}}
"""

ASK_SSH = f"exec 3<> /dev/tcp/{ADDRESS}/22 && head -c 4 <&3"


def test_cloud_init_ends_the_first_boot_of_a_cloud_image(cluster, node):
    image = ensure_cloud_image(cluster.host)
    cluster.run(node, "mkdir", "-p", "/srv/new")
    cluster.host.run("cp", image, f"/proc/{cluster.lab.leader(node)}/root/srv/new/cloud.raw", timeout=300)
    cluster.lab.write_file(node, "/srv/new/user.yaml", USER_DATA)
    cluster.lab.write_file(node, "/srv/new/net.yaml", NETWORK_CONFIG)
    cluster.run(
        node, "kvmha", "guest", "create", "new1", "memory=512", "vcpu=1", "disk=/srv/new/new1.qcow2", "network=br0",
        f"nodes={node}", "image=/srv/new/cloud.raw", "user-data=/srv/new/user.yaml",
        "network-config=/srv/new/net.yaml", timeout=3600,
    )  # fmt: skip
    assert cluster.guest_nodes()["new1"] == (node,)
    # Its second boot has no seed, and keeps the address of the first.
    cluster.wait("ssh answers", lambda: cluster.run(node, "bash", "-c", ASK_SSH, ok=None).out == "SSH-", limit=900)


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
    cluster.run(node, "kvmha", "guest", "remove", "new1", timeout=300)
    assert "kvmha-firmware-new1" not in cluster.run(node, "cibadmin", "--query").out
