"""Files of a node, read and written through its libvirt, with the connection and login of a migration.

libvirt shows files as volumes of storage pools. Where no pool has the folder, one is made for as long as a call lasts;
nobody else sees it afterwards, and it changes nothing in the folder. Holes of a file stay holes on their way.
"""

from __future__ import annotations

import os

from kvmha.record import Record
from kvmha.tools.libvirt.connection import Connection

TYPE_CHECKING = False
if TYPE_CHECKING:
    import re
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager
    from typing import Any, TypeVar

    T = TypeVar("T")

FOLDER_LIMIT = 60.0
"""Seconds to look through a folder: libvirt opens every file in it."""

RETRY_INTERVAL = 0.3
"""Seconds between two looks into a folder that somebody else looks into."""

MAX_FILE_BYTES = 16 * 1024 * 1024
"""Bytes of a file that is fetched as a whole."""

CHUNK = 1024 * 1024
ZEROS = bytes(CHUNK)

FROM_START = 0

MEMORY_FOLDER = "/dev/shm"
PROBE_MIB = 32
PROBE_LIMIT = 20.0
"""Seconds for the measurement of a path: one that needs longer carries less than 2 MiB/s."""

PROBE_DATA = bytes(range(256)) * 1024
"""What is sent to measure a path: no zeros, which somebody on the way might leave out."""


class CopyResult(Record):
    """A file that went to another node."""

    size: int
    """Bytes, holes counted."""
    sent: int
    """Bytes that went over the path."""
    digest: str
    """SHA-256 of the whole, holes as zeros."""


class Folder(Record):
    """What a folder of a node offers."""

    free_bytes: int
    names: tuple[str, ...]
    """The files in it."""


class CopyCancelled(Exception):
    """The caller wants no more of a file."""


