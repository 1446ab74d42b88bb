"""dmsetup: devices of the device mapper, and their tables (dmsetup(8))."""

from __future__ import annotations

from kvmha.policy.disks.thin_room import Space
from kvmha.record import Record

_COLUMNS = ("dmsetup", "info", "--columns", "--noheadings", "--options")

THIN_POOLS_ARGV = ("dmsetup", "status", "--noflush", "--target", "thin-pool")
THIN_TABLES_ARGV = ("dmsetup", "table", "--target", "thin-pool")

POOL_SUFFIX = "-tpool"
"""Of the device that LVM makes for a thin pool with volumes."""


class PoolSpace(Record):
    """How full a thin pool is now."""

    data: Space
    metadata: Space
    is_full: bool
    """It allocates no more: it is out of data space, or read-only with its metadata nearly used up."""
    has_snapshot: bool = False
    """There is a snapshot of its metadata."""

    @property
    def is_tight(self) -> bool:
        """Whether its data or its metadata are."""
        return self.data.is_tight or self.metadata.is_tight


def parse_thin_pools(text: str) -> dict[str, PoolSpace]:
    """Return by device the pools in the answer to THIN_POOLS_ARGV.

    A line is ``NAME: START LENGTH thin-pool TRANSACTION USED/TOTAL USED/TOTAL ROOT MODE ...``, first of the metadata
    (the kernel's admin-guide/device-mapper/thin-provisioning.rst). It keeps back a tenth of that at most.
    """
    pools = {}
    for name, _, rest in (line.partition(": ") for line in text.splitlines()):
        if len(words := rest.split()) >= 8:
            metadata, data = (Space(used=int(a), total=int(b)) for a, b in (word.split("/") for word in words[4:6]))
            is_full = words[7] == "out_of_data_space" or (words[7] == "ro" and metadata.used >= metadata.total * 0.9)
            pools[name] = PoolSpace(data=data, metadata=metadata, is_full=is_full, has_snapshot=words[6] != "-")
    return pools


def parse_pools_without_zeroing(text: str) -> list[str]:
    """Return the devices, in the answer to THIN_TABLES_ARGV, whose new chunks keep the bytes of their last owner."""
    lines = (line.partition(": ") for line in text.splitlines())
    return [name for name, _, table in lines if "skip_block_zeroing" in table.split()]


def name_pool_device(pool: str) -> str:
    """Return the device of a thin pool of LVM, such as vg0-pool-tpool for vg0/pool."""
    return pool.replace("-", "--").replace("/", "-") + POOL_SUFFIX


def name_pool(device: str) -> str:
    """Return the reverse."""
    return "-".join(part.replace("-", "/") for part in device.removesuffix(POOL_SUFFIX).split("--"))


def identify_argv(path: str) -> tuple[str, ...]:
    """Return the command that prints a device's name, major number and minor number."""
    return (*_COLUMNS, "name,major,minor", "--separator", " ", path)


def open_count_argv(major: str, minor: str) -> tuple[str, ...]:
    """Return the command that prints how often a device is open."""
    return (*_COLUMNS, "open", "--major", major, "--minor", minor)


def table_argv(name: str) -> tuple[str, ...]:
    """Return the command that prints a device's table, with the keys of an encrypted one."""
    return ("dmsetup", "table", "--showkeys", name)


def fail_requests_argv(name: str) -> tuple[str, ...]:
    """Return the command that waits for the requests under way, and then has the device fail each new one."""
    return ("dmsetup", "wipe_table", "--noflush", name)


def restore_table_argvs(name: str, table_file: str) -> tuple[tuple[str, ...], ...]:
    """Return the commands that give a device the table in a file."""
    return ("dmsetup", "load", name, table_file), ("dmsetup", "resume", name)
