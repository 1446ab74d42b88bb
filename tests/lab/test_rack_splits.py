"""A pair whose only fence devices are two power strips: the delays still choose one survivor."""

from __future__ import annotations

import pytest

from kvmha.lab.plan import STRIPS_ALONE
from tests.lab.test_rack import make_rack, watch_processes
from tests.lab.test_survivor import HOME, set_priority, survivor

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/cluster/whatif/", "kvmha/lab/"),
]


def test_in_ten_splits_of_a_pair_with_strips_the_chosen_node_survives(request):
    with make_rack(request, STRIPS_ALONE) as pair, pair.lab.without_timer("kvmha-survivor.timer"):
        for guest in ("web2", "web1"):
            pair.bring_home()
            for name in HOME:
                set_priority(pair, name, "10" if name == guest else "0")
            for _ in range(5):
                assert survivor(pair, "--apply")["choice"]["node"] == HOME[guest]
                pair.settled()
                split(pair, HOME[guest])


def split(pair, chosen):
    """Cut the links of a pair, and wait until it is whole again. Only the node that was not chosen may lose power."""
    (rival,) = set(pair.nodes) - {chosen}
    leaders = {node: pair.lab.leader(node) for node in pair.nodes}

    def list_fenced():
        return [node for node in pair.nodes if pair.lab.leader(node) != leaders[node]]

    with watch_processes(pair) as census:
        began = pair.host.now()
        pair.lab.cut(rival)
        pair.wait("a node is fenced", list_fenced)
        print(f"{chosen} is chosen; {', '.join(list_fenced())} is off after {pair.host.now() - began:.1f} s")
        pair.lab.heal(rival)
        assert list_fenced() == [rival]
        pair.wait(f"{rival} has its power back", lambda: pair.lab.leader(rival))
        pair.wait("the pair is whole again", pair.is_well)
        pair.settled()
    assert list_fenced() == [rival]
    assert not census.double_runs
