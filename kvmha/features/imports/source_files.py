"""The files of a source: in a folder of this node, in an OVA, or in a folder of another host.

Invariant: they are only opened for reading, and no name leads out of the folder.
"""

from __future__ import annotations

import abc
import contextlib
import gzip
import hashlib
import os
import posixpath
import re
import stat
import tarfile
import tempfile
import unicodedata
import zlib
from collections.abc import Callable, Iterator, Sequence
from typing import IO, Any

from kvmha.host import CommandError, Host, ending_with_us
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import with_remedy
from kvmha.store.files import IMPORT_SOCKETS
from kvmha.tools import ssh
from kvmha.tools.nbd import nbdkit
from kvmha.tools.packages.package_names import advise_install
from kvmha.tools.qemu import qemu_block, qemu_img, qemu_nbd
from kvmha.tools.vmware import vmdk

BLOCK = 1 << 20

MOST_TEXT = 4 << 20
"""Bytes of a configuration or a descriptor."""

MOST_MEMBERS = 1000

LIST_FOLDER = 'cd "$0" && stat -c "%s %Y %F/%n" ./*'
"""ESXi's BusyBox knows these formats too."""


class SourceFile(Record):
    """A file, or a member of an archive."""

    name: str
    path: str
    size: int
    stamp: str
    """Another one after each change."""
    offset: int = 0


class Folder(abc.ABC):
    """Methods raise SourceError, OSError and CommandError."""

    is_local = True

    @abc.abstractmethod
    def list_names(self) -> list[str]:
        """Return the names that it has now."""

    @abc.abstractmethod
    def _find(self, name: str) -> SourceFile | None: ...

    def _is_own(self, _path: str) -> bool:
        """Tell whether a path that begins outside of this folder means it."""
        return False

    def find(self, name: str) -> SourceFile:
        """Return the file of a name that another file of the source has."""
        plain = posixpath.normpath(name.replace("\\", "/"))
        if "\0" in name or (_is_outside(plain) and not self._is_own(posixpath.dirname(plain))):
            raise _outside(name)
        plain = posixpath.basename(plain) if _is_outside(plain) else plain
        file = self._find(plain)
        if file is None and len(alike := [own for own in self.list_names() if _is_same_name(plain, own)]) == 1:
            file = self._find(alike[0])
        if file is None and not plain.isascii():
            remedy = "rename it to that if its name was unpacked in another encoding than UTF-8"
            raise SourceError(f"{name}: no such file (expected it with the guest's other files; {remedy})")
        if file is None:
            raise SourceError(f"{name}: no such file (expected it with the guest's other files)")
        return file

    def read_head(self, file: SourceFile, size: int) -> bytes:
        """Return the first bytes of a file."""
        with open(file.path, "rb") as opened:
            opened.seek(file.offset)
            return opened.read(min(size, file.size))

    def read_text(self, file: SourceFile) -> bytes:
        """Return all of a configuration or descriptor."""
        if file.size > MOST_TEXT:
            raise SourceError(f"{file.name}: too large: {format_bytes(file.size)} (expected a short text file)")
        return self.read_head(file, MOST_TEXT)

    def reach(self, file: SourceFile) -> dict[str, Any]:
        """Return the options by which QEMU reads the bytes of a file."""
        whole = {"driver": "file", "filename": file.path}
        return qemu_block.format_slice(whole, file.offset, file.size) if file.offset else whole

    def reach_sparse_extent(self, file: SourceFile, size: int) -> dict[str, Any]:
        """Return the same for a descriptor that names only this extent of a VMDK."""
        raise SourceError("is a part of a split disk (copy or unpack the guest to a folder of this node)")


def _is_outside(name: str) -> bool:
    return name.startswith("/") or name.split("/")[0] == ".." or re.match(r"\w+:/", name) is not None


def _is_same_name(named: str, own: str) -> bool:
    """Tell whether two names are one for Windows or macOS."""
    return unicodedata.normalize("NFC", named).lower() == unicodedata.normalize("NFC", own).lower()


