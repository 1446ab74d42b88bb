"""The page about the rules, made from the rules."""

from __future__ import annotations

import importlib.machinery
import importlib.util

from kvmha.cluster import check
from kvmha.cluster.check.hosts import HOST_RULES
from manual import rules_page


def test_every_rule_has_its_row_under_the_title_of_its_area():
    for rules, titles in ((check.RULES, rules_page.TITLES), (HOST_RULES, rules_page.HOST_TITLES)):
        text = rules_page.markdown(rules, titles)
        assert {rule.area for rule in rules} == set(titles)
        assert [text.count(f"| `{rule.id}` |") for rule in rules] == [1] * len(rules)


def test_a_name_means_one_rule():
    names = [rule.id for rule in (*check.RULES, *HOST_RULES)]
    assert len(set(names)) == len(names)


def test_the_pages_have_the_rules_as_they_are_now(checkout):
    """Where this fails, `packaging/pages docs` writes them anew."""
    path = str(checkout / "packaging" / "pages")
    loader = importlib.machinery.SourceFileLoader("pages", path)
    spec = importlib.util.spec_from_loader("pages", loader)
    pages = importlib.util.module_from_spec(spec)
    loader.exec_module(pages)
    for name, renew in (("cluster-check", pages.with_rules), ("cluster-check", pages.with_host_rules)):
        page = (checkout / "docs" / f"{name}.md").read_text()
        assert page == renew(page)
