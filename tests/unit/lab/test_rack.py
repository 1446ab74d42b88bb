"""The lab's rack: what its outlets answer, and what they feed."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml
from kvmha.lab import mains
from kvmha.lab.cluster_setup import describe_cluster
from kvmha.lab.plan import LabError, make_plan
from kvmha.lab.strip_outlets import CONTROL, NAME, TABLE, Outlets
from tests.fakes import FakeHost

PLAN = make_plan("a", nodes=2, rack="redfish")


def test_a_node_has_mains_until_both_its_outlets_are_off():
    host = FakeHost()
    mains.set_outlet(host, PLAN, "a", 1, is_on=False)
    mains.set_outlet(host, PLAN, "b", 2, is_on=False)
    assert [mains.has_mains(host, PLAN, node) for node in PLAN.nodes] == [True, True]
    mains.set_outlet(host, PLAN, "b", 1, is_on=False)
    assert [mains.has_mains(host, PLAN, node) for node in PLAN.nodes] == [False, True]


def test_a_strip_answers_a_walk_and_refuses_what_is_no_outlet():
    host = FakeHost()
    outlets = Outlets(host, PLAN, "a")
    assert outlets.get_next(TABLE) == f"{CONTROL}.1\ninteger\n1"
    assert outlets.set(f"{CONTROL}.4", "integer 2") == "DONE"
    assert outlets.get_next(f"{CONTROL}.3") == f"{CONTROL}.4\ninteger\n2"
    assert outlets.get_next(f"{NAME}.4") == "NONE"
    assert outlets.set(f"{CONTROL}.9", "integer 2") == "not-writable"
    assert outlets.set(f"{CONTROL}.4", "integer 7") == "wrong-value"


@pytest.mark.parametrize(("rack", "levels"), [("redfish", [1, 2, 2]), ("strips", [1, 1])])
def test_both_outlets_of_a_node_are_one_level(rack, levels):
    description = cluster_yaml.parse(describe_cluster(PLAN.replace(rack=rack)), "cluster.yaml")
    assert [device.level for device in description.nodes[0].fencing] == levels


@pytest.mark.parametrize(
    ("options", "message"),
    [({"rack": "ipmi"}, "unknown kind"), ({"rack": "strips", "kernel": "uml"}, "needs --kernel")],
)
def test_a_rack_that_cannot_be_made_is_refused(options, message):
    with pytest.raises(LabError, match=f"--rack: {message}"):
        make_plan("a", **options)
