"""The list of the refusals that no test enters, on a small product."""

from __future__ import annotations

import os

import pytest

from tests.guards import refusals

DOOR = '''\
def open_door(state):
    if state == "locked":
        raise ValueError(
            "is locked"
        )
    if state == "stuck":
        raise ValueError("is stuck")
    if state == "painted":
        raise ValueError("is wet")
    if state is None:
        raise AssertionError("cannot happen")
    return "open"

def key_errors(key):
    """Say what is wrong."""
    errors = []
    if key == "bent":
        errors.append("is bent")
    if key == "master":
        return []
    return errors

def find_obstacles():
    yield "a chair"
'''

TESTS = """\
import subprocess, sys, greenlet, pytest
from kvmha import door

def test_in_a_greenlet():
    with pytest.raises(ValueError):
        greenlet.greenlet(door.open_door).switch("locked")
    assert not door.key_errors("good")

def test_in_a_process():
    assert subprocess.run([sys.executable, "-c", "from kvmha import door; door.open_door('painted')"]).returncode

@pytest.mark.lab
def test_in_a_lab():
    door.open_door("stuck")
"""

LISTED = """\
kvmha/door.py:7: open_door: raise ValueError('is stuck')
kvmha/door.py:18: key_errors: errors.append('is bent')
kvmha/door.py:24: find_obstacles: yield 'a chair'
kvmha/never_loaded.py:1: <module>: raise OSError
no test enters 4 of 7 refusals
"""


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "kvmha").mkdir()
    (tmp_path / "kvmha/__init__.py").touch()
    (tmp_path / "kvmha/door.py").write_text(DOOR)
    (tmp_path / "kvmha/never_loaded.py").write_text("raise OSError")
    (tmp_path / "test_door.py").write_text(TESTS)
    return tmp_path


def assert_refused(capsys, arguments, message):
    with pytest.raises(SystemExit, match="2"):
        refusals.main(arguments)
    assert message in capsys.readouterr().err


def test_a_run_lists_them_and_its_data_count_for_that_source_only(checkout, capsys):
    there = f"--checkout={checkout}"
    assert refusals.main([there]) == 0
    assert capsys.readouterr().out == LISTED
    data = ["--data", *map(str, (checkout / refusals.DATA).glob(".coverage*"))]
    assert refusals.main([there, *data]) == 0
    assert capsys.readouterr().out == LISTED
    assert_refused(capsys, data, "the data have no line of")
    assert_refused(capsys, [there, *data, str(checkout / "missing")], "No such file")
    os.utime(checkout / "kvmha/door.py", (0, os.stat(data[1]).st_mtime + 1))
    assert_refused(capsys, [there, *data], "door.py: has changed since it was measured")


def test_arguments_go_to_pytest_and_its_failure_is_not_hidden(checkout, capsys):
    assert refusals.main([f"--checkout={checkout}", "-m", "lab"]) == 1
    printed = capsys.readouterr()
    assert "is stuck" not in printed.out
    assert "is locked" in printed.out
    assert "pytest has ended with 1" in printed.err