class NodeFiles(Connection):
    """Files in a node's folders; a node is only ever told of files by their whole path."""

    def read_folder(self, path: str) -> Folder | None:
        """Return what a folder holds and has free; None where there is none."""

        def query(libvirt: Any, connection: Any) -> Folder | None:
            try:
                with _open_pool(libvirt, connection, path) as pool:
                    return Folder(free_bytes=pool.info()[3], names=tuple(sorted(pool.listVolumes())))
            except libvirt.libvirtError:
                if _has_pool(connection, path):
                    raise
                # libvirt has no code of its own for a folder that it could not open.
                return None

        return self._call(query, limit=FOLDER_LIMIT)

    def send_file(
        self,
        fd: int,
        path: str,
        *,
        owner: tuple[int, int, int],
        on_created: Callable[[], object],
        on_progress: Callable[[int], None],
        watch: Callable[[], object],
    ) -> CopyResult:
        """Make a file on the node from an open one here, its folder too if need be.

        ``owner`` is mode, user and group. ``on_created`` is called once the file is there, and ``on_progress`` with the
        bytes so far, both in another thread; if the second raises CopyCancelled, the file is removed. ``watch`` is
        called twice a second in the caller's thread, and gives the copy up by raising anything. Raises LibvirtError,
        also for a file that is there already.
        """
        folder, name = os.path.split(path)
        size = os.fstat(fd).st_size

        def send(libvirt: Any, connection: Any) -> CopyResult:
            with _open_pool(libvirt, connection, folder, is_made=True) as pool:
                volume = pool.createXML(_volume_xml(name, size, owner), 0)
                on_created()
                try:
                    return _upload(libvirt, connection, volume, fd, size, on_progress)
                except BaseException:
                    volume.delete(0)
                    raise

        return self._call_unlimited(send, watch)

    def write_secret_file(self, path: str, content: bytes, *, limit: float) -> None:
        """Make a small file that only root reads, in the place of any other; its folder too if need be."""
        import io

        folder, name = os.path.split(path)

        def send(libvirt: Any, connection: Any) -> None:
            with _open_pool(libvirt, connection, folder, is_made=True) as pool:
                if name in pool.listVolumes():
                    pool.storageVolLookupByName(name).delete(0)
                volume = pool.createXML(_volume_xml(name, len(content), (0o600, 0, 0)), 0)
                stream = connection.newStream(FROM_START)
                volume.upload(stream, 0, len(content), 0)
                stream.sendAll(lambda _stream, count, source: source.read(count), io.BytesIO(content))
                stream.finish()

        self._call(send, limit=limit)

    def digest_file(self, path: str, *, on_progress: Callable[[int], None], watch: Callable[[], object]) -> str:
        """Fetch a file of the node and return its SHA-256; nothing of it is kept. See ``send_file``."""
        folder, name = os.path.split(path)

        def fetch(libvirt: Any, connection: Any) -> str:
            with _open_pool(libvirt, connection, folder) as pool:
                return _download(libvirt, connection, pool.storageVolLookupByName(name), on_progress)

        return self._call_unlimited(fetch, watch)

    def read_file_tail(self, path: str, size: int, *, limit: float) -> str:
        """Return the last ``size`` bytes of a file of the node as text; one that is not there is a LibvirtError."""

        def fetch(libvirt: Any, connection: Any) -> str:
            return _download_tail(libvirt, connection, path, size).decode("utf-8", "replace")

        return self._call(fetch, limit=limit)

    def read_file(self, path: str, *, limit: float) -> bytes | None:
        """Return what is in a file of the node; None where there is no such file, or no such folder."""
        import time

        until = time.monotonic() + limit - RETRY_INTERVAL

        def fetch(libvirt: Any, connection: Any) -> bytes | None:
            while True:
                try:
                    return _download_tail(libvirt, connection, path, MAX_FILE_BYTES)
                except libvirt.libvirtError as error:
                    code = error.get_error_code()
                    # The second is what opendir(3) says of the folder.
                    if code in (libvirt.VIR_ERR_NO_STORAGE_VOL, libvirt.VIR_ERR_SYSTEM_ERROR) and connection.isAlive():
                        return None
                    # Two who look into one folder at a time are in each other's way.
                    if code != libvirt.VIR_ERR_OPERATION_FAILED or time.monotonic() > until:
                        raise
                time.sleep(RETRY_INTERVAL)

        return self._call(fetch, limit=limit)

    def read_files(self, folder: str, names: re.Pattern[str], *, limit: float) -> tuple[bytes, ...]:
        """Return what is in each file of a folder of the node whose whole name matches."""

        def fetch(libvirt: Any, connection: Any) -> tuple[bytes, ...]:
            contents = []
            with _open_pool(libvirt, connection, folder) as pool:
                for name in filter(names.fullmatch, pool.listVolumes()):
                    try:
                        volume = pool.storageVolLookupByName(name)
                        contents.append(_download_end(connection, volume, MAX_FILE_BYTES))
                    except libvirt.libvirtError:
                        # It may be removed meanwhile.
                        if not connection.isAlive():
                            raise
            return tuple(contents)

        return self._call(fetch, limit=limit)

    def remove_file(self, path: str) -> None:
        """Remove a file of the node; one that is not there is fine."""
        folder, name = os.path.split(path)

        def remove(libvirt: Any, connection: Any) -> None:
            with _open_pool(libvirt, connection, folder) as pool:
                if name in pool.listVolumes():
                    pool.storageVolLookupByName(name).delete(0)

        self._call(remove, limit=FOLDER_LIMIT)

    def measure_path_mib_s(self, mib: int = PROBE_MIB) -> float:
        """Measure what libvirt's own stream to the node carries, in MiB/s: no more than the path does.

        The bytes go into the node's memory (/dev/shm), and are gone afterwards.
        """
        import time

        def carry(_libvirt: Any, connection: Any) -> float:
            with _open_pool(_libvirt, connection, MEMORY_FOLDER) as pool:
                volume = pool.createXML(_volume_xml(f"kvmha-{os.getpid()}", mib * CHUNK, (0o600, 0, 0)), 0)
                try:
                    stream = connection.newStream(FROM_START)
                    left = [mib * CHUNK]

                    def give(_stream: Any, count: int, _opaque: Any) -> bytes:
                        data = PROBE_DATA[: min(count, left[0])]
                        left[0] -= len(data)
                        return data

                    begun = time.monotonic()
                    volume.upload(stream, 0, mib * CHUNK, 0)
                    stream.sendAll(give, None)
                    stream.finish()
                    return mib / max(time.monotonic() - begun, 0.001)
                finally:
                    volume.delete(0)

        return self._call(carry, limit=PROBE_LIMIT)

    def _call_unlimited(self, act: Callable[[Any, Any], T], watch: Callable[[], object]) -> T:
        """Do what takes as long as it takes; a connection on which it was given up is not used again."""
        try:
            return self._call(act, limit=None, watch=watch)
        except BaseException:
            self._connection = None
            raise


def _download_tail(libvirt: Any, connection: Any, path: str, size: int) -> bytes:
    """Return the last ``size`` bytes of a file."""
    folder, name = os.path.split(path)
    with _open_pool(libvirt, connection, folder) as pool:
        return _download_end(connection, pool.storageVolLookupByName(name), size)


def _download_end(connection: Any, volume: Any, size: int) -> bytes:
    parts: list[bytes] = []
    stream = connection.newStream(FROM_START)
    volume.download(stream, max(volume.info()[1] - size, 0), 0, 0)
    stream.recvAll(lambda _stream, data, _opaque: parts.append(data), None)
    stream.finish()
    return b"".join(parts)


def _volume_xml(name: str, size: int, owner: tuple[int, int, int]) -> str:
    from xml.etree import ElementTree

    volume = ElementTree.Element("volume", {"type": "file"})
    ElementTree.SubElement(volume, "name").text = name
    ElementTree.SubElement(volume, "capacity", {"unit": "bytes"}).text = str(size)
    ElementTree.SubElement(volume, "allocation", {"unit": "bytes"}).text = "0"
    target = ElementTree.SubElement(volume, "target")
    # Whatever is in it, it is copied as it is.
    ElementTree.SubElement(target, "format", {"type": "raw"})
    permissions = ElementTree.SubElement(target, "permissions")
    mode, user, group = owner
    for tag, text in (("mode", f"0{mode:o}"), ("owner", str(user)), ("group", str(group))):
        ElementTree.SubElement(permissions, tag).text = text
    return ElementTree.tostring(volume, encoding="unicode")


