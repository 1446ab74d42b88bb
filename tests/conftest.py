"""What all tests share: where the checkout is, and where a test may leave something for people to read."""

from __future__ import annotations

import gc
import importlib.util
from pathlib import Path

import pytest

from tests.runner.plans import IN_A_NODE, SYSTEM_FOLDERS

pytest.register_assert_rewrite(
    "tests.zoo.keeper", "tests.zoo.copies", "tests.zoo.devices", "tests.zoo.restores", "tests.zoo.one_node"
)

pytest_plugins = ["tests.allowed_skips", "tests.sim.plugin"]

CHECKOUT = Path(__file__).resolve().parent.parent

SYSTEM_FILES = {
    "backup_job", "backup_proof", "backup_run", "dnf_and_zypper", "drbd_check_remedies", "drill_rules", "drill_space",
    "floating_ip_drills", "import_boots", "import_conversion", "import_sources", "link_frames", "lost_storage",
    "movability", "nsupdate_hook", "page_programs", "shipped_logs", "sites_and_rooms", "stalled_ceph",
    "status_generated", "xstate",
}  # fmt: skip
"""The files of tests/contract that need root, daemons or a lab's image. So does the fixture of backups, workplace."""

# A node that runs contract tests has no Hypothesis.
if importlib.util.find_spec("hypothesis"):
    from hypothesis import HealthCheck, settings

    # Each run draws the same cases. How long they take says more about the machine than about the code.
    settings.register_profile(
        "kvmha", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
    )
    settings.load_profile("kvmha")


def pytest_addoption(parser):
    parser.addoption("--points", type=int, help="how many crash points of each case tests/sim/test_verbs.py tries")


@pytest.fixture(scope="session")
def checkout() -> Path:
    """Return the folder that holds kvmha, agents and setup.cfg."""
    return CHECKOUT


@pytest.fixture(scope="session")
def build() -> Path:
    """Return the folder for what a run leaves behind: logs of failed lab tests, reports."""
    folder = CHECKOUT / "build"
    folder.mkdir(exist_ok=True)
    return folder


@pytest.fixture(autouse=True)
def no_terminal_width(monkeypatch):
    """Keep the width of the terminal, which shells and pytest-xdist export, from wrapping what commands print."""
    monkeypatch.delenv("COLUMNS", raising=False)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Give the mark ``system`` to the tests that ./dev test --quick leaves out, and ``in_node`` to those of pcs."""
    for item in items:
        if "warm_pcs" in item.fixturenames:
            item.add_marker(pytest.mark.in_node)
        if item.get_closest_marker("in_node") and not item.nodeid.startswith(IN_A_NODE):
            raise pytest.UsageError(f"{item.nodeid}: no node would run it (add its file to IN_A_NODE)")
        is_listed = item.path.parent.name == "contract" and item.path.stem.removeprefix("test_") in SYSTEM_FILES
        if is_listed or item.nodeid.startswith(SYSTEM_FOLDERS) or "workplace" in item.fixturenames:
            item.add_marker(pytest.mark.system)


def pytest_collection_finish():
    """Spare the garbage collector the collected tests: it would go through all of them again and again."""
    gc.freeze()
