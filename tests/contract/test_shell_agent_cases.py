"""The comparison with the shell agents, tests/shell_agents, leaves nothing out."""

from __future__ import annotations

import os

import pytest

from kvmha.features.adopt.adopt_parameters import KVMHA_AGENTS
from kvmha.features.adopt.differences import DIFFERENCES
from tests.shell_agents import test_address, test_guest, test_replica
from tests.shell_agents.comparison import path_of, read_defaults
from tests.unit.features.adopt.adopt_cluster import KNOWN

CASES = {module.AGENT: module.CASES for module in (test_address, test_guest, test_replica)}


# The quick tests do without drbd-utils.
@pytest.mark.parametrize(
    "agent", [pytest.param(agent, marks=pytest.mark.system if "linbit" in agent else ()) for agent in KVMHA_AGENTS]
)
def test_each_parameter_that_both_have_has_a_case(agent):
    if not os.path.exists(path_of(agent)):
        pytest.skip(f"not installed: {agent}")
    common = read_defaults(agent).keys() & KNOWN[KVMHA_AGENTS[agent]]
    assert common
    assert common <= {case.parameter for case in CASES[agent]}


@pytest.mark.parametrize("agent", KVMHA_AGENTS)
def test_each_deliberate_difference_has_a_case_that_shows_it(agent):
    differing = {case.parameter for case in CASES[agent] if case.ours not in (None, case.shell)}
    assert [row.note for row in DIFFERENCES[agent] if differing.isdisjoint(row.parameters)] == []
