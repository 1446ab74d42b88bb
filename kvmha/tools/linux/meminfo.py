"""Free memory of a node: /proc/meminfo and the pools of huge pages."""

from __future__ import annotations

from kvmha.host import Host, read_or_empty
from kvmha.record import Record

MEMINFO = "/proc/meminfo"
POOLS = "/sys/kernel/mm/hugepages"
NODE_POOLS = "/sys/devices/system/node/node{}/hugepages"


class HugePages(Record):
    """The pool of huge pages of one size; all in KiB."""

    size_kib: int
    total_kib: int
    free_kib: int
    """What a new guest can have: free and promised to nobody, and what the kernel may still add to the pool."""


def parse_meminfo(text: str) -> dict[str, int]:
    """Read ``MemAvailable:   22612012 kB`` and its kin, in KiB; counts such as HugePages_Free stay counts."""
    values = {}
    for line in text.splitlines():
        name, _, rest = line.partition(":")
        words = rest.split()
        if words and words[0].isdigit():
            values[name] = int(words[0])
    return values


def available_kib(host: Host) -> int | None:
    """Return what the kernel could give to programs without swapping (proc(5), MemAvailable), or None."""
    return parse_meminfo(read_or_empty(host, MEMINFO)).get("MemAvailable")


def default_page_kib(host: Host) -> int:
    """Return the size of the huge pages that are meant where no size is named; 0 where there are none."""
    return parse_meminfo(read_or_empty(host, MEMINFO)).get("Hugepagesize", 0)


def huge_pages(host: Host, size_kib: int, numa_nodes: tuple[int, ...] = ()) -> HugePages:
    """Return the pool of huge pages of a size, on some NUMA nodes or on all; an empty one if there is none."""
    folders = [NODE_POOLS.format(node) for node in numa_nodes] or [POOLS]
    total = free = 0
    for folder in folders:
        pool = f"{folder}/hugepages-{size_kib}kB"
        total += _read_count(host, f"{pool}/nr_hugepages")
        # Pages that are promised to a mapping and not touched yet count as free, and the kernel may add surplus pages
        # up to a limit (Linux, admin-guide/mm/hugetlbpage). The pools of single NUMA nodes do not have these files.
        free += _read_count(host, f"{pool}/free_hugepages") - _read_count(host, f"{pool}/resv_hugepages")
        if not numa_nodes:
            surplus = _read_count(host, f"{pool}/nr_overcommit_hugepages") - _read_count(
                host, f"{pool}/surplus_hugepages"
            )
            free += max(surplus, 0)
    return HugePages(size_kib=size_kib, total_kib=total * size_kib, free_kib=max(free, 0) * size_kib)


def _read_count(host: Host, path: str) -> int:
    text = read_or_empty(host, path).strip()
    return int(text) if text.isdigit() else 0
