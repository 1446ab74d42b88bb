"""A private Ceph as a pool of the one node, and a guest whose disks are as pools write them."""

from __future__ import annotations

import contextlib
import hashlib
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

from kvmha.actions.pools.folder_storage import FolderStorage
from kvmha.actions.pools.rbd_storage import RbdStorage
from kvmha.cluster.description.fields import Pool
from kvmha.nodes.access import NodeAccess
from kvmha.policy.disks.pools import READY, PoolDisk
from tests import private_libvirt
from tests.backups.guest import MIB
from tests.private_ceph import running_ceph
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import ADDRESS

CEPH = Path("/srv/ceph")


@contextlib.contextmanager
def ceph_of(node):
    """Run Ceph, and give the node what an administrator gives it; the value is the user's key."""
    with running_ceph(CEPH, ADDRESS):
        key = (CEPH / "kvmha.key").read_text().strip()
        node.write("/etc/ceph/ceph.conf", f"[global]\nmon host = {ADDRESS}\n")
        node.write("/etc/ceph/ceph.client.kvmha.keyring", f"[client.kvmha]\nkey = {key}\n", 0o600)
        yield key


def open_storage(node, kind, *, user="kvmha", away=(), report=print):
    nodes = [SimpleNamespace(name=name, is_online=name not in away, kind="member") for name in ("n1", *away)]
    cluster = SimpleNamespace(nodes=nodes)
    if kind == "folder":
        return FolderStorage(Pool(name="nas", folder=str(FOLDER)), cluster, cluster, NodeAccess(node, "n1"), report)
    return RbdStorage(Pool(name="ceph", rbd="vms", user=user), cluster, cluster, NodeAccess(node, "n1"), report)


def plan_disk(storage, name, mib=16, origin=""):
    disk = PoolDisk(
        name=name, id=hashlib.sha256(name.encode()).hexdigest()[:12], pool=storage.pool.name, kind=storage.pool.kind,
        size=mib * MIB, guest="web1", target="vda", origin=origin,
    )  # fmt: skip
    return storage.locate(disk, (), None)


def make_disk(storage, name, mib=16):
    disk = plan_disk(storage, name, mib)
    storage.make(disk, "n1")
    return disk.replace(state=READY)


def read_image(node, image):
    node.sh(f"qemu-img convert -U -f {image.image_format} -O raw '{image.path}' seen.raw")
    return (node.folder / "seen.raw").read_bytes()


def write_image(node, image, byte, mib=0):
    node.sh(f"qemu-io -f {image.image_format} -c 'write -q -P {byte} {mib}M 1M' '{image.path}'")


def start_on(guest, **disks):
    """Define and start web1; each disk is given as its pool and its record."""
    elements = []
    for target, (storage, disk) in disks.items():
        element = storage.make_element(disk)
        ElementTree.SubElement(element, "target", dev=target, bus="virtio")
        elements.append(ElementTree.tostring(element, encoding="unicode"))
    guest.disks = {target: disk.source for target, (_, disk) in disks.items()}
    text = private_libvirt.DOMAIN.format(name="web1", uuid=guest.uuid, disks="".join(elements))
    (guest.folder / "web1.xml").write_text(text)
    guest.sh("virsh -q create --paused web1.xml")
