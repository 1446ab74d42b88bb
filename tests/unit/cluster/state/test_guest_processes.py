"""What has to be seen before an adopted resource is left to the cluster again."""

from __future__ import annotations

import pytest

from kvmha.cluster.state import guest_processes
from kvmha.tools.pacemaker import cib
from tests.unit.features.adopt.adopt_cluster import CLUSTER


@pytest.mark.parametrize(
    ("nodes", "scores", "said"),
    [
        pytest.param(("n1", "n2"), {"n1": "10000", "n2": "10000"}, None, id="in-step"),
        pytest.param(("n1",), {"n1": "10000"}, "no second node", id="alone"),
        pytest.param((), {}, "on no node", id="stopped"),
        pytest.param(("n1", "n2"), {"n1": "10000", "n2": "1000"}, "promotion score on n2 is 1000", id="peer-away"),
        pytest.param(("n1", "n2"), {"n1": "10000"}, "promotion score on n2 is not set", id="no-score"),
        pytest.param(("n1", "n2"), {"n1": "10000", "n2": "INFINITY"}, "not 10000", id="no-number"),
    ],
)
def test_sides_that_are_not_in_step_are_told_by_the_shell_agents_scores(nodes, scores, said):
    attributes = {node: {"master-r0": score} for node, score in scores.items()}
    found = guest_processes.why_not_in_sync("r0", 10000, nodes, attributes)
    assert (found is None) if said is None else (said in found)


@pytest.mark.parametrize(
    ("location", "away"),
    [
        pytest.param('rsc="vip" node="n3" score="-INFINITY"', set(), id="looked-for-all-the-same"),
        pytest.param('rsc="vip" node="n3" score="0" resource-discovery="never"', {"n3"}, id="never"),
        pytest.param('rsc="office" node="n3" score="0" resource-discovery="never"', {"n3"}, id="of-its-group"),
        pytest.param('rsc="vip" node="n1" score="0" resource-discovery="exclusive"', {"n2", "n3"}, id="exclusive"),
        pytest.param('rsc="web1" node="n3" score="0" resource-discovery="never"', set(), id="of-another"),
    ],
)
def test_nobody_waits_for_an_answer_from_where_the_cluster_never_looks(location, away):
    text = CLUSTER.replace("<constraints/>", f'<constraints><rsc_location id="l" {location}/></constraints>')
    assert guest_processes.never_probed(cib.parse(text), "vip", ("n1", "n2", "n3")) == away
