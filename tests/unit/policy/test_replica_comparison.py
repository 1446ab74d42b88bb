"""What a comparison of replicas means."""

from __future__ import annotations

import pytest

from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd import replica_comparison
from kvmha.policy.drbd.replica_comparison import HARMLESS_KIB, ReplicaComparison
from kvmha.policy.values.units import DAY_S, MIB, TIB

NODES = ("n1", "n2")
NOW = 1000 * DAY_S

LARGE = PoolDisk(name="a", id="1", pool="p", kind="drbd", size=TIB + MIB, guest="a", target="vda", nodes=NODES)


def differing(kib, **lacking):
    return ReplicaComparison(at=NOW, differs_kib=kib, lacking_kib=lacking)


@pytest.mark.parametrize(
    ("disk", "last", "is_suspect"),
    [
        (LARGE, None, True),
        (LARGE, differing(0), False),
        (LARGE.replace(size=TIB), None, False),
        (LARGE.replace(is_made_whole=True), None, False),
        (LARGE.replace(kind="folder", nodes=()), None, False),
        (None, None, False),
    ],
)
def test_only_an_old_disk_over_1_tib_is_suspect(disk, last, is_suspect):
    assert replica_comparison.is_suspect(disk, last) is is_suspect


@pytest.mark.parametrize(
    ("last", "is_harmful"),
    [(differing(HARMLESS_KIB), False), (differing(HARMLESS_KIB + 4), True), (differing(4, n2=4), True)],
)
def test_missing_data_are_never_harmless(last, is_harmful):
    assert last.is_harmful is is_harmful


@pytest.mark.parametrize(
    ("times", "is_due"),
    [
        ({"at": NOW - 29 * DAY_S}, False),
        ({"at": NOW - 31 * DAY_S}, True),
        ({"at": NOW + 60}, False),
        ({"at": NOW + 400 * DAY_S}, True),
        ({}, True),
        ({"failed_at": NOW - 3600}, False),
        ({"at": NOW - 2 * DAY_S, "failed_at": NOW - DAY_S}, True),
    ],
)
def test_a_comparison_is_due_each_month_and_after_a_failure_or_a_wrong_clock(times, is_due):
    assert replica_comparison.is_due(ReplicaComparison(**times), NOW) is is_due


@pytest.mark.parametrize(
    ("last", "promoted", "source", "is_unasked"),
    [
        (differing(4096, n2=4096), "n1", "n1", True),
        (differing(4100, n2=4096), "n1", "n1", True),
        (differing(8192, n2=4096), "n1", "n1", False),
        (differing(4096, n2=4096), "n2", "n1", False),
        (differing(4096, n2=4096), "", "n1", False),
        (differing(8, n1=4, n2=4), "n1", "", False),
        (differing(4096), "n2", "n2", False),
        (differing(4096), "", "", False),
    ],
)
def test_data_count_more_than_zeros_and_only_zeros_are_overwritten_unasked(last, promoted, source, is_unasked):
    assert replica_comparison.choose_source(last, NODES, promoted) == source
    assert replica_comparison.is_mended_unasked(last, promoted) is is_unasked
