"""libguestfs, which reads a guest's file systems in a small machine of its own: the host's kernel mounts none."""

from __future__ import annotations

import contextlib
import os
import stat
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Any, BinaryIO

from kvmha.host import CommandError
from kvmha.record import Record
from kvmha.tools.packages.system_modules import import_from_system

PACKAGE = "python3-guestfs (python3-libguestfs on RHEL and SLES)"

ENCRYPTED = ("crypto_LUKS", "BitLocker")
WITHOUT_FILES = ("swap", "unknown", *ENCRYPTED)

WINDOWS = "it is Windows"

APPLIANCES = ("qemu-system-", "qemu-kvm")
"""How the programs begin that libguestfs runs its machine with, as a child of ours."""

PIECE_BYTES = 1 << 20
"""A message of its protocol has less than 2 MiB (guestfs(3), "protocol limits")."""


class GuestFilesError(CommandError):
    """libguestfs could not do it; the message has its reason."""

    def __init__(self, message: str) -> None:
        super().__init__(("libguestfs:",), message)


class Entry(Record):
    """A name in a folder of a guest."""

    name: str
    mode: str
    """As ls(1) shows it."""
    size: int
    changed_at: int


class GuestFiles:
    """The file systems on some disks. Methods raise GuestFilesError."""

    def __init__(self, handle: Any) -> None:
        self._handle = handle
        self._encrypted: list[str] = []
        self._unlocked: list[str] = []

    def unlock(self, ask: Callable[[str], str]) -> None:
        """Open the encrypted devices for which ``ask`` gives a key."""
        for device in self.list_locked():
            if key := ask(device):
                self.unlock_device(device, key)

    def list_locked(self) -> list[str]:
        """Return the encrypted devices that are not open."""
        locked = [device for device, kind in self._handle.list_filesystems().items() if kind in ENCRYPTED]
        # Version 1.48 leaves LUKS out of that list.
        devices = (*self._handle.list_devices(), *self._handle.list_partitions(), *self._handle.lvs())
        locked += [device for device in devices if device not in locked and self._find_type(device) in ENCRYPTED]
        self._encrypted += [device for device in locked if device not in self._encrypted]
        return [device for device in locked if device not in self._unlocked]

    def unlock_device(self, device: str, key: str) -> None:
        """Open one of those; it is numbered by its place among all encrypted ones."""
        self._handle.cryptsetup_open(device, key, f"unlocked{self._encrypted.index(device)}")
        self._unlocked.append(device)
        self._handle.lvm_scan(True)

    def _find_type(self, device: str) -> str:
        try:
            return str(self._handle.vfs_type(device))
        except RuntimeError:
            return ""

    def list_file_systems(self) -> dict[str, str]:
        """Return the type of each file system by its device."""
        return {device: kind for device, kind in self._handle.list_filesystems().items() if kind not in WITHOUT_FILES}

    def mount_system(self) -> str:
        """Mount the file systems as the guest's system does, and return its name; nothing unless there is just one."""
        roots = self._handle.inspect_os()
        if len(roots) != 1:
            return ""
        for folder, device in sorted(self._handle.inspect_get_mountpoints(roots[0]).items()):
            # Its disk may be left out of the backup.
            with contextlib.suppress(RuntimeError) if folder != "/" else contextlib.nullcontext():
                self._handle.mount_ro(device, folder)
        return f"{self._handle.inspect_get_product_name(roots[0])} on {roots[0]}"

    def mount(self, device: str) -> None:
        """Mount one file system as the root."""
        self._handle.mount_ro(device, "/")

    def unmount(self) -> None:
        """Unmount all file systems."""
        self._handle.umount_all()

    def find(self, path: str) -> str:
        """Return a path without links, and in the case that it has there, as on Windows; empty if it is not there."""
        with contextlib.suppress(RuntimeError):
            found = path if self._handle.exists(path) else self._handle.case_sensitive_path(path)
            return str(self._handle.realpath(found)) if self._handle.exists(found) else ""
        return ""

    def is_folder(self, path: str) -> bool:
        """Tell whether a path is a folder."""
        return bool(self._handle.is_dir(path))

    def describe(self, path: str) -> Entry:
        """Return what is at a path."""
        return _entry(os.path.basename(path), self._handle.lstatns(path))

    def list_folder(self, path: str) -> list[Entry]:
        """Return what is in a folder. Of a name that is not UTF-8 no more is known."""
        with self._reading(self._handle.ls0, path) as stream:
            names = sorted(name.decode("utf-8", "surrogateescape") for name in stream.read().split(b"\0") if name)
        plain = [name for name in names if name == name.encode("utf-8", "replace").decode()]
        known = {name: _entry(name, found) for name, found in zip(plain, self._handle.lstatnslist(path, plain))}
        return [known.get(name) or Entry(name=name, mode="?", size=0, changed_at=0) for name in names]

    def open_file(self, path: str) -> contextlib.AbstractContextManager[BinaryIO]:
        """Give the content of a file."""
        return self._reading(self._handle.download, path)

    def read_piece(self, path: str, offset: int) -> bytes:
        """Return some bytes of a file from an offset on; none at its end."""
        return bytes(self._handle.pread(path, PIECE_BYTES, offset))

    def open_folder(self, path: str) -> contextlib.AbstractContextManager[BinaryIO]:
        """Give what is in a folder as a tar archive."""
        return self._reading(self._handle.tar_out, path)

    @contextlib.contextmanager
    def _reading(self, call: Callable[[str, str], object], path: str) -> Iterator[BinaryIO]:
        """Give what a call writes to a file, as it comes."""
        (read, write) = os.pipe()
        errors = list[RuntimeError]()

        def run() -> None:
            try:
                call(path, f"/dev/fd/{write}")
            except RuntimeError as error:
                errors.append(error)
            finally:
                os.close(write)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        try:
            with open(read, "rb") as stream:
                yield stream
                stream.read()
        finally:
            thread.join()
        if errors:
            raise errors[0]


