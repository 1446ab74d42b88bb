"""The parts of a release's run, and how long their results stand."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.runner import changes, parts, plans, release

HOUR_S = 3600
QUICK_S = 12 * 60
VERSIONS = [release.DEBIAN_TESTING, *release.PYTHONS]


@pytest.fixture
def tested(tmp_path):
    """A checkout on whose commit all parts have passed."""
    script = """git init -q; git config user.name a; git config user.email a@example.org; git config commit.gpgsign no
    mkdir -p tests/runner; git commit -qm first --allow-empty"""
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    for part in release.PARTS:
        release.record(tmp_path, part, changes.run_git(tmp_path, "rev-parse", "HEAD"))
    return tmp_path


def list_due(tested, checkout):
    files = plans.list_test_files(checkout)
    return [part for part in release.PARTS if release.find_reason_to_run(tested, part, files)]


@pytest.mark.parametrize(
    ("path", "due"),
    [
        ("docs/drbd.md", []),
        ("cockpit/main.js", ["simulation", "verbs"]),
        ("kvmha/resources/drbd/stop.py", ["simulation", "verbs", "pair", "pair-faults", *VERSIONS]),
        ("setup.cfg", VERSIONS),
        ("tests/lab/drbd/test_pair_migrations.py", ["pair-faults"]),
        ("vagrant/README.md", ["verbs", "vagrant", "vagrant-by-hand"]),
    ],
)
def test_a_result_stands_until_something_changes_that_is_mapped_to_its_part(tested, checkout, path, due):
    (tested / path).parent.mkdir(parents=True, exist_ok=True)
    (tested / path).touch()
    assert list_due(tested, checkout) == due


@pytest.mark.parametrize("commit", [None, "0123456789ab"])
def test_no_result_stands_after_a_failure_or_from_another_history(tested, checkout, commit):
    release.record(tested, "pair", commit)
    assert list_due(tested, checkout) == ["pair"]


def test_the_oldest_python_that_the_package_accepts_and_that_of_development_have_their_parts(checkout):
    oldest = re.search(r"python_requires = >=(\S+)", (checkout / "setup.cfg").read_text())[1]
    assert [*release.PYTHONS.values()] == [oldest, (checkout / ".python-version").read_text().strip()]
    install, quick, types = plans.list_stages(release.plan_part("python-3.9", []))
    assert (install.argv[-3:], install.is_unprivileged) == (("./dev", "python", "3.9"), False)
    assert "./dev test --python 3.9 " in " ".join(quick.argv)
    assert quick.is_unprivileged
    assert {"mypy", "--python-version=3.9"} <= {*types.argv}


def test_the_main_story_runs_on_debian_testing():
    image, _package, story = plans.list_stages(release.plan_part("debian-testing", []))
    assert image.argv[-1] == "forky"
    assert {"KVMHA_TEST_SUITE=forky", plans.MAIN_STORY} <= {*story.argv}


def test_by_the_table_each_part_fits_an_hour_and_all_fit_four(checkout):
    seconds = parts.weigh_all(checkout)
    sums = [sum(seconds[file] for file in files) for files in release.STORIES.values()]
    sums += [seconds[plans.MAIN_STORY], *[QUICK_S] * len(release.PYTHONS)]
    assert max(sums) < HOUR_S
    # The table has no times for the parts "simulation" and "verbs".
    assert sum(sums) < 3.25 * HOUR_S
