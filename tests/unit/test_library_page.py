"""The library's promise: the examples of docs/library.md run and print what stands there, and its other names exist."""

from __future__ import annotations

import doctest
import re

import pytest

from kvmha.policy.placement import LossPlan
from kvmha.policy.quorum import QuorumSettings
from kvmha.problem import Problem

BLOCK = re.compile(r"^## (.*?)\n.*?```python\n(.*?)```", re.MULTILINE | re.DOTALL)


@pytest.fixture(scope="module")
def examples(checkout):
    return dict(BLOCK.findall((checkout / "docs" / "library.md").read_text()))


def test_every_example_runs_as_it_stands(examples):
    assert len(examples) == 5
    for title, text in examples.items():
        example = doctest.DocTestParser().get_doctest(text, {}, title, "docs/library.md", 0)
        printed = []
        assert doctest.DocTestRunner(verbose=False).run(example, out=printed.append).failed == 0, "".join(printed)


def test_the_fields_that_only_the_text_names_are_there():
    assert {"two_node", "wait_for_all", "auto_tie_breaker", "device"} <= set(QuorumSettings._fields)
    assert "helps" in LossPlan._fields
    assert "said" in Problem._fields
