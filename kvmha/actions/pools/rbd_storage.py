"""A pool of a Ceph cluster that is there already: each disk is an RBD image, which QEMU opens itself.

Invariant: an image has a disk's name only while its metadata have the disk's id. While it is made and while it is
deleted, the id is in its name instead. No other image is changed.
"""

from __future__ import annotations

import functools
from collections.abc import Collection
from xml.etree import ElementTree

from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.actions.pools.storage import PoolStorage
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy.disks.pools import MAKING, READY, PoolDisk, PoolUse
from kvmha.remedy import with_remedy
from kvmha.storage.copier import DiskImage
from kvmha.tools.ceph import cluster, rbd
from kvmha.tools.libvirt import ceph_secret
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.packages.package_names import advise_install

ID_KEY = "kvmha-disk"

NODE_TIMEOUT_S = 60.0

# Ceph takes an image for open until 30 s after its client has died.
CLOSE_LIMIT_S = 40.0
POLL_S = 2.0


class RbdStorage(PoolStorage):
    """The images of one pool of Ceph."""

    can_capture = True

    @property
    def _user(self) -> str:
        return self.pool.user or "admin"

    @property
    def _rbd(self) -> rbd.Rbd:
        return rbd.Rbd(self.host, self._user)

    @functools.cached_property
    def _monitors(self) -> tuple[dict[str, str], ...]:
        return cluster.query_monitors(self.host, self._user)

    def refuse_unready(self) -> None:
        """Raise UserError unless each node that is online has the user's key and QEMU's driver, and Ceph answers."""
        subject = ""
        try:
            for node in self.online:
                subject = f"{node}: "
                self.access.run(node, *cluster.pass_key_argv(self._user, "true"), timeout=NODE_TIMEOUT_S)
                if not rbd.can_qemu_open(self.access.host_of(node)):
                    remedy = advise_install(self.access.host.which, "qemu-block-extra")
                    raise CommandError(("QEMU",), with_remedy("has no driver for RBD", remedy))
            subject = ""
            self.query_names()
        except CommandError as error:
            raise UserError(f"pool {self.pool.name}: {subject}{error}") from None

    def prepare_node(self, node: str) -> None:
        """Give a node's libvirt the user's key, from that node's own keyring. Raises CommandError."""
        there = self.access.host_of(node)
        there.run(*ceph_secret.DEFINE_ARGV, given=ceph_secret.format_secret(self._user), timeout=NODE_TIMEOUT_S)
        there.run(*cluster.pass_key_argv(self._user, *ceph_secret.set_value_argv(self._user)), timeout=NODE_TIMEOUT_S)

    def query_use(self) -> tuple[PoolUse, ...]:
        """Return how full the pool is."""
        return (cluster.query_use(self.host, self._user, str(self.pool.rbd)),)

    def query_names(self) -> set[str]:
        """Return the names of all images of the pool."""
        return self._rbd.list_images(str(self.pool.rbd))

    def locate(self, disk: PoolDisk, others: Collection[PoolDisk], live: Cib) -> PoolDisk:
        """Return a new disk with its image. Raises UserError for the pool's first one while a node is away."""
        away = [node for node in self.nodes if node not in self.online]
        if away and not any((other.pool, other.state) == (disk.pool, READY) for other in others):
            raise UserError(
                f"pool {self.pool.name}: {', '.join(away)} is not online (bring all nodes online: the pool's first "
                "disk needs them, to give Ceph's key to libvirt on each)"
            )
        return disk.replace(place=str(self.pool.rbd), source=f"{self.pool.rbd}/{disk.name}")

    def prepare_capture(self, origin: PoolDisk, disk: PoolDisk) -> None:
        """Remove what an interrupted command has made."""
        self.delete(disk)

    def capture(self, origin: PoolDisk, disk: PoolDisk) -> None:
        """Make the snapshot of which ``make`` makes a clone."""
        self._rbd.create_snapshot(origin.source, _snapshot_name(disk))

    def make(self, disk: PoolDisk, node: str) -> None:
        """Make an image, which all nodes can write to."""
        for name in self.online:
            self.prepare_node(name)
        images = self._rbd.list_images(disk.place)
        if disk.name in images or disk.state != MAKING:
            self._require_own(disk)
        else:
            unnamed = _unnamed_image(disk)
            if unnamed.partition("/")[2] in images:
                self._remove(unnamed)
            if self._is_captured(disk):
                self._rbd.clone(disk.origin, _snapshot_name(disk), unnamed)
                self._grow(unnamed, disk.size)
            else:
                self._rbd.create(unnamed, disk.size)
            self._rbd.write_metadata(unnamed, ID_KEY, disk.id)
            self._rbd.rename(unnamed, disk.source)
        self._release_origin(disk)

    def grow(self, disk: PoolDisk, size: int, *, is_open: bool) -> None:
        """Give an image that many bytes, also one that QEMU has open."""
        self._require_own(disk)
        self._grow(disk.source, size)

    def delete(self, disk: PoolDisk) -> None:
        """Delete an image with its snapshots. Its clones keep their data."""
        images = self._rbd.list_images(disk.place)
        unnamed = _unnamed_image(disk)
        if unnamed.partition("/")[2] in images:
            self._remove(unnamed)
        if disk.name in images and not self._is_own(disk):
            self.report(f"{disk.source}: not made by kvmha, and is kept")
        elif disk.name in images:
            self._wait_until_closed(disk.source)
            self._rbd.rename(disk.source, unnamed)
            self._rbd.remove(unnamed)
        self._release_origin(disk)

    def make_element(self, disk: PoolDisk) -> ElementTree.Element:
        """Return a disk with monitors and secret: QEMU's user and AppArmor may not let QEMU read /etc/ceph."""
        element = make_disk_element("network", "raw", protocol="rbd", name=disk.source)
        (source,) = element.findall("source")
        for monitor in self._monitors:
            ElementTree.SubElement(source, "host", monitor)
        auth = ElementTree.SubElement(source, "auth", username=self._user)
        ElementTree.SubElement(auth, "secret", type="ceph", uuid=ceph_secret.secret_uuid(self._user))
        return element

    def image(self, disk: PoolDisk) -> DiskImage:
        """Return how qemu-img opens an image on any node."""
        return DiskImage(path=rbd.format_qemu_path(disk.source, self._user), image_format="raw")

    def _is_own(self, disk: PoolDisk) -> bool:
        return self._rbd.read_metadata(disk.source, ID_KEY) == disk.id

    def _require_own(self, disk: PoolDisk) -> None:
        if not self._is_own(disk):
            raise CommandError((f"{disk.source}:",), f"missing, or not made by kvmha (expected {ID_KEY}={disk.id})")

    def _is_captured(self, disk: PoolDisk) -> bool:
        is_in_pool = disk.origin.startswith(f"{disk.place}/")
        return is_in_pool and _snapshot_name(disk) in self._rbd.list_snapshots(disk.origin)

    def _release_origin(self, disk: PoolDisk) -> None:
        if self._is_captured(disk):
            self._rbd.remove_snapshot(disk.origin, _snapshot_name(disk))

    def _grow(self, image: str, size: int) -> None:
        if self._rbd.query_size(image) < size:
            self._rbd.grow(image, size)

    def _remove(self, image: str) -> None:
        self._wait_until_closed(image)
        self._rbd.remove(image)

    def _wait_until_closed(self, image: str) -> None:
        if all(self._rbd.is_open(image) for _ in self.host.poll(CLOSE_LIMIT_S, POLL_S)):
            raise CommandError(
                (f"{image}:",), f"is open, and is not deleted (rbd status {image} shows who has it open)"
            )


def _unnamed_image(disk: PoolDisk) -> str:
    return f"{disk.place}/kvmha-{disk.id}"


def _snapshot_name(disk: PoolDisk) -> str:
    return f"kvmha-clone-{disk.id}"
