"""kvmha guest clone on a real Ceph: a template's disk is shared, and its Linux gets an identity of its own."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster.description import stored_description
from kvmha.host import Host
from tests import private_libvirt
from tests.backups import ceph_pool
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION, Pacemaker

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/guests/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]

OLD_ID = "0123456789abcdef0123456789abcdef"

MAKE_LINUX = f"""\
mkdir -p root/bin root/etc/ssh root/var/lib/dhcp
(cd root/etc; echo 12.0 > debian_version; echo '/dev/sda / ext4 defaults 0 1' > fstab; echo {OLD_ID} > machine-id
 echo web1.example > hostname; printf '127.0.1.1 web1.example web1\\n192.0.2.1 web1\\n' > hosts
 ssh-keygen -q -t ed25519 -N '' -f ssh/ssh_host_ed25519_key; touch ../var/lib/dhcp/dhclient.leases)
mkfs.ext4 -q -d root linux.img 16M
"""


@pytest.fixture(scope="module")
def template(node):
    """web2, a stopped guest in the pool ceph, as a copy of one whose disk is a file."""
    if Host().which("ceph-osd") is None:
        pytest.skip("ceph-osd is not installed")
    node.pacemaker = Pacemaker()

    stored_description.write(node.pacemaker.root, f"{DESCRIPTION}pools: [{{name: ceph, rbd: vms, user: kvmha}}]\n")
    node.sh(MAKE_LINUX)
    disk = private_libvirt.DISK.format(format="raw", path=f"{FOLDER}/linux.img", target="vda")
    node.write(f"{FOLDER}/web1.xml", private_libvirt.DOMAIN.format(name="web1", uuid="", disks=disk))
    with ceph_pool.ceph_of(node), pytest.MonkeyPatch.context() as patch:
        # The first disk of Ceph is refused while a node is away, as n2 always is.
        patch.setattr("kvmha.actions.pools.storage.PoolStorage.nodes", ("n1",))
        # This Ceph has no manager, which would tell that.
        patch.setattr("kvmha.actions.pools.rbd_storage.RbdStorage.query_use", lambda _self: ())
        kvmha(node, f"add {FOLDER}/web1.xml")
        kvmha(node, "clone web1 web2 --keep-identity")
        yield "web2"


def kvmha(node, line):
    done = node.kvmha(("guest", *line.split(), "--stopped", "--json"))
    assert done.rc == 0, done.out + done.err
    return json.loads(done.out)


def export(node, name):
    node.sh(f"rm -f seen.img; rbd --id kvmha export --no-progress vms/{name}-vda seen.img")
    return (node.folder / "seen.img").read_bytes()


def test_a_clone_in_the_same_pool_copies_nothing(node, template):
    assert kvmha(node, f"clone {template} web3 --keep-identity")["result"] == "added"
    assert "parent: vms/web2-vda" in node.sh("rbd --id kvmha info vms/web3-vda")
    assert export(node, "web3") == (node.folder / "linux.img").read_bytes()
    assert kvmha(node, f"clone {template} web3 --keep-identity")["result"] == "unchanged"


def test_the_linux_of_a_clone_has_its_own_identity(node, template, monkeypatch):
    pytest.importorskip("guestfs", reason="python3-guestfs is not installed")
    # /dev/kvm may be there, and not run a kernel.
    monkeypatch.setenv("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")
    assert kvmha(node, f"clone {template} web4")["not_renewed"] == ["fixed addresses"]
    export(node, "web4")
    node.sh("e2fsck -fn seen.img; mkdir seen; debugfs -R 'rdump /etc /var seen' seen.img")
    etc = node.folder / "seen/etc"
    machine_id = (etc / "machine-id").read_text().strip()
    assert (len(machine_id), machine_id == OLD_ID) == (32, False)
    assert (etc / "hostname").read_text() == "web4.example\n"
    assert (etc / "hosts").read_text() == "127.0.1.1 web4.example web4\n192.0.2.1 web1\n"
    public = node.sh("ssh-keygen -y -f seen/etc/ssh/ssh_host_ed25519_key")
    assert public == (etc / "ssh/ssh_host_ed25519_key.pub").read_text()
    assert public.split()[1] not in (node.folder / "root/etc/ssh/ssh_host_ed25519_key.pub").read_text()
    assert not list((node.folder / "seen/var/lib/dhcp").iterdir())
    assert export(node, template) == (node.folder / "linux.img").read_bytes()
