"""The one call between nodes: its table, its replies, and that no second way comes back."""

from __future__ import annotations

import ast
import importlib
import io
import json
import re
import sys

import pytest

import kvmha
from kvmha.cli import at_node
from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import calls, previous_release
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, CallError, Named, Nothing, OldNodeError
from kvmha.nodes.readiness import READINESS
from kvmha.remedy import about, advise, remedies_of, subject_of
from kvmha.tools import ssh
from tests import replies
from tests.fakes import FakeHost

ECHO = Call("echo", Named, Named)

HELLO = ssh.argv("n2", "kvmha", "drill", "at-node", "hello")

OWN_VERBS = {
    "cluster/state/node_query.py": "--via, whose sudo may allow only the documented verb",
    "features/apply/host_preparation.py": "fence prove on this node",
    "features/drill/effect.py": "a drill types migrate and drain on this node",
    "features/power/node_shutdown.py": "drain on this node",
    "features/power/other_work.py": "drill abort on this node",
    "features/site/link.py": "site answer, which the other site's key allows word for word",
    "features/snapshots/interrupted_restores.py": "snapshot restore on this node",
    "features/update/handover.py": "the user's own command goes on in a service of another node",
    "nodes/calls.py": "the call",
    "nodes/previous_release.py": "the seam",
    "resources/virtual_domain/migration/after_migration.py": "cluster watch on this node",
}
"""The files that start kvmha. All others make a Call."""

PRINT_OR_COMPARE = {"advise", "advise_step", "join", "write", "which", "set", "distribution", "locate_file"}

HIDDEN_OPTIONS = {"--force", "--despite", "--format", "--stdio"}
"""People have typed them for earlier releases, but for the last, which the page in Cockpit gives."""


@pytest.fixture(scope="module")
def sources(checkout):
    root = checkout / "kvmha"
    paths = (path for path in root.rglob("*.py") if path.relative_to(root).parts[0] != "lab")
    return {str(path.relative_to(root)): path.read_text() for path in paths}


def starts_kvmha(node):
    """Tell whether code has the words of a command kvmha, other than to print or to compare them."""
    if isinstance(node, ast.Compare):
        return False
    if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in PRINT_OR_COMPARE:
        return False
    words = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
    return any(
        getattr(word, "value", None) == "kvmha" or ast.unparse(word).startswith("kvmha_path(") for word in words[:-1]
    ) or any(map(starts_kvmha, ast.iter_child_nodes(node)))


def test_only_the_listed_files_start_kvmha(sources):
    named = (path for path, text in sources.items() if '"kvmha",' in text or "kvmha_path(" in text)
    found = {path for path in named if not path.startswith("tools/") and starts_kvmha(ast.parse(sources[path]))}
    assert found == set(OWN_VERBS)


def test_no_verb_has_a_hidden_option_for_another_node(sources):
    lines = (line for text in sources.values() for line in text.splitlines() if "help=argparse.SUPPRESS" in line)
    assert {line.strip() for line in lines if not any(f'"{option}"' in line for option in HIDDEN_OPTIONS)} == set()


def test_the_table_has_each_call_and_its_function(sources):
    assert {name for text in sources.values() for name in re.findall(r'(?m)^\w+ = Call\("([\w-]+)"', text)} == set(
        at_node.CALLS
    )
    for name, module in at_node.CALLS.items():
        importlib.import_module(module)
        assert calls.ANSWERS[name][1].__module__ == module
    assert {*previous_release.SENT, *previous_release.RECEIVED} <= set(at_node.CALLS)


def test_no_request_or_answer_names_a_record_by_its_module():
    """The decoder finds only plain names."""
    modules = {module for name, module in sys.modules.items() if name.startswith("kvmha.")}
    modules |= set(map(importlib.import_module, at_node.CALLS.values()))
    found = (value for module in modules for value in vars(module).values() if isinstance(value, Call))
    records = {record for call in found for record in (call.request, call.answer)}
    assert len(records) > 30
    types = (text for record in records for text in vars(record).get("__annotations__", {}).values())
    assert [text for text in types if re.search(r"\w\.\w", text)] == []