def _outside(name: str) -> SourceError:
    remedy = "move the file into that folder, and correct the path that refers to it"
    return SourceError(f"{name}: points outside of the guest's folder ({remedy})")


class LocalFolder(Folder):
    """A folder of this node."""

    def __init__(self, path: str, stack: contextlib.ExitStack) -> None:
        self._path = os.path.realpath(path)
        self._stack = stack

    def _is_own(self, path: str) -> bool:
        here = os.path.join(self._path, path)
        if os.path.isdir(here):
            return os.path.realpath(here) == self._path
        # A folder that was copied from its old host has kept its name.
        return _is_same_name(posixpath.basename(path), os.path.basename(self._path))

    def _link(self, file: SourceFile) -> str:
        """Return a new folder, in which the file is called extent."""
        folder = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="kvmha-"))
        os.symlink(file.path, f"{folder}/extent")
        return folder

    def reach(self, file: SourceFile) -> dict[str, Any]:
        """Return the options by which QEMU reads the bytes of a file; they can only have a name that is UTF-8."""
        is_text = not re.search("[\udc80-\udcff]", file.path)
        return super().reach(file if is_text else file.replace(path=f"{self._link(file)}/extent"))

    def reach_sparse_extent(self, file: SourceFile, size: int) -> dict[str, Any]:
        """Return the options by which QEMU reads a descriptor that names only this extent of a VMDK."""
        folder = self._link(file)
        with open(f"{folder}/descriptor", "w", encoding="ascii") as descriptor:
            descriptor.write(vmdk.format_descriptor("extent", size))
        return {"driver": "file", "filename": descriptor.name}

    def list_names(self) -> list[str]:
        """Return the names that it has now."""
        return sorted(os.listdir(self._path))

    def _find(self, name: str) -> SourceFile | None:
        path = os.path.realpath(os.path.join(self._path, name))
        if os.path.commonpath((path, self._path)) != self._path:
            raise _outside(name)
        return describe_file(name, path) if os.path.exists(path) else None


def describe_file(name: str, path: str) -> SourceFile:
    """Return a file of this node. Raises SourceError for a device, or whatever else it is."""
    status = os.stat(path)
    if not stat.S_ISREG(status.st_mode):
        raise SourceError(f"{name}: is not a plain file")
    return SourceFile(name=name, path=path, size=status.st_size, stamp=f"{status.st_size} {status.st_mtime_ns}")


class Archive(Folder):
    """An OVA, whose members are read where they lie in it."""

    def __init__(self, path: str) -> None:
        self._path = os.path.realpath(path)
        self._members = dict[str, tuple[int, int]]()
        size = describe_file(os.path.basename(path), self._path).size
        try:
            with tarfile.open(self._path, "r:") as archive:
                for number, member in enumerate(archive):
                    if number == MOST_MEMBERS:
                        raise SourceError(f"has more than {MOST_MEMBERS} members (expected the files of one guest)")
                    self._add(member, size)
        except tarfile.TarError as error:
            remedy = "if it is compressed, unpack it and name the folder"
            raise SourceError(f"is not a whole tar archive: {error} ({remedy})") from None

    def _add(self, member: tarfile.TarInfo, size: int) -> None:
        name = posixpath.normpath(member.name)
        if _is_outside(name):
            raise SourceError(f"{member.name}: this member points outside of the archive (expected a plain name)")
        if member.isdir():
            return
        if member.issparse():
            raise SourceError(f"{name}: is a sparse file in the archive (expected a tar without --sparse)")
        if not member.isreg():
            raise SourceError(f"{name}: this member is a link or a device (expected plain files)")
        if not 0 <= member.size <= size - member.offset_data:
            raise SourceError(f"{name}: is truncated (copy the archive again)")
        if name in self._members:
            raise SourceError(f"{name}: is in the archive twice (expected once)")
        self._members[name] = (member.offset_data, member.size)

    def list_names(self) -> list[str]:
        """Return the names of its members."""
        return list(self._members)

    def _find(self, name: str) -> SourceFile | None:
        if name not in self._members:
            return None
        offset, size = self._members[name]
        return describe_file(name, self._path).replace(offset=offset, size=size)


