"""A pool that is a folder which all nodes share: each disk is a qcow2 file.

A file has its disk's random id in its name. So no file of somebody else, or of another cluster in the same folder, is
ever taken for it.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Collection
from xml.etree import ElementTree

from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.actions.pools.storage import PoolStorage
from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed, Completed
from kvmha.policy.disks.pools import MAKING, PoolDisk, PoolUse
from kvmha.policy.guests.start_checks import NFS_LEASE_S
from kvmha.remedy import about
from kvmha.storage import guest_user
from kvmha.storage.copier import DiskImage
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.qemu import qemu_img, qemu_io, qemu_nbd

AFTER_A_DEATH = f"if a node has just died, NFS keeps its lock for about {NFS_LEASE_S} s: try again then"

FORMAT = "qcow2"

TIMEOUT_S = 30.0
"""For a look at the folder, whose server may be away."""

WORK_TIMEOUT_S = 1800.0
"""A server may take minutes to delete a large file."""

PROBE = ".kvmha-probe-"

MAKE_PROBE = f'find "$0/" -maxdepth 1 -name "{PROBE}*" -mmin +10 -delete; touch -- "$1"'
"""It also removes the probes of commands that were killed."""


class FolderStorage(PoolStorage):
    """Files in a shared folder."""

    @property
    def folder(self) -> str:
        """Where new disks are made."""
        return os.path.normpath(self.pool.folder or "")

    @functools.cached_property
    def _launchers(self) -> dict[str, tuple[str, ...]]:
        """By each folder that was found to be shared, what stands before the commands that work in it."""
        return {}

    def refuse_unready(self) -> None:
        """Raise UserError unless all nodes that are online have the folder, and see the same files in it."""
        self._find_launcher(self.folder)

    def query_use(self) -> tuple[PoolUse, ...]:
        """Return how full the folder's file system is; what is reserved for root does not count as room."""
        argv = ("df", "--block-size=1", "--output=used,avail", "--", self.folder)
        try:
            used, free = map(int, self.host.run(*argv, timeout=TIMEOUT_S).out.split()[-2:])
        except ValueError:
            raise CommandError(argv, f"did not print the size of {self.folder}") from None
        return (PoolUse(size=used + free, used=used),)

    def query_names(self) -> set[str]:
        """Return the names of the folder's files, up to their first dot."""
        names = self._run(self.folder, "ls", "-1", "--", f"{self.folder}/").out.splitlines()
        return {name.partition(".")[0] for name in names}

    def locate(self, disk: PoolDisk, others: Collection[PoolDisk], live: Cib) -> PoolDisk:
        """Return a new disk with its folder and file."""
        return disk.replace(place=self.folder, source=os.path.join(self.folder, f"{disk.name}.{disk.id}.{FORMAT}"))

    def make(self, disk: PoolDisk, node: str) -> None:
        """Make an empty file that lasts through a power cut, and check that the node has it."""
        launcher = self._find_launcher(disk.place)
        if disk.state == MAKING:
            self._run(disk.place, *qemu_img.create_argv(disk.source, FORMAT, disk.size), timeout=WORK_TIMEOUT_S)
            self._run(disk.place, "sync", "--", disk.source, disk.place, timeout=WORK_TIMEOUT_S)
        self.access.run(node, *launcher, "stat", "--", disk.source, timeout=TIMEOUT_S)

    def grow(self, disk: PoolDisk, size: int, *, is_open: bool) -> None:
        """Grow a file that no QEMU has open."""
        if not is_open:
            self._run(disk.place, *qemu_img.resize_argv(disk.source, FORMAT, size), timeout=WORK_TIMEOUT_S)

    def delete(self, disk: PoolDisk) -> None:
        """Delete a file, if QEMU's lock shows that no node has it open."""
        # Not by test -e, which takes an error of the storage for a missing file.
        if os.path.basename(disk.source) in self._run(disk.place, "ls", "-1", "--", f"{disk.place}/").out.splitlines():
            try:
                self._run(disk.place, *qemu_io.try_lock_argv(disk.source))
            except CommandFailed as error:
                problem = about(disk.source, f"may be in use: {error} (it was not deleted)")
                raise UserError(problem, AFTER_A_DEATH if qemu_nbd.LOCKED in str(error) else "") from None
            self._run(disk.place, "rm", "-f", "--", disk.source, timeout=WORK_TIMEOUT_S)

    def make_element(self, disk: PoolDisk) -> ElementTree.Element:
        """Return the ``<disk>`` of a file."""
        return make_disk_element("file", FORMAT, file=disk.source)

    def image(self, disk: PoolDisk) -> DiskImage:
        """Return how qemu-img opens a disk's file, on any node."""
        return DiskImage(path=disk.source, image_format=FORMAT, launcher=self._find_launcher(disk.place))

    def _run(self, folder: str, *words: str, timeout: float = TIMEOUT_S) -> Completed:
        return self.host.run(*self._find_launcher(folder), *words, timeout=timeout)

    def _find_launcher(self, folder: str) -> tuple[str, ...]:
        """Return what stands before commands in a folder. Raises UserError if the nodes do not share it.

        Nothing works in a folder without this: below a mount that is missing, a disk would look deleted.
        """
        if folder not in self._launchers:
            try:
                if self.host.run("test", "-d", folder, timeout=TIMEOUT_S, ok=(0, 1)).rc:
                    raise self._not_shared(f"{self.access.here} has no folder {folder}")
                launcher = guest_user.launcher_for_new_file(self.host, folder, f"pool {self.pool.name}")
                self._refuse_unshared(folder, launcher)
            except CommandError as error:
                raise UserError(f"pool {self.pool.name}: {folder}: {error}") from None
            self._launchers[folder] = launcher
        return self._launchers[folder]

    def _refuse_unshared(self, folder: str, launcher: tuple[str, ...]) -> None:
        """Make a file here, and look for it on the other nodes. One in standby may have unmounted the folder."""
        here = self.access.here
        others = [
            node.name
            for node in self.status.nodes
            if node.name in self.nodes and node.name != here and node.is_online and not node.is_standby
        ]
        if not others:
            mount = mountinfo.resolve_path(self.host, folder, mountinfo.read(self.host))[1]
            if len(self.nodes) > 1 and (mount is None or not mount.is_shared):
                raise self._not_shared(f"{folder} is on a file system that only {here} has")
            return
        probe = os.path.join(folder, PROBE + os.urandom(6).hex())
        self.host.run(*launcher, "sh", "-c", MAKE_PROBE, folder, probe, timeout=TIMEOUT_S)
        try:
            test = (*launcher, "test", "-e", probe)
            blind = [node for node in others if self.access.run(node, *test, timeout=TIMEOUT_S, ok=(0, 1)).rc]
        finally:
            self.host.run(*launcher, "rm", "-f", "--", probe, timeout=TIMEOUT_S, ok=None)
        if blind:
            raise self._not_shared(f"a file that {here} makes in {folder} is not there on {', '.join(blind)}")

    def _not_shared(self, problem: str) -> UserError:
        return UserError(
            f"pool {self.pool.name}: {problem} (expected a folder that all nodes have mounted from one "
            "server or device)"
        )
