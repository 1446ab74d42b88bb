"""Answers of Ceph 16.2 to a user with the profile rbd, for a pool with 32 MiB of data."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.host import CommandError, Completed, Host
from kvmha.tools.ceph import cluster

RECORDED = Path(__file__).parent / "recorded/ceph-16.2"


class Recorded(Host):
    def __init__(self, name, old="", new=""):
        self.out = (RECORDED / f"{name}.json").read_text().replace(old, new)

    def which(self, program):
        return program

    def run(self, *argv, **_how):
        return Completed(argv=argv, rc=0, out=self.out, err="")


@pytest.mark.parametrize(("name", "percent"), [("df", 3), ("df-quota", 25)])
def test_the_use_of_a_pool(name, percent):
    use = cluster.query_use(Recorded(name), "kvmha", "vms")
    assert (use.used >> 20, round(use.percent)) == (32, percent)


@pytest.mark.parametrize(("name", "pool"), [("df-without-manager", "vms"), ("df", "other")])
def test_an_unknown_use_is_not_taken_for_an_empty_pool(name, pool):
    with pytest.raises(CommandError, match=f"does not report the usage of {pool}"):
        cluster.query_use(Recorded(name), "kvmha", pool)


@pytest.mark.parametrize(
    ("address", "monitor"),
    [("10.77.0.1:6789", {"name": "10.77.0.1"}), ("[fd00::1]:7000", {"name": "fd00::1", "port": "7000"})],
)
def test_a_monitor_has_a_port_only_if_it_is_unusual(address, monitor):
    assert cluster.query_monitors(Recorded("mon-dump", "10.77.0.1:6789", address), "kvmha") == (monitor,)
