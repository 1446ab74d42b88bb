"""Somebody who may only watch gets the questions of one list, and no secret in their answers."""

from __future__ import annotations

import json
import sys

import pytest

from kvmha.cli import main, watcher
from tests.fakes import FakeHost
from tests.unit.cli.test_change_options import ONLY_READ

FILLED = {"NAME": "web1", "NUMBER": "5"}

HARMLESS = {"--json", "--watch", "--limit", "--guest", "--load"}
"""Options that name no file and start nothing."""


@pytest.mark.parametrize("question", watcher.QUESTIONS)
def test_each_question_is_a_command_that_only_reads(question):
    words = [FILLED.get(word, word) for word in question.split()]
    assert watcher.is_question(words)
    main.make_parser(words).parse_args(words)
    assert {words[0], " ".join(words[:2])} & {*ONLY_READ, "incidents"}
    assert {word for word in words if word.startswith("-")} <= HARMLESS


@pytest.mark.parametrize(
    "line",
    [
        "", "--help", "--ask|status", "--complete|guest", "guest|stop|web1", "guest|console|web1", "log",
        "guest|show|web1", "guest|show|--xml|--json", "guest|show|web1|--json|--xml", "status|--js", "status --json",
        "status|--html|/etc/x", "status|--json|--cib|/etc/x", "whatif|kill|--svg=x|--json", "incidents|--write",
        "incidents|--w", "incidents|../x", "incidents|/etc/x", "incidents|a\n", "incidents|", "incidents|@x",
        "backup|list|--repository=x|--json", "backup|files|web1|/", "tasks|--limit|-1|--json", "cluster|show",
    ],
)  # fmt: skip
def test_anything_else_is_refused_before_it_is_parsed(line, capsys):
    assert main.main(["--ask", *(line.split("|") if line else ())], FakeHost()) == 2
    out, err = capsys.readouterr()
    assert (out, err.startswith("kvmha: you may only watch"), "\n    status --json\n" in err) == ("", True, True)


def test_an_answer_has_no_definition_no_password_and_no_login(capsys):
    def run(_words):
        nodes = [{"attributes": {"ipmi_password": "example", "rack": "3"}, "passwords": {"vnc": ["example"]}}]
        values = {"xml": "<a>example</a>", "nodes": nodes, "token_s": 5, "from": "https://h/example?a"}
        print(json.dumps(values, indent=2))
        print("kvmha: rest:http://me:example@h:8000/ does not answer", file=sys.stderr)
        return 1

    assert watcher.answer(["status", "--json"], run) == 1
    out, err = capsys.readouterr()
    nodes = [{"attributes": {"ipmi_password": "...", "rack": "3"}, "passwords": {"vnc": ["..."]}}]
    assert json.loads(out) == {"nodes": nodes, "token_s": 5, "from": "https://h/..."}
    assert err == "kvmha: rest:http://...@h:8000/ does not answer\n"
