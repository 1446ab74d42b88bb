"""What plain pytest runs, and which tests have their turn in CI."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from tests.guards.catalogue import read_guards
from tests.runner import share, tiers

SAMPLE = """\
import pytest

@pytest.mark.parametrize("number", range(3))
def test_ordinary(number): pass

@pytest.mark.slow
@pytest.mark.parametrize("number", range(3))
def test_slow(number): pass
"""


@pytest.fixture
def run_pytest(checkout, tmp_path):
    """Run pytest with the project's configuration on six unit tests and six of a lab; return those that passed."""
    for folder in ("unit", "lab"):
        (tmp_path / "tests" / folder).mkdir(parents=True)
        (tmp_path / "tests" / folder / "test_sample.py").write_text(SAMPLE)
    for name in ("pyproject.toml", "tests/conftest.py"):
        shutil.copy(checkout / name, tmp_path / name)
    (tmp_path / "tests/__init__.py").write_text(f"__path__.append({str(checkout / 'tests')!r})")

    def run(*words):
        argv = (sys.executable, "-m", "pytest", "-rp", *words)
        env = {"PYTHONPATH": str(checkout), "PYTEST_XDIST_AUTO_NUM_WORKERS": "1"}
        done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        passed = [line.split()[1] for line in done.stdout.splitlines() if line.startswith("PASSED")]
        return [test.partition("[")[0] for test in passed]

    return run


def test_pytest_starts_no_lab_unless_it_is_named(run_pytest):
    assert run_pytest() == 3 * ["tests/unit/test_sample.py::test_ordinary"]
    assert run_pytest("tests/lab") == 3 * ["tests/lab/test_sample.py::test_ordinary"]


def test_a_share_is_drawn_from_the_tests_that_the_marks_leave(run_pytest):
    passed = run_pytest("-p", "tests.runner.share", "--share=2+1", "-m", "not quick")
    assert passed.count("tests/lab/test_sample.py::test_ordinary") == 2
    assert len(passed) == 3


def test_the_tests_of_all_guards_are_quick_and_other_stories_are_not():
    assert all(tiers.is_quick(test, set()) for guard in read_guards() for test in guard.test_ids)
    assert not tiers.is_quick("tests/sim/test_verbs.py::test_chosen_crash_points[drain n2]", set())
    assert not tiers.is_quick("tests/unit/test_a.py::test_b", {"system"})


@pytest.mark.parametrize("listed", [*tiers.SIMULATED, *tiers.PUSHED_DOWN])
def test_what_is_listed_exists(checkout, listed):
    file, _, name = listed.partition("::")
    assert f"def {name or 'test_'}" in (checkout / file).read_text()


@pytest.mark.parametrize("first_seed", [0, 1, 17])
def test_each_test_has_its_turn_in_one_round(first_seed):
    tests = [f"test_{number}" for number in range(50)]
    turns = [share.choose(tests, 7, first_seed + turn) for turn in range(8)]
    assert {len(turn) for turn in turns} == {7}
    assert set().union(*turns) == set(tests)
    assert share.choose(reversed(tests), 7, first_seed) == turns[0]


def test_a_file_of_long_tests_gets_no_turn():
    tests = ["tests/a.py::one", "tests/b.py::one", "tests/b.py::two"]
    assert share.find_long_files(tests, {"tests/": share.LONGEST_S + 1}) == {"tests/a.py"}
