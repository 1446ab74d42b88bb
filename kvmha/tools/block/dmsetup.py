"""dmsetup: devices of the device mapper, and their tables (dmsetup(8))."""

from __future__ import annotations

_COLUMNS = ("dmsetup", "info", "--columns", "--noheadings", "--options")

THIN_POOLS_ARGV = ("dmsetup", "status", "--noflush", "--target", "thin-pool")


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
