"""LVM: thin volumes, their snapshots, and where two of them differ (lvmthin(7), thin_delta(8))."""

from __future__ import annotations

import contextlib
import json
import re
import tempfile
from collections.abc import Iterable, Iterator
from xml.parsers import expat

from kvmha.host import CommandError, Host
from kvmha.record import Record
from kvmha.store.files import THIN_METADATA, THIN_METADATA_LOCK
from kvmha.tools.block import dmsetup

TIMEOUT_S = 60.0
DELTA_TIMEOUT_S = 900.0

COLUMNS = (
    "vg_name,lv_name,segtype,pool_lv,origin,thin_id,lv_size,data_percent,metadata_percent,lv_tags,lv_dm_path,"
    "lv_kernel_major,lv_kernel_minor"
)
LIST_ARGV = ("lvs", "--reportformat", "json", "--units", "b", "--nosuffix", "--options", COLUMNS)
GROUP_COLUMNS = "lv_name,segtype,origin,lv_size,vg_extent_size,data_percent,metadata_percent,zero,lv_tags"

UNDISTURBED = ("setsid", "--wait", "ionice", "--class", "best-effort")
"""Keeps a command from our timeout's SIGKILL and from a backup's idle priority: lvcreate suspends the origin's I/O."""

FAULTY_DELTA = re.compile(r"\b1\.0\.[0-5]\b")
"""Versions of thin_delta that can take a changed block for the same (fixed in thin-provisioning-tools 1.0.6)."""

SECTOR = 512

MOST_HOLES = 1 << 20
"""A hole smaller than this share of its disk counts as data, so that all fit in memory: 5 MiB of 5 TiB."""


class ThinPool(Record):
    """A pool from which thin volumes get their blocks."""

    name: str
    """With its volume group: ``vg0/pool``."""
    device: str
    size: int
    data_percent: float
    metadata_percent: float

    @property
    def used_percent(self) -> float:
        """How full it is: its data or its metadata, whichever is fuller."""
        return max(self.data_percent, self.metadata_percent)


class ThinVolume(Record):
    """A thin volume, or a snapshot of one."""

    name: str
    """With its volume group: ``vg0/web1``."""
    device: str
    device_number: tuple[int, int]
    pool: ThinPool
    thin_id: str
    origin: str
    """The volume that it was made from; empty for none."""
    tags: tuple[str, ...]


class Volume(Record):
    """Any logical volume of a volume group."""

    name: str
    """With its volume group."""
    is_thin_pool: bool
    size: int
    extent_size: int
    data_percent: float
    metadata_percent: float
    zeroes_blocks: bool
    """Of a thin pool: a block that a volume gets has nothing of its earlier owner."""
    origin: str
    tags: tuple[str, ...]

    @property
    def used(self) -> int:
        """Bytes that have blocks, also those that a thin volume shares with others."""
        return round(self.size * self.data_percent / 100)


class Delta(Record):
    """How a thin volume differs from an older one. Parts are start and length, in bytes."""

    changed: tuple[tuple[int, int], ...]
    unmapped: tuple[tuple[int, int], ...]
    """What has no blocks in the newer one, without the smallest parts of a large disk."""
    chunk_size: int


def query_thin_volumes(host: Host) -> tuple[ThinVolume, ...]:
    """Return all thin volumes of a node. Raises CommandError."""
    try:
        return parse_thin_volumes(host.run(*LIST_ARGV, timeout=TIMEOUT_S).out)
    except (LookupError, ValueError) as error:
        raise CommandError(LIST_ARGV, f"printed no list of volumes: {error}") from None


