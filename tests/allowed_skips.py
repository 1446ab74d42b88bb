"""Green means that it ran: with --strict-skips, which ./dev test gives, a skip fails unless it is listed here."""

from __future__ import annotations

import re

import pytest

IN_A_NODE = (
    "tests/contract/test_aborted_migrations.py",
    "tests/contract/test_adopt_drbd.py",
    "tests/contract/test_check_remedies.py",
    "tests/contract/test_cib_values.py",
    "tests/contract/test_drbd_constraints.py",
    "tests/contract/test_fence_topology_of_a_pair.py",
    "tests/contract/test_guest_order.py",
    "tests/contract/test_held_guests.py",
    "tests/contract/test_metadata.py",
    "tests/contract/test_node_files.py",
    "tests/contract/test_pcs_commands.py",
    "tests/contract/test_placement_check.py",
    "tests/contract/test_shell_migration_uri.py",
    "tests/contract/test_shutdown_hold.py",
    "tests/contract/test_status_stopped.py",
    "tests/contract/test_templates.py",
    "tests/contract/test_text_in_cib.py",
    "tests/contract/test_whatif.py",
    "tests/contract/test_written_cib.py",
)
"""They need Pacemaker and pcs: tests/lab/test_contract_in_node.py runs them in a node, and fails if they skip there.
It runs test_check_remedies.py, which takes minutes, only with --all."""

# The files, the words of the skip, and why it is no gap.
ALLOWED = (
    ("tests/backups/test_files.py", "python3-guestfs is not installed", "brings a kernel; --all installs it"),
    ("tests/backups/test_clone.py", "python3-guestfs is not installed", "brings a kernel; --all installs it"),
    ("tests/unit/lab/test_vagrant.py", "vagrant is not installed", "./dev test --vagrant installs it"),
    ("tests/unit/tools/kubevirt/", "KVMHA_KUBEVIRT_SCHEMA", "the schema is a file of another project"),
    ("tests/contract/test_earlier_releases.py", "has no history", "a shallow clone, or an archive"),
    ("tests/contract/test_packages.py", "not a Git repository", "an archive"),
    ("tests/contract/test_drill_rules.py", "(gawk|busybox) is not installed", "Debian's own awk, mawk, has run"),
    ("tests/contract/test_xstate.py", "processor has no", "it is about processors with AMX"),
    ("tests/contract/test_floating_ip_drills.py", "needs a kernel", "tests/lab/test_floating_ip_links.py has its own"),
    ("tests/lab/", "gets no packages of", "packages for a node come from this machine's own Debian release"),
    ("tests/lab/test_migration_drills.py", "this kernel ends no|no control group", "options of the machine's kernel"),
    ("tests/lab/drbd/", "needs three nodes with DRBD 9|DRBD 8.4 only", "KVMHA_TEST_DRBD_MODULE chooses the version"),
    ("tests/lab/drbd/", "no NFS server|no nftables|neither a watchdog", "KVMHA_TEST_KERNEL chooses the kind of lab"),
)


def is_allowed(test: str, reason: str) -> bool:
    """Tell whether a test, or a file of tests, may skip for this reason."""
    listed = any(test.startswith(files) and re.search(words, reason) for files, words, _why in ALLOWED)
    return listed or test.startswith(IN_A_NODE)


def pytest_addoption(parser):
    parser.addoption("--strict-skips", action="store_true", help="fail on a skip that tests/allowed_skips.py lacks")


def pytest_configure(config):
    if config.getoption("--strict-skips"):
        config.pluginmanager.register(StrictSkips())


class StrictSkips:
    """Turns the report of a skip that is not allowed into a failure."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        return self._judge((yield))

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self):
        return self._judge((yield))

    def _judge(self, report):
        if report.skipped and isinstance(report.longrepr, tuple) and not is_allowed(report.nodeid, report.longrepr[2]):
            report.outcome = "failed"
            report.longrepr = f"{report.longrepr[2]} (let ./dev install it, or list it in tests/allowed_skips.py)"
        return report
