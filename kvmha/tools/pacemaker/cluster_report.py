"""A report of crm_report, `pcs cluster report` or `crm report`: the CIB and corosync.conf that it holds.

A report is an archive or a folder, with a folder for each node. crm_report, which pcs calls, copies cib.xml from the
disk, and writes the CIB with the state of the nodes to cib.xml.live (Pacemaker's report.collector). crmsh has that in
cib.xml, if the node runs. Any other compressed file holds one CIB alone, as the inputs of the scheduler do.

Nothing is unpacked to disk, and of an archive only these files are kept in memory.
"""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import tarfile
import zlib
from collections.abc import Iterator
from typing import Any

from kvmha.errors import UserError, cannot_read
from kvmha.host import Host, decode_user_text
from kvmha.record import Record
from kvmha.remedy import about

MAX_BYTES = 256 * 1024 * 1024
"""Of the file that is given, and of all that is kept of it."""
MAX_UNPACKED_BYTES = 4 << 30
MAX_MEMBERS = 200_000
"""Of an archive with all its logs."""
UNPACK = "if it is a report, unpack it and give its folder"

CONF = "corosync.conf"
NAMES = ("cib.xml", "cib.xml.live", CONF)
# How compressed files begin.
GZIP = b"\x1f\x8b"
BZIP2 = b"BZh"
XZ = b"\xfd7zXZ"
OTHER_FORMATS = {b"\x28\xb5\x2f\xfd": "zstd", b"PK\x03\x04": "zip"}
"""None of the three tools makes these."""

# What an archive has in its first header, and where (tar(5)).
TAR = b"ustar"
TAR_AT = 257


class SavedCluster(Record):
    """What a file, an archive or a folder holds of a cluster; ``conf`` is None where there is no corosync.conf."""

    cib: str
    conf: str | None = None


def read(host: Host, path: str) -> SavedCluster:
    """Return the cluster that was saved under a path. Raises UserError."""
    try:
        if host.kind(path) == "folder":
            return _select_newest(path, _files_in_folder(host, path))
        content = host.read_bytes(path, MAX_BYTES + 1)
    except OSError as error:
        raise cannot_read(path, error) from error
    _check_size(path, len(content), MAX_BYTES)
    if content[:4] in OTHER_FORMATS:
        raise UserError(about(path, f"cannot read: packed with {OTHER_FORMATS[content[:4]]}"), UNPACK)
    try:
        if _decompress(content).read(tarfile.BLOCKSIZE).startswith(TAR, TAR_AT):
            return _select_newest(path, _files_in_archive(path, _BoundedStream(path, _decompress(content))))
        content = _decompress(content).read(MAX_BYTES + 1)
        _check_size(path, len(content), MAX_BYTES)
        return SavedCluster(cib=_decode(content, path))
    except (tarfile.TarError, EOFError, OSError, ValueError, lzma.LZMAError, zlib.error) as error:
        message = " ".join(str(error).split())
        raise UserError(about(path, f"damaged archive or compressed file: {message}")) from None


def _decode(content: bytes, path: str) -> str:
    try:
        return decode_user_text(content, path)
    except OSError as error:
        raise cannot_read(path, error) from None


def _check_size(path: str, size: int, limit: int) -> None:
    if size > limit:
        raise UserError(about(path, f"cannot read: larger than {limit >> 20} MiB"), UNPACK)


def _decompress(content: bytes) -> io.BufferedIOBase:
    packed = io.BytesIO(content)
    if content.startswith(GZIP):
        return gzip.GzipFile(fileobj=packed)
    if content.startswith(BZIP2):
        return bz2.BZ2File(packed)
    return lzma.LZMAFile(packed) if content.startswith(XZ) else packed


class _BoundedStream:
    """An archive for tarfile, which reads and skips as much as any header says."""

    def __init__(self, path: str, stream: io.BufferedIOBase) -> None:
        self._path = path
        self._stream = stream
        self.tell = stream.tell
        self.seekable = stream.seekable

    def read(self, size: int) -> bytes:
        if size < 0:
            raise tarfile.ReadError("invalid header")
        _check_size(self._path, size, MAX_BYTES)
        _check_size(self._path, self.tell(), MAX_UNPACKED_BYTES)
        return self._stream.read(size)

    def seek(self, position: int) -> int:
        _check_size(self._path, position, MAX_UNPACKED_BYTES)
        return self._stream.seek(position)


def _files_in_folder(host: Host, path: str) -> Iterator[tuple[str, str]]:
    """Yield path and text of each file that matters, in the folder itself and in those of the nodes."""
    for folder in (path, *(f"{path}/{name}" for name in host.list_names(path))):
        for name in NAMES:
            file = f"{folder}/{name}"
            # crm_report copies a link as it is, and here it leads to the file of another cluster.
            is_foreign = name == CONF and folder != path and host.link(file).startswith("/")
            if host.exists(file) and host.kind(file) == "file" and not is_foreign:
                yield file, host.read_bytes(file, MAX_BYTES).decode("utf-8", "replace")


def _files_in_archive(path: str, stream: Any) -> Iterator[tuple[str, str]]:
    kept = 0
    with tarfile.open(fileobj=stream, mode="r:") as archive:
        for count, member in enumerate(archive):
            if count >= MAX_MEMBERS:
                raise UserError(about(path, f"cannot read: more than {MAX_MEMBERS} files"), UNPACK)
            if member.isfile() and member.name.rpartition("/")[2] in NAMES and (opened := archive.extractfile(member)):
                kept += member.size
                _check_size(path, kept, MAX_BYTES)
                yield member.name, opened.read().decode("utf-8", "replace")
    # tarfile takes a damaged or missing header for the end. Only zeros follow the real one, and then the checksum.
    rest = stream.read(MAX_BYTES)
    if not rest or rest.strip(b"\0"):
        raise tarfile.ReadError("invalid header" if rest else "unexpected end of data")


def _select_newest(path: str, files: Iterator[tuple[str, str]]) -> SavedCluster:
    """Return the latest CIB, if possible with the state of the nodes, and that node's corosync.conf, or else any."""
    cibs: dict[str, str] = {}
    confs: dict[str, str] = {}
    for name, text in files:
        folder, _, last = name.rpartition("/")
        if last != CONF:
            cibs[name] = text
        elif "totem" in text:
            # crm_report 2.1.5 takes the first file of that name on the whole node.
            confs[folder] = text
    if not cibs:
        raise UserError(
            about(path, "contains no cib.xml (expected a cluster report, or the output of cibadmin --query)")
        )
    best = max(sorted(cibs), key=lambda name: ("<node_state" in cibs[name], cib_version(cibs[name])))
    return SavedCluster(cib=cibs[best], conf=confs.get(best.rpartition("/")[0], next(iter(confs.values()), None)))


def cib_version(cib: str) -> tuple[int, ...]:
    """Return by what a later CIB is told from an earlier one: admin_epoch, epoch, num_updates."""
    head = cib[: cib.find(">", cib.find("<cib")) + 1]
    matches = (re.search(rf'\s{attribute}="(\d+)"', head) for attribute in ("admin_epoch", "epoch", "num_updates"))
    return tuple(int(match.group(1)) if match else 0 for match in matches)
