"""The rules about memory: at which numbers they find something."""

from __future__ import annotations

import pytest

from kvmha.policy.hosts.host_facts import GuestMemory, HugePagePool
from tests.unit.cluster.check.hosts.healthy import GIB, findings


def guest(resident=8.0, swapped_mib=0, huge=8.0, by_node=()):
    return GuestMemory(
        guest="web1", resident_kib=int(resident * GIB), swapped_kib=swapped_mib * 1024,
        huge_kib=None if huge is None else int(huge * GIB), by_numa_node=tuple(int(part * GIB) for part in by_node),
    )  # fmt: skip


@pytest.mark.parametrize(
    ("memory", "rules"),
    [
        pytest.param(guest(), set(), id="well"),
        pytest.param(guest(swapped_mib=2), set(), id="some-pages-in-swap"),
        pytest.param(guest(swapped_mib=700), {"guest-swapped"}, id="swapped"),
        pytest.param(guest(huge=0.2), {"small-pages"}, id="small-pages"),
        pytest.param(guest(resident=0.2, huge=0), set(), id="a-small-guest"),
        pytest.param(guest(huge=None), set(), id="not-looked-at"),
        pytest.param(guest(by_node=(8, 0)), set(), id="on-one-numa-node"),
        pytest.param(guest(by_node=(5, 3)), {"two-numa-nodes"}, id="on-two"),
        pytest.param(guest(24, huge=24, by_node=(12, 12)), set(), id="larger-than-one"),
    ],
)
def test_memory_of_a_guest(memory, rules):
    assert set(findings(guest_memory=(memory,))) == rules


def test_small_pages_have_a_remedy_that_fits():
    found = findings(guest_memory=(guest(huge=0.4),), transparent_huge_pages="never")["small-pages"]
    assert found.chain == "5% of 8.0 GiB in huge pages; transparent_hugepage=never"
    assert found.by_hand[0].startswith("echo madvise > /sys/kernel/mm/transparent_hugepage/enabled")
    assert findings(guest_memory=(guest(huge=0.4),))["small-pages"].by_hand[0].startswith("<memoryBacking><hugepages/>")


@pytest.mark.parametrize(
    ("free", "wanted", "said"),
    [
        pytest.param(12, 4, "12.0 of 16.0 GiB unused; all guests together use 4.0 GiB", id="too-many"),
        pytest.param(14, 12, "4.0 of 16.0 GiB unused; all guests together use 12.0 GiB", id="others-run-elsewhere"),
        pytest.param(16, 16, "", id="kept-for-a-failover"),
        pytest.param(0, 0, "", id="taken-by-something-else"),
    ],
)
def test_reserved_huge_pages(free, wanted, said):
    pool = HugePagePool(size_kib=2048, total_kib=16 * GIB, free_kib=free * GIB, wanted_kib=wanted * GIB)
    found = findings(huge_pages=(pool,)).get("huge-pages-unused")
    assert (found.chain if found else "") == said


def test_the_remedy_leaves_what_guests_take():
    pool = HugePagePool(size_kib=2048, total_kib=16 * GIB, free_kib=12 * GIB, wanted_kib=4 * GIB)
    found = findings(huge_pages=(pool,))["huge-pages-unused"]
    assert found.yaml == "hosts: {hugepages: 2048}"
    assert found.by_hand[0].startswith("echo 2048 > /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages")