def compute_checksum(file: SourceFile, algorithm: str, count: Callable[[int], None]) -> str:
    """Return the checksum of a file of this node; ``count`` gets the bytes as they are read."""
    digest = hashlib.new(algorithm)
    with open(file.path, "rb") as opened:
        part = _Part(opened, file)
        while block := part.read(BLOCK):
            digest.update(block)
            count(len(block))
    return digest.hexdigest()


def unpack(file: SourceFile, most: int, stack: contextlib.ExitStack) -> SourceFile:
    """Return a file of gzip unpacked to ``most`` bytes at most; it has no name, and ends with the stack."""
    plain = stack.enter_context(tempfile.TemporaryFile(dir=nbdkit.SCRATCH))  # noqa: SIM115
    try:
        with open(file.path, "rb") as opened, gzip.GzipFile(fileobj=_Part(opened, file), mode="rb") as packed:  # type: ignore[call-overload]
            while block := packed.read(BLOCK):
                if plain.tell() + len(block) > most:
                    raise SourceError(f"{file.name}: unpacks to more than the disk size in the OVF file")
                room = os.fstatvfs(plain.fileno())
                if room.f_bavail < room.f_blocks // 20:
                    raise SourceError(
                        f"{file.name}: not enough free space to unpack it in {nbdkit.SCRATCH} (export it uncompressed)"
                    )
                plain.write(block)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise SourceError(f"{file.name}: cannot be unpacked: {error}") from None
    plain.flush()
    return file.replace(path=f"/proc/{os.getpid()}/fd/{plain.fileno()}", offset=0, size=plain.tell())


class _Part:
    """Reads a file that may be a member of an archive, up to its end."""

    def __init__(self, opened: IO[bytes], file: SourceFile) -> None:
        self._opened = opened
        self._left = file.size
        opened.seek(file.offset)

    def read(self, size: int) -> bytes:
        block = self._opened.read(min(size, self._left))
        self._left -= len(block)
        return block


