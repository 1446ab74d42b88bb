"""What guests hold of the memory, from files of /proc as kernels write them."""

from __future__ import annotations

from kvmha.cluster.state.host_memory import gather_guest_memory, gather_huge_pages
from kvmha.policy.hosts.host_facts import GuestMemory, HugePagePool
from kvmha.tools.linux import process_memory
from tests.fakes import FakeHost

STATUS = "Name:\tqemu-system-x86\nVmRSS:\t 1053696 kB\nHugetlbPages:\t       0 kB\nVmSwap:\t   20480 kB\n"

ROLLUP = """\
565394b04000-7ffd1a2ec000 ---p 00000000 00:00 0                          [rollup]
Rss:             1053696 kB
AnonHugePages:    983040 kB
ShmemPmdMapped:        0 kB
FilePmdMapped:         0 kB
Shared_Hugetlb:        0 kB
Private_Hugetlb:       0 kB
Swap:              20480 kB
"""

# A guest with 1 GiB of ordinary memory, and one with huge pages of its own (both from public reports).
NUMA_MAPS = """\
7fa277c00000 default
7fa3c7e00000 bind:0 anon=262144 dirty=262144 active=39847 N0=240640 N1=21504 kernelpagesize_kB=4
7fa277e00000 bind:0 file=/dev/hugepages/qemu_back_mem.mem.WQDRfi huge dirty=512 N0=512 kernelpagesize_kB=2048
"""


def test_memory_of_a_running_guest_and_of_one_that_ends_meanwhile():
    host = FakeHost()
    host.files = {"/proc/7/status": STATUS.encode(), "/proc/7/smaps_rollup": ROLLUP.encode()}
    assert gather_guest_memory(host, {"web1": 7, "web2": 8}, 1) == (
        GuestMemory(guest="web1", resident_kib=1053696, swapped_kib=20480, huge_kib=983040),
    )
    host.files["/proc/7/numa_maps"] = NUMA_MAPS.encode()
    assert gather_guest_memory(host, {"web1": 7}, 2)[0].by_numa_node == (240640 * 4 + 512 * 2048, 21504 * 4)


def test_a_very_large_guest_is_not_walked_through():
    host = FakeHost()
    host.files = {"/proc/7/status": STATUS.replace("1053696", "105369600").encode()}
    assert gather_guest_memory(host, {"web1": 7}, 2)[0].huge_kib is None


def test_numa_nodes_and_the_mode_of_huge_pages():
    host = FakeHost()
    host.files = {
        process_memory.TRANSPARENT_HUGE_PAGES: b"always [madvise] never\n",
        "/sys/devices/system/node/online": b"0-1\n",
        "/sys/devices/system/node/node0/meminfo": b"Node 0 MemTotal:       16314644 kB\nNode 0 MemFree: 1 kB\n",
        "/sys/devices/system/node/node1/meminfo": b"Node 1 MemTotal:       16512344 kB\n",
    }
    assert process_memory.read_numa_nodes(host) == (16314644, 16512344)
    assert process_memory.read_transparent_huge_pages(host) == "madvise"


def test_reserved_pages_with_what_all_guests_take():
    host = FakeHost()
    pool = "/sys/kernel/mm/hugepages/hugepages-2048kB"
    counts = {"nr_hugepages": 1024, "free_hugepages": 1000, "resv_hugepages": 0, "nr_overcommit_hugepages": 512}
    host.files = {f"{pool}/{name}": str(count).encode() for name, count in counts.items()}
    host.files |= {
        "/proc/meminfo": b"Hugepagesize:       2048 kB\n",
        "/sys/kernel/mm/hugepages/hugepages-1048576kB/nr_hugepages": b"0",
    }
    text = "<domain><memory unit='MiB'>512</memory><memoryBacking><hugepages/></memoryBacking></domain>"
    assert gather_huge_pages(host, [text, text, "<domain><memory>1</memory></domain>"]) == (
        HugePagePool(size_kib=2048, total_kib=1024 * 2048, free_kib=1024 * 2048, wanted_kib=1024 * 1024),
    )
