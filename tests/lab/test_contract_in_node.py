"""The contract tests whose tools only a node has: pcs, crmsh, and the daemons whose files kvmha writes."""

from __future__ import annotations

import importlib.util
import os
import shutil

import pytest

from tests.runner.marks import list_marked

pytestmark = pytest.mark.covers(
    "kvmha/cluster/check/", "kvmha/cluster/description/", "kvmha/tools/", "kvmha/tools/network/", "cluster-templates/"
)

PYTEST = ("pytest", "_pytest", "py", "pluggy", "iniconfig", "packaging", "pygments", "pytest_timeout")
"""What pytest consists of; all of it is Python alone, and so runs with the node's interpreter."""

PYTEST_ARGV = (
    "env", "--chdir=/root/checkout", "PYTHONPATH=libraries", "python3", "-m", "pytest",
    "-p", "no:cacheprovider", "-p", "no:tests.sim.plugin", "-p", "pytest_timeout", "-rs", "-q", "-m",
)  # fmt: skip
"""To be followed by the marks and files of what is to run, in a node that copy_into has prepared."""

TIMEOUT_S = 1800
"""For all of them together, on a machine that has other work: nothing hangs, as each test has its own in the node."""

REMEDIES = "tests/contract/test_check_remedies.py"
NEEDED = tuple(path for path in list_marked("pacemaker_tools") if path != REMEDIES)


def copy_into(root: str, checkout: str) -> None:
    """Put the checkout and pytest into a node, whose files are seen below ``root``."""
    place = f"{root}/root/checkout"
    shutil.rmtree(place, ignore_errors=True)
    for name in ("agents", "kvmha", "cluster-templates", "tests"):
        shutil.copytree(f"{checkout}/{name}", f"{place}/{name}", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(f"{checkout}/pyproject.toml", place)
    for name in PYTEST:
        found = importlib.util.find_spec(name)
        assert found is not None, name
        if found.submodule_search_locations:
            shutil.copytree(os.path.dirname(found.origin), f"{place}/libraries/{name}")
        else:
            shutil.copy(found.origin, f"{place}/libraries/{name}.py")


@pytest.mark.timeout(TIMEOUT_S + 900)
def test_the_contract_tests_pass_with_the_tools_of_a_node(cluster, checkout):
    copy_into(f"/proc/{cluster.lab.leader('n1')}/root", str(checkout))
    done = cluster.run("n1", *PYTEST_ARGV, "in_node and not slow", *NEEDED, timeout=TIMEOUT_S, ok=None)
    assert done.rc == 0, done.out[-6000:] + done.err
    assert " passed" in done.out
    assert skipped(done.out) == []


def skipped(output, *known):
    """Return the skips that have none of the known reasons.

    Not every example has every file, and booth's agent is in a package that the lab does without.
    """
    known = (*known, "this example", "not installed: ocf:pacemaker:booth-site")
    lines = [line for line in output.splitlines() if line.startswith("SKIPPED")]
    return [line for line in lines if not any(word in line for word in known)]


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S + 900)
@pytest.mark.parametrize(
    ("marks", "files"),
    [
        pytest.param("in_node and slow", NEEDED, id="examples"),
        pytest.param("in_node", (REMEDIES,), id="remedies"),
    ],
)
def test_the_long_ones_pass_as_well(cluster, checkout, marks, files):
    copy_into(f"/proc/{cluster.lab.leader('n1')}/root", str(checkout))
    done = cluster.run("n1", *PYTEST_ARGV, marks, *files, timeout=TIMEOUT_S, ok=None)
    assert done.rc == 0, done.out[-6000:] + done.err
    assert skipped(done.out) == []