def _entry(name: str, found: dict[str, int]) -> Entry:
    mode = stat.filemode(max(found["st_mode"], 0))
    return Entry(name=name, mode=mode, size=found["st_size"], changed_at=found["st_mtime_sec"])


def import_binding() -> Any:
    """Return libguestfs's module. Raises CommandMissing."""
    return import_from_system("guestfs", PACKAGE)


@contextlib.contextmanager
def opened(sockets: Sequence[str]) -> Iterator[GuestFiles]:
    """Give the file systems of the raw disks at these sockets of NBD. Raises GuestFilesError, CommandMissing.

    Their server takes what the replay of a journal writes, and throws it away: libguestfs would keep that in clear.
    """
    with launched(sockets) as handle:
        yield GuestFiles(handle)


@contextlib.contextmanager
def launched(sockets: Sequence[str]) -> Iterator[Any]:
    """Give libguestfs's own handle for such disks. Raises GuestFilesError, CommandMissing."""
    # Its own folder is open to all users.
    with tempfile.TemporaryDirectory(prefix="kvmha-guestfs-") as folder, own_errors(), contextlib.ExitStack() as stack:
        handle = import_binding().GuestFS(python_return_dict=True)
        stack.callback(handle.close)
        handle.set_tmpdir(folder)
        # Its appliance is not a guest of the node's libvirt.
        if handle.get_backend().startswith("libvirt"):
            handle.set_backend("direct")
        for socket in sockets:
            handle.add_drive_opts("", format="raw", protocol="nbd", server=[f"unix:{socket}"])
        handle.launch()
        yield handle


@contextlib.contextmanager
def own_errors() -> Iterator[None]:
    """Raise the errors of libguestfs's binding as GuestFilesError."""
    try:
        yield
    except RuntimeError as error:
        raise GuestFilesError(str(error).partition("\n")[0]) from None


def mount_linux(handle: Any) -> str:
    """Mount the file systems of a guest's Linux for writing, as it does; return why that cannot be done."""
    roots = handle.inspect_os()
    if len(roots) != 1:
        return "its disks have several systems" if roots else "no system is found on its disks"
    if handle.inspect_get_type(roots[0]) != "linux":
        return WINDOWS if handle.inspect_get_type(roots[0]) == "windows" else "it is not Linux"
    for folder, device in sorted(handle.inspect_get_mountpoints(roots[0]).items()):
        # A server's folder, or a disk that is gone, may be among them.
        with contextlib.suppress(RuntimeError) if folder != "/" else contextlib.nullcontext():
            handle.mount(device, folder)
    return ""


def read_text(handle: Any, path: str) -> str:
    """Return the text of a file in a mounted system; nothing if there is no such file."""
    return str(handle.read_file(path), "utf-8", "surrogateescape") if handle.is_file(path) else ""
