"""Every verb has a real story."""

from __future__ import annotations

import argparse
import ast
import re

import pytest

from kvmha.cli.main import VERBS, make_parser
from tests.lab.stories import CALLED_BY_KVMHA, SLOW_STORIES, STORIES, find_untyped, list_verbs


def list_subparsers(parser):
    return next((action.choices for action in parser._actions if isinstance(action, argparse._SubParsersAction)), {})


def test_each_verb_of_the_parser_is_in_one_story():
    verbs = []
    for name in VERBS:
        below = () if name == "lab" else list_subparsers(list_subparsers(make_parser([name]))[name])
        verbs += [f"{name} {word}" for word in below] or [name]
    assert sorted(verbs) == sorted((*list_verbs(STORIES), *list_verbs(SLOW_STORIES), *CALLED_BY_KVMHA))


@pytest.mark.parametrize("story", [*STORIES, *SLOW_STORIES])
def test_a_story_exists_and_runs_when_the_table_says(checkout, story):
    path, _, beginning = story.partition("::")
    body = ast.parse((checkout / "tests" / path).read_text()).body
    (test,) = (node for node in body if isinstance(node, ast.FunctionDef) and node.name.startswith(beginning))
    of_file = [node for node in body if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "pytestmark"]
    of_test = [node for node in test.decorator_list if "parametrize" not in ast.unparse(node)]
    is_left_out = any(re.search(r"\b(slow|soak|skip)\b", ast.unparse(node)) for node in (*of_file, *of_test))
    assert is_left_out == (story in SLOW_STORIES)


def test_a_story_that_leaves_a_verb_out_is_noticed():
    story = "tests/lab/test_migrate_and_drain.py::test_a_node_is_drained_and_used_again"
    assert find_untyped(story, ["kvmha undrain n3", "echo drain "]) == ["drain"]
    assert find_untyped(story, ["kvmha undrain n3", "kvmha drain n3"]) == []
