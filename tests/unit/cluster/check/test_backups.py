"""The password of the backups: there on each node, readable by root alone, and everywhere the same."""

from __future__ import annotations

import pytest

from kvmha.cluster import check
from kvmha.cluster.check import backups
from kvmha.policy.hosts.node_facts import NodeFacts, SecretFile, parse_node_facts
from kvmha.record import plain
from tests.unit.cluster.check import examples

GOOD = SecretFile(path="/etc/kvmha/backup.key", digest="a")


def subjects(*files: SecretFile | None) -> list[tuple[tuple[str, ...], str]]:
    facts = examples.facts("three")
    nodes = tuple(
        node.replace(secret_files=None if file is None else (file,)) for node, file in zip(facts.nodes, files)
    )
    report = check.check(facts.replace(nodes=nodes), backups.RULES)
    return [(each.subjects, each.said.partition(": ")[2]) for each in report.findings]


@pytest.mark.parametrize(
    ("files", "said"),
    [
        pytest.param((GOOD, GOOD, GOOD), [], id="well"),
        pytest.param((None, None, None), [], id="no-backups"),
        pytest.param((GOOD, GOOD, None), [], id="a-node-that-cannot-be-reached"),
        pytest.param(
            (GOOD, GOOD, GOOD.replace(digest="b")), [(("n3",), "not the same on all nodes")], id="one-has-another"
        ),
        pytest.param(
            (GOOD, None, GOOD.replace(digest="b")), [(("n1", "n3"), "not the same on all nodes")], id="which-is-right"
        ),
        pytest.param((GOOD, GOOD, GOOD.replace(digest="")), [], id="nothing-to-compare-by"),
        pytest.param(
            (GOOD.replace(mode=0o640), GOOD, GOOD), [(("n1",), "readable by other users")], id="a-group-reads-it"
        ),
        pytest.param((GOOD.replace(mode=0o400), GOOD, GOOD), [], id="even-stricter"),
        pytest.param(
            (GOOD.replace(owner=33), GOOD, GOOD), [(("n1",), "readable by other users")], id="of-another-user"
        ),
        pytest.param((GOOD.replace(error="empty"), GOOD, GOOD), [(("n1",), "empty, so")], id="empty"),
    ],
)
def test_a_password_that_not_every_node_can_use_is_found(files, said):
    found = subjects(*files)
    assert [names for names, _ in found] == [names for names, _ in said]
    assert all(text.startswith(begin) for (_, text), (_, begin) in zip(found, said))


@pytest.mark.parametrize("odd", [{"error": "No such file or directory"}, {"digest": "c"}], ids=["missing", "differs"])
def test_the_password_of_the_other_site_is_checked_too(odd):
    facts = examples.facts("three")
    other = SecretFile(path="/etc/kvmha/paris.key", digest="b")
    files = (other, other, other.replace(**odd))
    nodes = tuple(node.replace(secret_files=(GOOD, file)) for node, file in zip(facts.nodes, files))
    (finding,) = check.check(facts.replace(nodes=nodes, site_files=(other.path,)), backups.RULES).findings
    assert finding.subjects == ("n3",)
    assert finding.said.endswith("read the other site's backups")


def test_what_a_node_says_of_its_files_is_read():
    facts = NodeFacts(node="n1", secret_files=(GOOD,))
    assert parse_node_facts(plain(facts)) == facts
