"""A rule that lacks its facts says so: no break goes unnoticed because a node has told less."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster import check
from kvmha.cluster.facts import LIVE, facts_from_files
from kvmha.policy.node_facts import NOT_TOLD, NodeFacts, format_node_facts, parse_node_facts
from tests.unit.cluster.check import examples
from tests.unit.cluster.check.test_rules import BREAKS


def in_format(node, version):
    return parse_node_facts(json.loads(json.dumps(format_node_facts(node, version))))


LOSSES = {
    "format 1": lambda nodes: tuple(in_format(node, 1) for node in nodes),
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


def test_two_guests_on_one_disk_are_not_checked_with_facts_of_format_1():
    facts = examples.facts("three", BREAKS["same-disk"][1])
    nodes = tuple(in_format(node, 1 if node.node == "n2" else 2) for node in facts.nodes)
    conf, cib = examples.texts("three", examples.Change())
    (unchecked,) = check.check(facts_from_files(conf=conf, cib=cib, nodes=nodes, source=LIVE)).unknown
    assert (unchecked.subject, unchecked.message) == ("n2", NOT_TOLD)
    assert {"same-disk", "same-mac", "lock-timeout", "alert-conf"} <= set(unchecked.rules)


def test_a_field_that_format_2_has_got_later_is_not_known_of_an_earlier_release():
    values = json.loads(json.dumps(format_node_facts(examples.facts("three").nodes[0], 2)))
    assert parse_node_facts(values).why_unknown == {}
    del values["definitions"][0]["open_screens"]
    assert parse_node_facts(values).why_unknown == {"open_screens": NOT_TOLD}
