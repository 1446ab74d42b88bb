"""What a process holds of the host's memory, and in which pages (proc_pid_smaps(5), numa(7)).

The kernel walks through all pages of the process for the two larger files.
"""

from __future__ import annotations

import re

from kvmha.host import Host
from kvmha.tools.linux.meminfo import parse_meminfo

HUGE = ("AnonHugePages", "ShmemPmdMapped", "FilePmdMapped", "Shared_Hugetlb", "Private_Hugetlb")

NUMA_NODES = "/sys/devices/system/node"
TRANSPARENT_HUGE_PAGES = "/sys/kernel/mm/transparent_hugepage/enabled"


def read_sizes(host: Host, pid: int) -> tuple[int, int]:
    """Return what a process holds, and what of it is in swap, both in KiB. Raises OSError if it has ended."""
    sizes = parse_meminfo(host.read(f"/proc/{pid}/status"))
    return sizes.get("VmRSS", 0) + sizes.get("HugetlbPages", 0), sizes.get("VmSwap", 0)


def read_huge_kib(host: Host, pid: int) -> int:
    """Return how much of a process's memory is in huge pages of any kind. Raises OSError."""
    sizes = parse_meminfo(host.read(f"/proc/{pid}/smaps_rollup"))
    return sum(sizes.get(name, 0) for name in HUGE)


def read_by_numa_node(host: Host, pid: int, nodes: int) -> tuple[int, ...]:
    """Return how much of a process's memory is on each NUMA node, in KiB. Raises OSError."""
    return parse_numa_maps(host.read(f"/proc/{pid}/numa_maps"), nodes)


def parse_numa_maps(text: str, nodes: int) -> tuple[int, ...]:
    """Read ``7f10 bind:1 anon=6 dirty=6 N0=2 N1=4 kernelpagesize_kB=4``, line by line; the sum for each node."""
    sums = [0] * nodes
    for line in text.splitlines():
        page = re.search(r" kernelpagesize_kB=(\d+)", line, re.ASCII)
        for node, count in re.findall(r" N(\d+)=(\d+)", line, re.ASCII):
            if page and int(node) < nodes:
                sums[int(node)] += int(count) * int(page[1])
    return tuple(sums)


def read_numa_nodes(host: Host) -> tuple[int, ...]:
    """Return the memory of each NUMA node in KiB. Raises OSError."""
    numbers = sorted(int(name[4:]) for name in host.list_names(NUMA_NODES) if re.fullmatch(r"node\d+", name))
    texts = (host.read(f"{NUMA_NODES}/node{number}/meminfo") for number in numbers)
    # Node 0 MemTotal:       16314644 kB
    return tuple(
        parse_meminfo(re.sub(r"^Node \d+ ", "", text, flags=re.MULTILINE)).get("MemTotal", 0) for text in texts
    )


def read_transparent_huge_pages(host: Host) -> str:
    """Return always, madvise or never. Raises OSError."""
    return host.read(TRANSPARENT_HUGE_PAGES).partition("[")[2].partition("]")[0]