def parse_thin_volumes(text: str) -> tuple[ThinVolume, ...]:
    """Read the answer to LIST_ARGV. Raises LookupError, ValueError."""
    rows = json.loads(text)["report"][0]["lv"]
    pools = {
        (row["vg_name"], row["lv_name"]): ThinPool(
            name=f"{row['vg_name']}/{row['lv_name']}",
            device=row["lv_dm_path"],
            size=int(row["lv_size"]),
            data_percent=float(row["data_percent"] or 0),
            metadata_percent=float(row["metadata_percent"] or 0),
        )
        for row in rows
        if row["segtype"] == "thin-pool"
    }
    return tuple(
        ThinVolume(
            name=f"{row['vg_name']}/{row['lv_name']}",
            device=row["lv_dm_path"],
            device_number=(int(row["lv_kernel_major"]), int(row["lv_kernel_minor"])),
            pool=pools[row["vg_name"], row["pool_lv"]],
            thin_id=row["thin_id"],
            origin=row["origin"] and f"{row['vg_name']}/{row['origin']}",
            tags=tuple(row["lv_tags"].split(",")),
        )
        for row in rows
        if row["segtype"] == "thin"
    )


def has_external_origin(volume: ThinVolume, volumes: Iterable[ThinVolume]) -> bool:
    """Tell whether a volume reads from one outside of its pool where it has no blocks; its snapshots do so too."""
    origins = {each.name: each.origin for each in volumes if each.pool.name == volume.pool.name}
    origin = volume.origin
    while origin in origins:
        origin = origins.pop(origin)
    return bool(origin)


def query_volumes(host: Host, group: str) -> dict[str, Volume]:
    """Return the volumes of a volume group, by their names with the group's. Raises CommandError."""
    argv = (*LIST_ARGV[:-1], GROUP_COLUMNS, "--binary", group)
    try:
        return parse_volumes(host.run(*argv, timeout=TIMEOUT_S).out, group)
    except (LookupError, ValueError) as error:
        raise CommandError(argv, f"printed no list of volumes: {error}") from None


def parse_volumes(text: str, group: str) -> dict[str, Volume]:
    """Read the answer of lvs with GROUP_COLUMNS. Raises LookupError, ValueError."""
    volumes = (
        Volume(
            name=f"{group}/{row['lv_name']}",
            is_thin_pool=row["segtype"] == "thin-pool",
            size=int(row["lv_size"]),
            extent_size=int(row["vg_extent_size"]),
            data_percent=float(row["data_percent"] or 0),
            metadata_percent=float(row["metadata_percent"] or 0),
            zeroes_blocks=row["zero"] == "1",
            origin=row["origin"] and f"{group}/{row['origin']}",
            tags=tuple(row["lv_tags"].split(",")),
        )
        for row in json.loads(text)["report"][0]["lv"]
    )
    return {volume.name: volume for volume in volumes}


def create_thin_volume(host: Host, pool: str, name: str, size: int, tags: Iterable[str]) -> None:
    """Make an empty thin volume. Raises CommandError."""
    options = ("--thin", "--virtualsize", f"{size}b", *(f"--addtag={tag}" for tag in tags))
    host.run(*UNDISTURBED, "lvcreate", *options, "--name", name.rpartition("/")[2], pool, timeout=TIMEOUT_S)


def create_clone(host: Host, origin: str, name: str, tags: Iterable[str]) -> None:
    """Make a thin volume that shares the blocks of another until one of them is written. Raises CommandError."""
    options = ("--snapshot", "--setactivationskip", "n", *(f"--addtag={tag}" for tag in tags))
    host.run(*UNDISTURBED, "lvcreate", *options, "--name", name.rpartition("/")[2], origin, timeout=TIMEOUT_S)


def activate_volumes(host: Host, names: Iterable[str]) -> None:
    """Give volumes their devices, if they lack them. Raises CommandError."""
    host.run("lvchange", "--activate", "y", *names, timeout=TIMEOUT_S)


def extend_volume(host: Host, name: str, size: int) -> None:
    """Give a smaller volume this size. Raises CommandError."""
    host.run(*UNDISTURBED, "lvextend", "--size", f"{size}b", name, timeout=TIMEOUT_S)


def extend_pool(host: Host, name: str, more: int, *, is_metadata: bool) -> None:
    """Add so many bytes to the data of a thin pool, or to its metadata. Raises CommandError."""
    option = "--poolmetadatasize" if is_metadata else "--size"
    host.run(*UNDISTURBED, "lvextend", option, f"+{more}b", name, timeout=TIMEOUT_S)