def _upload(
    libvirt: Any, connection: Any, volume: Any, fd: int, size: int, on_bytes: Callable[[int], None]
) -> CopyResult:
    import hashlib

    digest = hashlib.sha256()
    at = 0
    sent = 0

    def read(_stream: Any, count: int, _opaque: Any) -> bytes:
        nonlocal at, sent
        data = os.pread(fd, min(count, CHUNK), at)
        at += len(data)
        sent += len(data)
        digest.update(data)
        on_bytes(at)
        return data

    def section(_stream: Any, _opaque: Any) -> tuple[bool, int]:
        if at >= size:
            return False, 0
        data_start = _next_data(fd, at, size)
        return (True, os.lseek(fd, at, os.SEEK_HOLE) - at) if data_start == at else (False, data_start - at)

    def skip(_stream: Any, length: int, _opaque: Any) -> int:
        nonlocal at
        _hash_hole(digest, at, length, on_bytes)
        at += length
        return 0

    stream = connection.newStream(FROM_START)
    volume.upload(stream, 0, 0, libvirt.VIR_STORAGE_VOL_UPLOAD_SPARSE_STREAM)
    stream.sparseSendAll(read, section, skip, None)
    stream.finish()
    return CopyResult(size=at, sent=sent, digest=digest.hexdigest())


def _download(libvirt: Any, connection: Any, volume: Any, on_bytes: Callable[[int], None]) -> str:
    import hashlib

    digest = hashlib.sha256()
    at = 0

    def take(_stream: Any, data: bytes, _opaque: Any) -> int:
        nonlocal at
        at += len(data)
        digest.update(data)
        on_bytes(at)
        return len(data)

    def skip(_stream: Any, length: int, _opaque: Any) -> int:
        nonlocal at
        _hash_hole(digest, at, length, on_bytes)
        at += length
        return 0

    stream = connection.newStream(FROM_START)
    volume.download(stream, 0, 0, libvirt.VIR_STORAGE_VOL_DOWNLOAD_SPARSE_STREAM)
    stream.sparseRecvAll(take, skip, None)
    stream.finish()
    return digest.hexdigest()


def _next_data(fd: int, at: int, size: int) -> int:
    """Return where the next data begins, the end of the file where only a hole is left."""
    try:
        return os.lseek(fd, at, os.SEEK_DATA)
    except OSError:
        # ENXIO (lseek(2)): there is no more.
        return size


def _hash_hole(digest: Any, start: int, length: int, on_bytes: Callable[[int], None]) -> None:
    """Tell how far it is meanwhile: a hole of a terabyte takes longer than a copy may stand still."""
    for at in range(start, start + length, CHUNK):
        size = min(start + length - at, CHUNK)
        digest.update(ZEROS[:size])
        on_bytes(at + size)


def _has_pool(connection: Any, folder: str) -> bool:
    return any(_pool_folder(pool) == os.path.normpath(folder) for pool in connection.listAllStoragePools(0))


def _pool_folder(pool: Any) -> str:
    from xml.etree import ElementTree

    return os.path.normpath(ElementTree.fromstring(pool.XMLDesc(0)).findtext("target/path") or "/")


def _open_pool(libvirt: Any, connection: Any, folder: str, *, is_made: bool = False) -> AbstractContextManager[Any]:
    """Return an active pool of a folder, up to date; one of our own is gone afterwards."""
    import contextlib
    from xml.etree import ElementTree

    @contextlib.contextmanager
    def pool() -> Iterator[Any]:
        for existing_pool in connection.listAllStoragePools(libvirt.VIR_CONNECT_LIST_STORAGE_POOLS_ACTIVE):
            if _pool_folder(existing_pool) == os.path.normpath(folder):
                existing_pool.refresh(0)
                yield existing_pool
                return
        xml = ElementTree.Element("pool", {"type": "dir"})
        ElementTree.SubElement(xml, "name").text = f"kvmha-{os.getpid()}"
        ElementTree.SubElement(ElementTree.SubElement(xml, "target"), "path").text = folder
        text = ElementTree.tostring(xml, encoding="unicode")
        try:
            temporary_pool = connection.storagePoolCreateXML(text, 0)
        except libvirt.libvirtError:
            if not is_made:
                raise
            temporary_pool = connection.storagePoolCreateXML(text, libvirt.VIR_STORAGE_POOL_CREATE_WITH_BUILD)
        try:
            yield temporary_pool
        finally:
            with contextlib.suppress(libvirt.libvirtError):
                temporary_pool.destroy()

    return pool()
