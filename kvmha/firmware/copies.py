"""The copies of one guest's firmware state on this node: a small tar archive for each generation."""

from __future__ import annotations

import gzip
import io
import re
import tarfile
import zlib

from kvmha.store.files import FIRMWARE_COPIES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from kvmha.host import Host

KEPT = 10
"""Generations that a node keeps; a boot of the guest makes one or two."""

MAX_BYTES = 128 << 20
"""Of one file: the variables of an ARM guest take 64 MiB."""

NAME = re.compile(r"([0-9]{1,18})\.tar\.gz")


def pack(files: Mapping[str, bytes]) -> bytes:
    """Return files as an archive."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mode = 0o600
            archive.addfile(entry, io.BytesIO(content))
    return gzip.compress(packed.getvalue(), compresslevel=3, mtime=0)


def unpack(packed: bytes) -> dict[str, bytes]:
    """Return the files of an archive; none if it is damaged or not whole, which gzip's checksum shows."""
    try:
        with tarfile.open(fileobj=io.BytesIO(gzip.decompress(packed)), mode="r:") as archive:
            opened = ((entry.name, archive.extractfile(entry)) for entry in archive if entry.isfile())
            return {name: file.read() for name, file in opened if file is not None}
    except (OSError, EOFError, zlib.error, tarfile.TarError):
        return {}


def parse_generations(names: Iterable[str]) -> list[int]:
    """Return the generations among the names in a folder of copies, the newest first."""
    return sorted((int(match[1]) for match in map(NAME.fullmatch, names) if match), reverse=True)


class LocalCopies:
    """The folder of one guest. Methods raise OSError."""

    def __init__(self, host: Host, uuid: str) -> None:
        self._host = host
        self.folder = f"{FIRMWARE_COPIES.path}/{uuid}"

    def path(self, generation: int) -> str:
        """Return the file of a generation, which is the same on all nodes."""
        return f"{self.folder}/{generation}.tar.gz"

    def newest(self) -> tuple[int, dict[str, bytes]]:
        """Return the newest generation that is whole, and its files; 0 and none if there is none."""
        for generation in parse_generations(self._host.list_names(self.folder)):
            files = unpack(self._host.read_bytes(self.path(generation), MAX_BYTES))
            if files:
                return generation, files
        return 0, {}

    def add(self, generation: int, files: Mapping[str, bytes]) -> None:
        """Keep a generation, and remove those beyond the newest KEPT."""
        self._host.write(self.path(generation), pack(files), mode=0o600)
        for old in parse_generations(self._host.list_names(self.folder))[KEPT:]:
            self._host.remove(self.path(old))

    def keep_replaced(self, files: Mapping[str, bytes]) -> None:
        """Keep what libvirt had on this node before a copy was put in its place."""
        self._host.write(f"{self.folder}/replaced.tar.gz", pack(files), mode=0o600)

    def read_base(self) -> int:
        """Return the generation from which libvirt's own files on this node descend; 0 if that is not known."""
        path = f"{self.folder}/base"
        text = self._host.read(path).strip() if self._host.exists(path) else ""
        return int(text) if text.isascii() and text.isdigit() else 0

    def write_base(self, generation: int) -> None:
        """Note the generation from which libvirt's own files descend."""
        if self.read_base() != generation:
            self._host.write(f"{self.folder}/base", f"{generation}\n", mode=0o600)