def create_snapshot(host: Host, origin: str, name: str, tags: Iterable[str]) -> None:
    """Make a read-only snapshot, which is not activated, also at a boot. Raises CommandError."""
    options = ("--snapshot", "--permission", "r", "--setactivationskip", "y", *(f"--addtag={tag}" for tag in tags))
    host.run(*UNDISTURBED, "lvcreate", *options, "--name", name, origin, timeout=TIMEOUT_S)


def add_tags(host: Host, names: Iterable[str], tags: Iterable[str]) -> None:
    """Add tags to volumes. Raises CommandError."""
    host.run("lvchange", *(f"--addtag={tag}" for tag in tags), *names, timeout=TIMEOUT_S)


def replace_tag(host: Host, names: Iterable[str], old: str, new: str) -> None:
    """Give volumes one tag in the place of another. Raises CommandError."""
    host.run("lvchange", f"--deltag={old}", f"--addtag={new}", *names, timeout=TIMEOUT_S)


def remove_volumes(host: Host, names: Iterable[str]) -> None:
    """Remove volumes; LVM refuses one that is open. Raises CommandError."""
    host.run("lvremove", "--yes", *names, timeout=TIMEOUT_S)


@contextlib.contextmanager
def activated(host: Host, volumes: Iterable[ThinVolume]) -> Iterator[None]:
    """Give snapshots their devices for as long as the context lasts. Raises CommandError."""
    names = [volume.name for volume in volumes]
    try:
        host.run("lvchange", "--activate", "y", "--ignoreactivationskip", *names, timeout=TIMEOUT_S)
        yield
    finally:
        with contextlib.suppress(CommandError):
            host.run("lvchange", "--activate", "n", *names, timeout=TIMEOUT_S)


def query_delta(host: Host, older: ThinVolume, newer: ThinVolume, size: int) -> Delta | None:
    """Return how the first ``size`` bytes of two volumes of this node differ; None if that cannot be found out."""
    if older.pool.name != newer.pool.name:
        return None
    argv = ("--metadata-snap", "--snap1", older.thin_id, "--snap2", newer.thin_id, f"{newer.pool.device}_tmeta")
    try:
        if FAULTY_DELTA.search(host.run("thin_delta", "--version", timeout=TIMEOUT_S).out):
            return None
        # The answer for a large disk is longer than a command's output may be.
        with tempfile.NamedTemporaryFile("r", encoding="utf-8", prefix="kvmha-delta-") as file:
            with _metadata_snapshot(host, newer.pool):
                host.run("sh", "-c", 'exec thin_delta "$@" >"$0"', file.name, *argv, timeout=DELTA_TIMEOUT_S)
            return parse_delta(file, size)
    except (CommandError, OSError, KeyError, ValueError):
        return None


def parse_delta(xml: Iterable[str], size: int) -> Delta:
    """Read the answer of thin_delta as it comes: it may have millions of lines. Raises KeyError, ValueError."""
    reader = _DeltaReader(size)
    parser = expat.ParserCreate()
    parser.StartElementHandler = reader.take
    try:
        for text in xml:
            parser.Parse(text)
        parser.Parse("", True)
    except expat.ExpatError as error:
        raise ValueError(str(error)) from None
    return reader.finish()


