"""Green means that it ran: with --strict-skips, which ./dev test gives, a skip fails unless it is listed here."""

from __future__ import annotations

import re

import pytest

# The files, the words of the skip, and why it is no gap.
ALLOWED = (
    ("tests/backups/test_files.py", "python3-guestfs is not installed", "brings a kernel; --all installs it"),
    ("tests/backups/test_clone.py", "python3-guestfs is not installed", "brings a kernel; --all installs it"),
    ("tests/contract/test_guest_ports.py", "Open vSwitch is not installed", "--all installs it"),
    ("tests/unit/lab/test_vagrant.py", "vagrant is not installed", "./dev test --vagrant installs it"),
    ("tests/unit/tools/kubevirt/", "KVMHA_KUBEVIRT_SCHEMA", "the schema is a file of another project"),
    ("tests/contract/test_earlier_releases.py", "has no history", "a shallow clone, or an archive"),
    ("tests/sim/test_mixed_releases.py", "has no history", "a shallow clone, or an archive"),
    ("tests/contract/test_packages.py", "not a Git repository", "an archive"),
    ("tests/contract/test_drill_rules.py", "(gawk|busybox) is not installed", "Debian's own awk, mawk, has run"),
    ("tests/contract/test_metadata.py", "ocf-ra-1.1.rng", "only Debian 13 has it: tests/lab/test_debian_13.py"),
    ("tests/contract/test_templates.py", "this example", "the other examples have it"),
    ("tests/contract/test_xstate.py", "processor has no", "it is about processors with AMX"),
    ("tests/contract/test_floating_ip_drills.py", "needs a kernel", "tests/lab/test_floating_ip_links.py has its own"),
    ("tests/", "no usable KVM", "a virtual machine may have none; docs/tested.md says what has run"),
    ("tests/lab/", "gets no packages of", "packages for a node come from this machine's own Debian release"),
    ("tests/lab/test_migration_drills.py", "this kernel ends no|no control group", "options of the machine's kernel"),
    ("tests/lab/drbd/", "needs three nodes with DRBD 9|DRBD 8.4 only", "KVMHA_TEST_DRBD_MODULE chooses the version"),
    ("tests/lab/drbd/", "no NFS server|no nftables|neither a watchdog", "KVMHA_TEST_KERNEL chooses the kind of lab"),
)


def is_allowed(test: str, reason: str) -> bool:
    """Tell whether a test, or a file of tests, may skip for this reason."""
    return any(test.startswith(files) and re.search(words, reason) for files, words, _why in ALLOWED)


def pytest_addoption(parser):
    parser.addoption("--strict-skips", action="store_true", help="fail on a skip that tests/allowed_skips.py lacks")


def pytest_configure(config):
    if config.getoption("--strict-skips"):
        config.pluginmanager.register(StrictSkips())


class StrictSkips:
    """Turns the report of a skip that is not allowed into a failure."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        report = yield
        # tests/lab/test_contract_in_node.py fails if such a test skips there too.
        return report if item.get_closest_marker("in_node") else self._judge(report)

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self):
        return self._judge((yield))

    def _judge(self, report):
        if report.skipped and isinstance(report.longrepr, tuple) and not is_allowed(report.nodeid, report.longrepr[2]):
            report.outcome = "failed"
            report.longrepr = f"{report.longrepr[2]} (let ./dev install it, or list it in tests/allowed_skips.py)"
        return report
