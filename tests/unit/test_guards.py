"""The list of safety guards fits the code and the tests, and its trial counts only a test that fails."""

from __future__ import annotations

import ast
import functools
import re
import shutil

import pytest

from tests.guards.__main__ import try_guards
from tests.guards.catalogue import CHECKOUT, LIST, Guard, read_guards

GUARDS = read_guards()


@pytest.mark.parametrize("guard", GUARDS, ids=lambda guard: guard.name)
def test_a_guard_can_be_removed_and_its_tests_exist(guard):
    guard.remove_from((CHECKOUT / guard.path).read_text())
    assert guard.tests
    for test in guard.test_ids:
        path, *names = test.partition("[")[0].split("::")
        assert (CHECKOUT / path).exists()
        assert [name for name in names if name not in list_definitions(path)] == []


@functools.cache
def list_definitions(path):
    return set(re.findall(r"^\s*(?:def|class) (\w+)", (CHECKOUT / path).read_text(), re.MULTILINE))


def test_no_name_is_in_the_list_twice():
    assert re.findall(r"^([^\s#]+):", LIST.read_text(), re.MULTILINE) == [guard.name for guard in GUARDS]


def list_cited(source):
    """Return the guards that the marks ``slow`` of a file name."""
    calls = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
    keywords = (keyword for call in calls if ast.unparse(call.func).endswith("slow") for keyword in call.keywords)
    return [name for keyword in keywords if keyword.arg == "guards" for name in ast.literal_eval(keyword.value)]


def test_slow_tests_cite_only_guards_of_the_list():
    assert list_cited('pytestmark = [pytest.mark.slow(rare="x", guards=("a", "b"))]') == ["a", "b"]
    sources = {path: path.read_text() for path in (CHECKOUT / "tests").rglob("*.py")}
    cited = {(name, path.name) for path, text in sources.items() if "guards=" in text for name in list_cited(text)}
    assert {(name, file) for name, file in cited if name not in {guard.name for guard in GUARDS}} == set()


DOOR = """\
import os

def may_open(is_locked):
    if is_locked:
        return False
    return os.sep
"""

TESTS_OF_DOOR = """\
import pytest
from kvmha import door

def test_locked():
    assert not door.may_open(True)

def test_open():
    assert door.may_open(False)

def test_wrong():
    assert door.may_open(True)

@pytest.mark.slow
def test_slowly():
    assert not door.may_open(True)

def test_skipped_without_it():
    if door.may_open(True):
        pytest.skip()

@pytest.fixture
def locked():
    assert not door.may_open(True)

def test_set_up(locked):
    pass
"""


@pytest.fixture
def project(tmp_path):
    """A small checkout with one guard."""
    shutil.copytree(LIST.parent, tmp_path / "tests/guards")
    (tmp_path / "kvmha").mkdir()
    (tmp_path / "kvmha/__init__.py").touch()
    (tmp_path / "kvmha/door.py").write_text(DOOR)
    (tmp_path / "tests/test_door.py").write_text(TESTS_OF_DOOR)
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = slow\n")
    return tmp_path


def door_guard(name, test, text="if is_locked:", instead="if is_locked*0:"):
    return Guard(name, "a locked door opens", "door.py", text, [f"test_door.py::{test}"], instead)


def test_a_guard_is_noticed_by_a_test_that_fails_without_it(project, capsys):
    # Of the same size, as byte code of the file before would hide it.
    assert try_guards(project, [door_guard("lock", "test_locked", instead="if 0 and 123:")], jobs=1)
    assert capsys.readouterr().out.split()[:3] == ["noticed", "lock", "tests/test_door.py::test_locked"]
    assert (project / "kvmha/door.py").read_text() == DOOR


def test_nothing_else_counts_as_noticed(project, capsys):
    cases = (
        (door_guard("passes", "test_open"), "no test fails, although a locked door opens"),
        (door_guard("slow", "test_slowly"), "is not a quick test"),
        (door_guard("skip", "test_skipped_without_it"), "no test fails"),
        (door_guard("set-up", "test_set_up"), "its tests break"),
        (door_guard("syntax", "test_locked", instead="if:"), "does not compile"),
        (door_guard("collection", "test_locked", "import os", "import no_such"), "its tests break"),
        (door_guard("name", "test_open", "import os", ""), "its tests break"),
        (door_guard("gone", "test_locked", "if is_shut:"), "has its text 0 times"),
    )
    assert not try_guards(project, [guard for guard, _ in cases], jobs=1)
    *lines, total = capsys.readouterr().out.splitlines()
    for (guard, reason), line in zip(cases, lines):
        assert re.match(f"NOT NOTICED +{guard.name} .*{reason}", line)
    assert total.startswith("0 of 8 ")


def test_a_test_that_fails_with_its_guard_proves_nothing(project, capsys):
    assert not try_guards(project, [door_guard("lock", "test_wrong")], jobs=1)
    assert "do not pass with all guards in place" in capsys.readouterr().out