class _DeltaReader:
    def __init__(self, size: int) -> None:
        self._size = size
        self._chunk_size = 0
        self._comparisons = 0
        self._changed: list[tuple[int, int]] = []
        self._unmapped: list[tuple[int, int]] = []
        self._read_until = 0
        self._mapped_until = 0

    def take(self, kind: str, attributes: dict[str, str]) -> None:
        if kind == "superblock":
            self._chunk_size = int(attributes["data_block_size"]) * SECTOR
        elif kind == "diff":
            self._comparisons += 1
        else:
            self._take_run(kind, *(int(attributes[name]) * self._chunk_size for name in ("begin", "length")))

    def _take_run(self, kind: str, start: int, length: int) -> None:
        if start < self._read_until:
            raise ValueError("the blocks are not in order")
        self._read_until = start + length
        if start >= self._size:
            return
        if kind != "same":
            self._changed.append((start, min(length, self._size - start)))
        if kind != "left_only":
            self._note_hole(start)
            self._mapped_until = start + length

    def _note_hole(self, end: int) -> None:
        length = end - self._mapped_until
        if length * MOST_HOLES >= self._size and length > 0:
            self._unmapped.append((self._mapped_until, length))

    def finish(self) -> Delta:
        if self._comparisons != 1 or not self._chunk_size:
            raise ValueError("not one comparison")
        self._note_hole(self._size)
        return Delta(changed=tuple(self._changed), unmapped=tuple(self._unmapped), chunk_size=self._chunk_size)


@contextlib.contextmanager
def _metadata_snapshot(host: Host, pool: ThinPool) -> Iterator[None]:
    """Keep a copy of the pool's metadata that does not change. Raises CommandError if another program has one."""
    name = pool.device.rpartition("/")[2]
    message = _message_argv(name)
    mark = f"{THIN_METADATA.path}/{name}"
    in_use = f"cannot read the metadata of the thin pool {pool.name}: in use by another program"
    lock = host.lock(THIN_METADATA_LOCK.path, timeout=DELTA_TIMEOUT_S)
    if lock is None:
        raise CommandError(message, in_use)
    try:
        if host.exists(mark):
            host.run(*message, "release_metadata_snap", timeout=TIMEOUT_S, ok=None)
        host.write(mark, "")
        if host.run(*message, "reserve_metadata_snap", timeout=TIMEOUT_S, ok=None).rc:
            host.remove(mark)
            raise CommandError(message, in_use)
        try:
            yield
        finally:
            host.run(*message, "release_metadata_snap", timeout=TIMEOUT_S)
            host.remove(mark)
    finally:
        host.unlock(lock)


def release_metadata_snapshots(host: Host) -> list[str] | None:
    """Release those that a killed command or a power cut has left, and return their pools. Raises CommandError.

    None while a command is at work. A pool that is not active keeps its mark.
    """
    if not THIN_METADATA.list_entries(host):
        return []
    lock = host.lock(THIN_METADATA_LOCK.path, timeout=0.0)
    if lock is None:
        return None
    try:
        released = []
        marks = THIN_METADATA.list_entries(host)
        for device, has_snapshot in _query_metadata_snapshots(host).items():
            name = device.removesuffix(dmsetup.POOL_SUFFIX)
            if name not in marks:
                continue
            if has_snapshot:
                host.run(*_message_argv(name), "release_metadata_snap", timeout=TIMEOUT_S)
                released.append(dmsetup.name_pool(device))
            host.remove(f"{THIN_METADATA.path}/{name}")
        return released
    finally:
        host.unlock(lock)


def query_foreign_snapshots(host: Host) -> list[str]:
    """Return the pools with a metadata snapshot of another program. Raises CommandError."""
    before = THIN_METADATA.list_entries(host)
    held = [device for device, has_snapshot in _query_metadata_snapshots(host).items() if has_snapshot]
    # One of ours may have ended or begun meanwhile.
    marks = {*before, *THIN_METADATA.list_entries(host)}
    return [dmsetup.name_pool(device) for device in held if device.removesuffix(dmsetup.POOL_SUFFIX) not in marks]


def _query_metadata_snapshots(host: Host) -> dict[str, bool]:
    pools = dmsetup.parse_thin_pools(host.run(*dmsetup.THIN_POOLS_ARGV, timeout=TIMEOUT_S).out)
    return {device: pool.has_snapshot for device, pool in pools.items()}


def _message_argv(name: str) -> tuple[str, ...]:
    return ("dmsetup", "message", f"/dev/mapper/{name}{dmsetup.POOL_SUFFIX}", "0")
