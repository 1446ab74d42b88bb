"""dmsetup: devices of the device mapper, and their tables (dmsetup(8))."""

from __future__ import annotations

_COLUMNS = ("dmsetup", "info", "--columns", "--noheadings", "--options")

THIN_POOLS_ARGV = ("dmsetup", "status", "--noflush", "--target", "thin-pool")
THIN_TABLES_ARGV = ("dmsetup", "table", "--target", "thin-pool")

POOL_SUFFIX = "-tpool"
"""Of the device that LVM makes for a thin pool with volumes."""


def parse_full_thin_pools(text: str) -> list[str]:
    """Return the thin pools that allocate no more: out of data space, or read-only with their metadata nearly used up.

    A line is ``NAME: START LENGTH thin-pool TRANSACTION USED/TOTAL USED/TOTAL ROOT MODE ...``, first of the metadata
    (the kernel's admin-guide/device-mapper/thin-provisioning.rst). It keeps back a tenth of that at most.
    """
    full = []
    for name, _, rest in (line.partition(": ") for line in text.splitlines()):
        words = rest.split()
        if len(words) < 8:
            continue
        used, _, total = words[4].partition("/")
        if words[7] == "out_of_data_space" or (words[7] == "ro" and int(used) >= int(total) * 0.9):
            full.append(name)
    return full


def parse_metadata_snapshots(text: str) -> dict[str, bool]:
    """Return by device whether a thin pool has a snapshot of its metadata: the ROOT of such a line."""
    lines = (line.partition(": ") for line in text.splitlines())
    return {name: words[6] != "-" for name, _, rest in lines if len(words := rest.split()) >= 8}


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