class OtherHost:
    """A host on which root can log in by ssh. Servers that read its files end with the stack."""

    def __init__(self, host: Host, name: str, port: str, stack: contextlib.ExitStack) -> None:
        self.host = host
        self.name = name
        self._port = port
        self._stack = stack
        self._address = ssh.format_address(name, port)
        self._access = NodeAccess(host, here="localhost")

    def run(self, *words: str) -> str:
        """Return what a command prints there. Raises SourceError."""
        try:
            done = self._access.run(self._address, *words, timeout=LOGIN_TIMEOUT_S, ok=None)
        except CommandError as error:
            raise SourceError(f"{self.name}: {error}") from None
        if done.rc:
            remedy = (
                f" (expected that root logs in with a key: ssh-copy-id {self.name})" if done.rc == ssh.UNREACHED else ""
            )
            reason = (done.err.strip() or f"{words[0]} exited with {done.rc}").splitlines()[-1]
            raise SourceError(f"{self.name}: {reason}{remedy}")
        return done.out

    def read_head(self, path: str, size: int) -> bytes:
        """Return the first bytes of a file or device there. Raises SourceError."""
        argv = self._access.argv(self._address, "dd", f"if={path}", "bs=65536", f"count={-(-size // 65536)}")
        with tempfile.NamedTemporaryFile() as log:
            pid, fd = self.host.start_streaming(*argv, log=log.name)
            with open(fd, "rb") as output:
                try:
                    head = self.host.call_with_timeout(output.read, what="ssh", timeout=LOGIN_TIMEOUT_S)
                except BaseException:
                    self.host.end(pid)
                    raise
            if self.host.wait(pid, timeout=LOGIN_TIMEOUT_S) != 0:
                raise SourceError(f"{self.name}: {self.host.read(log.name).strip() or f'cannot read {path}'}")
        return head[:size]

    def serve_by_qemu(self, path: str) -> dict[str, Any]:
        """Return the options by which QEMU reads a volume through qemu-nbd there, which knows its holes."""
        there = f"{IMPORT_SOCKETS.path}{os.urandom(6).hex()}"
        command = self._access.argv(self._address, *qemu_nbd.serve_bytes_argv(path, there))
        return self._serve(lambda socket: ssh.with_socket(command, socket, there))

    def serve_by_sftp(self, path: str) -> dict[str, Any]:
        """Return the same for a file of a host that has nothing of QEMU."""
        if self.host.which(nbdkit.PROGRAM) is None:
            raise SourceError(
                with_remedy(f"not installed: {nbdkit.PROGRAM}", advise_install(self.host.which, "nbdkit"))
            )
        return self._serve(lambda socket: nbdkit.serve_sftp_argv(self.name, self._port, path, socket))

    def _serve(self, make_argv: Callable[[str], Sequence[str]]) -> dict[str, Any]:
        host = self.host
        folder = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="kvmha-", dir="/run"))
        options = {"driver": "nbd", "server": {"type": "unix", "path": f"{folder}/socket"}}
        pid, fd = host.start_streaming(*ending_with_us(), *make_argv(f"{folder}/socket"))
        self._stack.callback(os.close, fd)
        self._stack.callback(self._end, pid)
        os.set_blocking(fd, False)
        output = b""
        for _ in host.poll(LOGIN_TIMEOUT_S, 0.2):
            argv = qemu_img.info_argv(qemu_block.format_name(options), "nbd")
            if host.run(*argv, timeout=LOGIN_TIMEOUT_S, ok=None).rc == 0:
                return options
            has_ended = not host.cmdline(pid)
            with contextlib.suppress(BlockingIOError):
                output += os.read(fd, BLOCK)
            if has_ended or b": error: " in output:
                break
        lines = [line for line in output.decode("utf-8", "replace").splitlines() if re.search("nbdkit|qemu-nbd", line)]
        unread = "no disk can be read through ssh (check that sshd there allows the forwarding of Unix sockets)"
        raise SourceError(f"{self.name}: {lines[0] if lines else unread}")

    def _end(self, pid: int) -> None:
        with contextlib.suppress(ChildProcessError):
            self.host.end(pid)


class RemoteFolder(Folder):
    """A folder of another host, without those in it."""

    is_local = False

    def __init__(self, other: OtherHost, path: str) -> None:
        self._other = other
        self._path = path

    def _is_own(self, path: str) -> bool:
        """ESXi has each datastore under its name and under its UUID."""
        script = 'cd "$0" && own=$(pwd -P) && cd "$1" && [ "$(pwd -P)" = "$own" ] && echo same; true'
        return self._other.run("sh", "-c", script, self._path, path).split()[-1:] == ["same"]

    def _list(self) -> Iterator[tuple[SourceFile, str]]:
        for line in self._other.run("sh", "-c", LIST_FOLDER, self._path).split("\n"):
            if match := re.fullmatch(r"(([0-9]+) [0-9]+) ([\w ]+)/\./(.+)", line):
                path = f"{self._path}/{match[4]}"
                yield SourceFile(name=match[4], path=path, size=int(match[2]), stamp=match[1]), match[3]

    def list_names(self) -> list[str]:
        """Return the names that it has now."""
        return [file.name for file, _kind in self._list()]

    def _find(self, name: str) -> SourceFile | None:
        file, kind = next((each for each in self._list() if each[0].name == name), (None, "regular"))
        if not kind.startswith("regular"):
            raise SourceError(f"{name}: is a {kind}, and may point outside of the guest's folder (expected a file)")
        return file

    def read_head(self, file: SourceFile, size: int) -> bytes:
        """Return the first bytes of a file."""
        return self._other.read_head(file.path, size)

    def reach(self, file: SourceFile) -> dict[str, Any]:
        """Return the options by which QEMU reads the bytes of a file."""
        return self._other.serve_by_sftp(file.path)
