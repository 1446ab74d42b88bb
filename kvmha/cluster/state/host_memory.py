"""What the guests hold of this host's memory, and what is reserved for them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from kvmha.host import UNREADABLE, Host
from kvmha.policy.hosts.host_facts import GuestMemory, HugePagePool
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.linux import meminfo, process_memory
from kvmha.tools.qemu import qemu_memory


def gather_guest_memory(host: Host, pids: Mapping[str, int], numa_nodes: int) -> tuple[GuestMemory, ...]:
    """Return the memory of the running guests; ``pids`` are their QEMU processes by name. Raises OSError."""
    found = []
    for guest, pid in sorted(pids.items()):
        try:
            resident_kib, swapped_kib = process_memory.read_sizes(host, pid)
            # The kernel would be long about a larger one, and the guest might feel it. A stuck one never answers.
            is_small = resident_kib <= qemu_memory.LARGEST_KIB and host.cmdline(pid) != UNREADABLE
            huge_kib = process_memory.read_huge_kib(host, pid) if is_small else None
            by_node = process_memory.read_by_numa_node(host, pid, numa_nodes) if is_small and numa_nodes > 1 else ()
        except (FileNotFoundError, ProcessLookupError):
            continue
        found.append(
            GuestMemory(
                guest=guest, resident_kib=resident_kib, swapped_kib=swapped_kib, huge_kib=huge_kib, by_numa_node=by_node
            )
        )
    return tuple(found)


def gather_huge_pages(host: Host, definitions: Iterable[str]) -> tuple[HugePagePool, ...]:
    """Return the reserved huge pages, and what guests with these definitions take of them. Raises ValueError."""
    default_kib = meminfo.default_page_kib(host)
    wanted: dict[int, int] = {}
    for text in definitions:
        for size_kib, kib in parse_memory(text).huge_pages.items():
            wanted[size_kib or default_kib] = wanted.get(size_kib or default_kib, 0) + kib
    pools = []
    for name in host.list_names(meminfo.POOLS):
        size = re.fullmatch(r"hugepages-(\d+)kB", name, re.ASCII)
        pool = meminfo.huge_pages(host, int(size[1])) if size else None
        if pool is not None and pool.total_kib:
            pools.append(
                HugePagePool(
                    size_kib=pool.size_kib,
                    total_kib=pool.total_kib,
                    free_kib=min(pool.free_kib, pool.total_kib),
                    wanted_kib=wanted.get(pool.size_kib, 0),
                )
            )
    return tuple(pools)
