"""Rules about the memory of a host and of the guests that run on it, each with the numbers of the moment."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import for_each_host
from kvmha.cluster.check.rule import NODES, NOTE, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import HostFacts
from kvmha.policy.values.units import KIB_PER_GIB, KIB_PER_MIB
from kvmha.problem import Problem
from kvmha.remedy import SHELL, advise_step

LEAST_SWAPPED_KIB = 16 * KIB_PER_MIB
"""A guest has some pages that nobody ever reads again, and they do no harm in swap."""

LEAST_UNUSED_KIB = KIB_PER_GIB
LARGE_GUEST_KIB = KIB_PER_GIB
"""A guest from which on small pages cost anything to speak of."""

SMALL_PAGES_SHARE = 0.5
REMOTE_SHARE = 0.1


@for_each_host("guest_memory")
def _check_guest_swapped(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for guest in host.guest_memory or ():
        if guest.swapped_kib >= LEAST_SWAPPED_KIB:
            yield Problem(
                subject=guest.guest,
                said=f"memory partly in swap on {node}: the guest waits for the disk at each access to a "
                "swapped page, and a migration reads all these pages back",
                chain=f"{guest.swapped_kib / KIB_PER_MIB:.0f} MiB in swap, {guest.resident_kib / KIB_PER_MIB:.0f} "
                "MiB in memory",
                by_hand=(
                    f"move a guest away from {node}, then swapoff -a && swapon -a   # on {node}; needs that much "
                    "free memory",
                ),
            )


@for_each_host("huge_pages")
def _check_huge_pages_unused(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for pool in host.huge_pages or ():
        unused = min(pool.free_kib, pool.total_kib - pool.wanted_kib)
        if unused >= LEAST_UNUSED_KIB:
            count = (pool.total_kib - unused) // pool.size_kib
            yield Problem(
                subject=node,
                said="memory is reserved as huge pages that no guest of the cluster uses, and is missing after "
                "the loss of another node",
                chain=f"{unused / KIB_PER_GIB:.1f} of {pool.total_kib / KIB_PER_GIB:.1f} GiB unused; all guests "
                f"together use {pool.wanted_kib / KIB_PER_GIB:.1f} GiB",
                # What is rendered from it are pages of this size.
                yaml=f"hosts: {{hugepages: {count}}}" if pool.size_kib == 2 * KIB_PER_MIB else "",
                by_hand=(
                    advise_step(
                        (
                            *SHELL,
                            f"echo {count} > /sys/kernel/mm/hugepages/hugepages-{pool.size_kib}kB/nr_hugepages",
                        ),
                        "and the same in /etc/sysctl.d or on the kernel's command line",
                        node=node,
                    ),
                ),
            )


@for_each_host("transparent_huge_pages")
def _check_small_pages(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for guest in host.guest_memory or ():
        held = guest.resident_kib
        if guest.huge_kib is not None and held >= LARGE_GUEST_KIB:
            share = guest.huge_kib / held
            if share < SMALL_PAGES_SHARE:
                is_off = host.transparent_huge_pages == "never"
                yield Problem(
                    subject=guest.guest,
                    said=f"most of the guest's memory on {node} is in pages of 4 KiB, which cost more processor "
                    "time than huge pages",
                    chain=f"{share:.0%} of {held / KIB_PER_GIB:.1f} GiB in huge pages; transparent_hugepage="
                    f"{host.transparent_huge_pages}",
                    by_hand=(
                        advise_step(
                            (*SHELL, "echo madvise > /sys/kernel/mm/transparent_hugepage/enabled"),
                            "for guests that start afterwards",
                            node=node,
                        )
                        if is_off
                        else f"<memoryBacking><hugepages/></memoryBacking> in the definition of {guest.guest}, "
                        "with huge pages reserved on all nodes",
                    ),
                )


@for_each_host("numa_nodes")
def _check_two_numa_nodes(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for guest in host.guest_memory or ():
        held = sum(guest.by_numa_node)
        largest = max(host.numa_nodes or (), default=0)
        if held < LARGE_GUEST_KIB or held > largest:
            continue
        remote = 1 - max(guest.by_numa_node) / held
        if remote >= REMOTE_SHARE:
            parts = ", ".join(
                f"{kib / KIB_PER_GIB:.1f} GiB on NUMA node {number}"
                for number, kib in enumerate(guest.by_numa_node)
                if kib
            )
            yield Problem(
                subject=guest.guest,
                said=f"the guest's memory on {node} is spread over NUMA nodes although it would fit into one: "
                "access to remote memory is slower",
                chain=f"{parts}; a NUMA node has {largest / KIB_PER_GIB:.1f} GiB",
                by_hand=(
                    f"<vcpu placement='auto'> and <numatune><memory mode='preferred' placement='auto'/></numatune> "
                    f"in the definition of {guest.guest}; libvirt asks numad, which has to be installed",
                ),
            )


RULES = in_area(
    "memory",
    Rule(
        id="guest-swapped",
        severity=WARNING,
        needs=(NODES,),
        find=_check_guest_swapped,
        looks_at="How much of each running guest is in swap.",
        why="Memory in swap is as slow as the host's disk.",
    ),
    Rule(
        id="huge-pages-unused",
        severity=WARNING,
        needs=(NODES,),
        find=_check_huge_pages_unused,
        looks_at="Reserved huge pages against the huge pages that all guests use.",
        why="The kernel cannot use reserved huge pages for anything else.",
    ),
    Rule(
        id="small-pages",
        severity=NOTE,
        needs=(NODES,),
        find=_check_small_pages,
        looks_at="The share of each guest's memory in huge pages, from 1 GiB on.",
        why="With larger pages the processor looks up fewer addresses.",
    ),
    Rule(
        id="two-numa-nodes",
        severity=NOTE,
        needs=(NODES,),
        find=_check_two_numa_nodes,
        looks_at="The NUMA nodes that each guest's memory is on.",
        why="Memory of another processor takes longer to reach.",
    ),
)
