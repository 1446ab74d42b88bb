"""The parts of ./dev test --release, and whether the result of a part still stands."""

from __future__ import annotations

from tests.runner import changes, plans

PASSED = "tests/runner/passed.txt"
"""The commit on which each part has last passed. It is committed, so that another checkout can go on."""

VERBS = "verbs"
"""The part with all tests on real daemons that are not slow, but for the pair's. Each verb has its story there."""

SIMULATION = "simulation"
"""The part with all other tests that are not slow. Most of its time goes into simulated stories."""

STORIES = {
    "pair": (
        "tests/lab/drbd/test_pair_data.py",
        "tests/lab/drbd/test_pair_late_fencing.py",
    ),
    "pair-faults": ("tests/lab/drbd/test_pair_migrations.py",),
    "upgrade-and-sites": (
        "tests/lab/drbd/test_upgraded_pair.py",
        "tests/lab/test_disaster.py",
    ),
    "guards-and-mishaps": (
        plans.GUARDS,
        "tests/contract/test_packages.py",
        "tests/lab/test_ordinary_work.py",
    ),
    "debian-13": (plans.DEBIAN_13,),
}
"""The other parts, which run the slow tests of their files too. Getting started on the pair is in each run of CI."""

DEBIAN_TESTING = "debian-testing"

PYTHONS = {f"python-{version}": version for version in (plans.OLDEST_PYTHON, "3.15")}
"""The parts with the quick tests on the oldest and the newest Python. The labs have 3.11 and 3.13."""

ON_VAGRANT = {
    "vagrant": ("tests/lab/drbd/test_vagrant_drill.py", "tests/lab/drbd/test_under_kvm.py"),
    "vagrant-by-hand": ("tests/lab/test_vagrant_by_hand.py",),
}
"""The parts that type vagrant/README.md, and run a Linux under KVM. Their time comes on top of the four hours."""

PARTS = (SIMULATION, VERBS, *STORIES, DEBIAN_TESTING, *PYTHONS, *ON_VAGRANT)

SOURCES = dict.fromkeys((DEBIAN_TESTING, *PYTHONS), ("agents/", "handlers/", "kvmha/", "setup.cfg"))
"""These parts are about versions and not about a feature, so any change of the code makes them due."""


def plan_part(part, files):
    """Return the plan of a part."""
    if part in PYTHONS:
        return plans.plan_python(PYTHONS[part])
    if part == DEBIAN_TESTING:
        return plans.plan_debian_testing()
    if part in ON_VAGRANT:
        return plans.plan_vagrant(ON_VAGRANT[part])
    if part == SIMULATION:
        return plans.plan_rootless(files)
    return plans.plan_on_daemons(files) if part == VERBS else plans.plan_all(STORIES[part])


def find_reason_to_run(checkout, part, files):
    """Return why a part has to run, or nothing if its result stands."""
    commit = read_passed(checkout).get(part)
    if commit is None:
        return "it has not passed yet"
    try:
        changes.run_git(checkout, "merge-base", "--is-ancestor", commit, "HEAD")
    except ValueError:
        return f"it has passed on {commit}, which is not in this history"
    stages = plans.list_stages(plan_part(part, files))
    paths = tuple(path for stage in stages for path in plans.list_paths(stage))
    tested = [file for file in files if file.startswith(paths)]
    for path in changes.list_changes(checkout, commit):
        if changes.select_files([path], tested) or path.startswith(SOURCES.get(part, ())):
            return f"{path} has changed since {commit}"
    return ""


def read_passed(checkout):
    """Return the commits by part."""
    path = checkout / PASSED
    return dict(line.split() for line in path.read_text().splitlines()) if path.exists() else {}


def record(checkout, part, commit):
    """Store the commit on which a part has passed; with None, that it has failed."""
    passed = read_passed(checkout) | {part: commit}
    (checkout / PASSED).write_text("".join(f"{name} {passed[name]}\n" for name in PARTS if passed.get(name)))
