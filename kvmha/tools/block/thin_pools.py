"""Thin pools themselves: how full the kernel has them, their layout, and the command that makes one (lvmthin(7))."""

from __future__ import annotations

import json
from collections.abc import Iterable

from kvmha.host import CommandError, Host
from kvmha.policy.disks import thin_layout
from kvmha.policy.disks.thin_layout import ThinLayout
from kvmha.record import Record
from kvmha.tools.block import block_device, dmsetup, lvm
from kvmha.tools.block.dmsetup import PoolSpace

# Seconds after which a full pool fails the writes that wait; with 0 never. It is read when a pool becomes full.
NO_SPACE_TIMEOUT = "/sys/module/dm_thin_pool/parameters/no_space_timeout"
DEFAULT_TIMEOUT = "60"

STATUS_TIMEOUT_S = 10.0

LAYOUTS_ARGV = (*lvm.LIST_ARGV[:-1], "vg_name,lv_name,segtype,chunk_size,lv_kernel_major,lv_kernel_minor")
GROUPS_ARGV = ("vgs", *lvm.LIST_ARGV[1:-1], "vg_name,vg_tags,lv_count,vg_free")
DEVICES_ARGV = ("pvs", *lvm.LIST_ARGV[1:-1], "vg_name,pv_major,pv_minor")


class Group(Record):
    """A volume group."""

    tags: tuple[str, ...]
    volumes: int
    free: int


def query_spaces(host: Host, names: list[str]) -> dict[str, PoolSpace]:
    """Return those of these pools, such as vg0/pool, that have active volumes. Starts no I/O. Raises CommandError."""
    return parse_spaces(host.run(*dmsetup.THIN_POOLS_ARGV, timeout=STATUS_TIMEOUT_S).out, names)


def parse_spaces(text: str, names: list[str]) -> dict[str, PoolSpace]:
    """Return those of these pools that the answer to ``dmsetup.THIN_POOLS_ARGV`` has."""
    pools = dmsetup.parse_thin_pools(text)
    return {name: pools[device] for name in names if (device := dmsetup.name_pool_device(name)) in pools}


def query_without_zeroing(host: Host, devices: Iterable[str]) -> list[str]:
    """Return the pools that do not zero new chunks, anywhere below devices such as drbd100. Raises CommandError.

    A volume reads as zeros where it has no chunk. In such a pool a write turns the rest of its chunk into old data.
    """
    below = (name for device in devices for name in block_device.walk_down(host, device))
    mapped = {block_device.read_mapped_name(host, name) for name in below}
    if not any(name.endswith(dmsetup.POOL_SUFFIX) for name in mapped):
        return []
    tables = host.run(*dmsetup.THIN_TABLES_ARGV, timeout=STATUS_TIMEOUT_S).out
    return [dmsetup.name_pool(name) for name in dmsetup.parse_pools_without_zeroing(tables) if name in mapped]


def zeroing_argv(name: str) -> tuple[str, ...]:
    """Return the command that has a pool zero its new chunks, also while it is in use."""
    return ("lvchange", "--zero", "y", name)


def query_layouts(host: Host, group: str = "") -> dict[str, ThinLayout]:
    """Return the thin pools of a volume group, or of all, by their names with the group's. Raises CommandError."""
    layouts = {}
    for row in _query_rows(host, (*LAYOUTS_ARGV, *filter(None, [group])), "lv"):
        if row["segtype"] == "thin-pool":
            path = (
                f"{block_device.BY_NUMBER}/{row['lv_kernel_major']}:{row['lv_kernel_minor']}/queue/logical_block_size"
            )
            sector = "0" if row["lv_kernel_major"] == "-1" else host.run("cat", path, timeout=lvm.TIMEOUT_S).out
            layout = ThinLayout(chunk_size=int(row["chunk_size"]), sector_size=int(sector))
            layouts[f"{row['vg_name']}/{row['lv_name']}"] = layout
    return layouts


def query_groups(host: Host) -> dict[str, Group]:
    """Return the volume groups by name. Raises CommandError."""
    return {
        row["vg_name"]: Group(
            tags=tuple(row["vg_tags"].split(",")), volumes=int(row["lv_count"]), free=int(row["vg_free"])
        )
        for row in _query_rows(host, GROUPS_ARGV, "vg")
    }


def query_devices(host: Host, group: str) -> list[str]:
    """Return the numbers of a volume group's devices, such as 8:16. Raises CommandError."""
    rows = _query_rows(host, DEVICES_ARGV, "pv")
    return [f"{row['pv_major']}:{row['pv_minor']}" for row in rows if row["vg_name"] == group]


def _query_rows(host: Host, argv: tuple[str, ...], kind: str) -> list[dict[str, str]]:
    try:
        return list(json.loads(host.run(*argv, timeout=lvm.TIMEOUT_S).out)["report"][0][kind])
    except (LookupError, ValueError) as error:
        raise CommandError(argv, f"printed no list: {error}") from None


def create_argv(name: str, free: int, share: float = 1.0) -> tuple[str, ...]:
    """Return the command that makes a pool, such as vg0/pool, in a volume group with so many free bytes.

    Where several pools are made in an empty group, each gets its ``share``.
    """
    (group, _, own_name) = name.partition("/")
    (chunk, metadata) = thin_layout.choose_sizes(int(free * share))
    percent = max(int(thin_layout.POOL_PERCENT * share), 1)
    return (
        "lvcreate",
        "--type",
        "thin-pool",
        "--extents",
        f"{percent}%FREE" if share == 1 else f"{percent}%VG",
        "--chunksize",
        f"{chunk >> 10}k",
        "--poolmetadatasize",
        f"{metadata >> 20}m",
        "--zero",
        "y",
        "--name",
        own_name,
        group,
    )


def format_remedy(host: Host, name: str) -> str:
    """Return how a node gets a pool that it lacks. Raises CommandError."""
    group = query_groups(host).get(name.partition("/")[0])
    if group is None:
        return "name an empty disk as the pool's device in cluster.yaml, and kvmha cluster setup makes it"
    return " ".join(create_argv(name, group.free))
