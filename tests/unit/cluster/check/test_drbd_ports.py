"""DRBD on the ports of the guests' screens is taken, with a warning."""

from __future__ import annotations

import pytest

from kvmha.cluster import check
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.facts import facts_from_description
from tests.unit.cluster.description.rooms import describe

POOL = "pools: [{name: fast, drbd: vg0/pool, ports: %s}]"
DISK = "drbd: [{name: r0, minor: 0, disk: /dev/vg0/r0, port: %s}]"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (POOL % "5001-5999", [("warning", "pool fast")]),
        (POOL % "5001-5899", []),
        (DISK % 5999, [("warning", "DRBD r0")]),
        (DISK % 6000, []),
    ],
)
def test_a_port_of_the_screens_is_a_warning(line, expected):
    report = check.check(facts_from_description(cluster_yaml.parse(describe("--", line), "cluster.yaml")))
    assert [(each.severity, *each.subjects) for each in report.findings if each.code == "drbd-screen-port"] == expected