def test_help_loads_nothing_for_calls():
    code = "import sys; from kvmha.cli.main import main\ntry: main(sys.argv[1:])\nfinally: print(*sys.modules)"
    for words in (["--help"], ["guest", "--help"]):
        assert "kvmha.nodes" not in Host().run(sys.executable, "-c", code, *words, timeout=60).out


@pytest.fixture
def ask(monkeypatch, capsys):
    """Return a function that calls n2, where the real command answers with a function."""

    def ask(function):
        def run_there():
            monkeypatch.setattr(sys, "stdin", io.StringIO('{"name": "web1", "of_a_later_release": 1}'))
            code = main(["at-node", ECHO.name], FakeHost())
            return code, f"Welcome!\n{capsys.readouterr().out}", ""

        if function is not None:
            monkeypatch.setitem(at_node.CALLS, ECHO.name, __name__)
            monkeypatch.setitem(calls.ANSWERS, ECHO.name, (Named, function))
        monkeypatch.setattr(at_node, "own_name", lambda _host: "n2")
        host = FakeHost()
        host.commands[replies.argv("n2", ECHO.name)] = run_there
        return ECHO.call(NodeAccess(host, "n1"), "n2", Named(name="web1"), timeout=5.0)

    return ask


def test_an_answer_comes_back_as_a_record_and_has_the_version(ask):
    assert ask(lambda _host, request: request) == Named(name="web1")
    assert json.loads(calls.format_reply(Nothing()))["version"] == kvmha.__version__


def test_a_refusal_keeps_its_subject_and_its_remedy_and_does_not_speak_for_the_whole_command(ask):
    def refuse(_host, request):
        raise UserError(about(request.name, "is running"), advise("kvmha guest stop web1"), is_unchanged=True)

    with pytest.raises(CallError) as raised:
        ask(refuse)
    message = str(raised.value)
    assert (message, subject_of(message)) == ("web1: is running (kvmha guest stop web1)", "web1")
    assert [(remedy.command, remedy.node) for remedy in remedies_of(message)] == [("kvmha guest stop web1", "n2")]
    assert raised.value.is_refusal


def test_a_failure_is_no_refusal(ask):
    def fail(_host, _request):
        raise CommandError(("lvs",), "exited with 5")

    with pytest.raises(CallError, match="lvs exited with 5") as raised:
        ask(fail)
    assert not raised.value.is_refusal


def test_a_node_that_lacks_a_call_is_to_be_upgraded(ask):
    with pytest.raises(OldNodeError, match="upgrade n2 first"):
        ask(None)


@pytest.mark.parametrize(
    ("greeting", "message"),
    [
        ('{"operations": {}}', "upgrade n2 first"),
        ('{"operations": {}, "protocol": 1}', "exited with 2: invalid choice"),
        ((127, "", "kvmha: not found"), "exited with 2: invalid choice"),
    ],
)
def test_without_a_reply_only_the_greeting_tells_the_last_release(greeting, message):
    host = FakeHost()
    host.commands[replies.argv("n2", ECHO.name)] = (2, "", "invalid choice")
    host.commands[HELLO] = greeting
    with pytest.raises(CommandError, match=message):
        ECHO.call(NodeAccess(host, "n1"), "n2", Named(name="web1"), timeout=5.0)


def test_a_node_that_is_away_is_tried_once():
    host = FakeHost()
    host.commands[replies.argv("n2", READINESS.name)] = (255, "", "No route to host")
    with pytest.raises(CommandError, match="No route to host"):
        READINESS.call(NodeAccess(host, "n1"), "n2", Nothing(), timeout=5.0)
    assert len(host.ran) == 1


@pytest.mark.parametrize("words", [[], ["ping", "{"], ["tasks-list", '{"guest": 1}'], ["ping", "{}", "{}"]])
def test_a_wrong_request_is_refused(words):
    assert main(["at-node", *words], FakeHost()) == 2


@pytest.mark.parametrize(
    "line", ["image add at-node", "backup run web1 --json", "drbd promote r1", "fence prove --here", "incidents --json"]
)
def test_what_people_type_is_no_call_of_the_last_release(line):
    assert previous_release.parse_command(line.split()) is None
