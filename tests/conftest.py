"""What all tests share: where the checkout is, and where a test may leave something for people to read."""

from __future__ import annotations

from pathlib import Path

import pytest

pytest.register_assert_rewrite("tests.zoo.keeper", "tests.zoo.copies", "tests.zoo.restores", "tests.zoo.one_node")

pytest_plugins = ["tests.allowed_skips"]

CHECKOUT = Path(__file__).resolve().parent.parent

SYSTEM_FILES = {
    "backup_job", "backup_proof", "backup_run", "dnf_and_zypper", "drbd_check_remedies", "drill_rules", "drill_space",
    "floating_ip_drills", "import_conversion", "import_sources", "link_frames", "lost_storage", "movability",
    "node_files", "shipped_logs", "stalled_ceph", "status_generated", "xstate",
}  # fmt: skip
"""The files of tests/contract that need root, daemons or a lab's image. So does the fixture of backups, workplace."""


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
    """Give the mark ``system`` to the tests that ./dev test --quick leaves out."""
    for item in items:
        is_listed = item.path.parent.name == "contract" and item.path.stem.removeprefix("test_") in SYSTEM_FILES
        if is_listed or "workplace" in item.fixturenames:
            item.add_marker(pytest.mark.system)
