"""Whole nodes that are lost or rebooted by kvmha drill, with its report; test_nodes does the same by hand."""

from __future__ import annotations

import pytest

from kvmha.features.drill.catalogue import KERNEL_CRASH, LINKS_CUT, ROLLING_REBOOT, SELF_FENCING
from kvmha.lab.plan import VAGRANT
from tests.lab.drbd.drills import check_whole, drill, logged_in
from tests.lab.drbd.test_nodes import boots, promoted_at, started_at, switchings
from tests.lab.drbd.test_power_cuts import move

__all__ = ["boots", "drill", "logged_in"]

pytestmark = [pytest.mark.slow, pytest.mark.machine, pytest.mark.covers("kvmha/features/drill/")]


@pytest.mark.parametrize("name", [KERNEL_CRASH, LINKS_CUT, SELF_FENCING])
def test_a_node_that_is_lost_is_fenced_and_its_disk_goes_on_elsewhere(pair, drill, boots, name):
    if name != KERNEL_CRASH and pair.plan.kernel != VAGRANT:
        pytest.skip("the kernel of these nodes has no nftables, by which they would be cut off")
    # A split is won by the first node, so that there is something to take over if the disk is written on the other.
    first, second = pair.nodes
    if pair.primaries() != (second,):
        move(pair, first, second)
    check_whole(pair, drill(pair, first, second, name, *(("--hold", "600") if name == SELF_FENCING else ())))
    assert pair.primaries() == (first,)
    assert boots.anew() == {second}
    if name == SELF_FENCING:
        assert promoted_at(pair, first) > started_at(pair, second), "it was promoted beside one that still ran"


def test_each_node_is_rebooted_by_a_drill_on_the_other_and_none_is_fenced(pair, drill, boots):
    switched = {node.name: len(switchings(pair, node)) for node in pair.plan.nodes}
    for runner in pair.nodes:
        # Each time all but the runner's.
        check_whole(pair, drill(pair, runner, "", ROLLING_REBOOT))
    assert boots.anew() == set(pair.nodes)
    assert {node.name: len(switchings(pair, node)) for node in pair.plan.nodes} == switched
