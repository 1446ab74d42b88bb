"""A rule that lacks its facts says so: no break goes unnoticed because a node has told less."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster import check
from kvmha.cluster.facts import LIVE, facts_from_files
from kvmha.cluster.state.node_query import read_facts_file
from kvmha.policy.hosts.node_facts import NodeFacts, parse_node_facts
from kvmha.record import plain
from tests.fakes import FakeHost
from tests.unit.cluster.check import examples
from tests.unit.cluster.check.test_rules import BREAKS


def as_told_by_0_4_0(node):
    values = json.loads(json.dumps(plain(node)))
    for definition in values["definitions"] or ():
        del definition["unsafe_caches"], definition["runs_with_unsafe_cache"]
    return parse_node_facts(values)


LOSSES = {
    "kvmha 0.4.0": lambda nodes: tuple(map(as_told_by_0_4_0, nodes)),
    "not asked": lambda _nodes: (),
    "not reached": lambda nodes: tuple(
        NodeFacts(node=node.node, why_unknown=dict.fromkeys(NodeFacts._fields, "cannot reach it")) for node in nodes
    ),
}


def find_silent(rule, lose):
    """Tell whether a break that the nodes' facts show is neither found nor called unchecked with fewer of them."""
    example, change, _, _ = BREAKS[rule.id]
    conf, cib = examples.texts(example, change)
    whole = examples.facts(example, change)
    facts = facts_from_files(conf=conf, cib=cib, nodes=lose(whole.nodes), source=LIVE)
    if change.facts and not any(node.definitions for node in facts.nodes):
        # Such a break edits what the nodes have told.
        return False
    report = check.check(change.facts(facts) if change.facts else facts, (rule,))
    return not report.findings and not report.unknown


@pytest.mark.parametrize("loss", LOSSES)
def test_a_break_is_found_or_its_rule_is_named_as_not_checked(loss):
    assert [rule.id for rule in check.RULES if rule.id in BREAKS and find_silent(rule, LOSSES[loss])] == []


def test_a_file_with_a_part_of_the_facts_passes_no_rule():
    values = plain(examples.facts("three").nodes[0])
    del values["servers"]
    host = FakeHost()
    host.files["n1.json"] = json.dumps(values).encode()
    facts = read_facts_file(host, "n1.json")
    assert (facts.node, facts.definitions) == ("n1", NodeFacts(node="n1").definitions)
    assert facts.why_unknown["definitions"] == "n1.json has only a part of its facts (add --format 2 there)"
