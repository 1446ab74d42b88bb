"""What a node would install, by what its package manager says."""

from __future__ import annotations

import pytest

from kvmha.cli.maintenance.update_lines import plan_lines
from kvmha.errors import UserError
from kvmha.features.update import node_packages, plan
from kvmha.nodes.access import NodeAccess
from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.tools import ssh
from kvmha.tools.packages import apt
from kvmha.tools.systemd import systemctl
from tests.fakes import FakeHost

KERNEL = "Inst linux-image-6.1.0-41-amd64 (6.1.158-1 Debian:12 [amd64])\n"
SUMMARY = "{} upgraded, 0 newly installed, 0 to remove and 0 not upgraded.\n"
SHELL = "Inst bash [5.2.15-2+b8] (5.2.15-2+b13 Debian:12 [amd64])\n"


@pytest.fixture
def node():
    """A Debian node that is up to date, seen from another one: what it answers, by the command's first words."""
    host = FakeHost()
    answers = {
        "ls": "/var/lib/dpkg/status\n", "refresh": "", "list": "", "all": "", "reboot": (1, "", ""), "boot": "",
        "space": "400\n90\ttotal\n",
    }  # fmt: skip
    commands = {
        "ls": ("ls", "-d", *(manager.found_by for manager in node_packages.MANAGERS)),
        "refresh": (*node_packages.ENGLISH, *apt.MANAGER.refresh),
        "list": (*node_packages.ENGLISH, *apt.MANAGER.list_updates),
        "all": (*node_packages.ENGLISH, *apt.MANAGER.list_all),
        "reboot": ("sh", "-c", node_packages.REBOOT_CHECK),
        "boot": systemctl.BOOT_TIME,
        "space": ("sh", "-c", node_packages.BOOT_SPACE),
    }
    for name, argv in commands.items():
        host.commands[ssh.argv("n2", *argv)] = lambda name=name: answer(name)

    def answer(name):
        return SUMMARY.format(answers[name].count("[5.")) + answers[name] if name in ("list", "all") else answers[name]

    def plan_node(**changes):
        answers.update(changes)
        return plan.plan_packages(NodeAccess(host, "n1"), "n2")

    return plan_node


def test_a_node_without_updates_is_left_alone(node):
    planned = node()
    assert planned.is_up_to_date
    assert planned.seconds == 0


def test_a_node_with_packages_that_are_left_out_is_not_called_up_to_date(node):
    assert list(plan_lines([node(all=SHELL)], ())) == [
        "n2: nothing can be installed",
        "    left out (held, excluded, phased, or in conflict with another package): bash 5.2.15-2+b13",
    ]


def test_packages_a_kernel_and_the_time_of_the_last_boot_are_counted(node):
    without = node(list=SHELL)
    assert without.updates == (PackageUpdate(name="bash", version="5.2.15-2+b13", installed="5.2.15-2+b8"),)
    assert not without.needs_reboot
    boot = "Startup finished in 1min 2.100s (firmware) + 7.900s (userspace) = 1min 10s \ngraphical.target reached\n"
    with_kernel = node(list=SHELL + KERNEL, boot=boot)
    assert with_kernel.needs_reboot
    assert with_kernel.boot_s == 70
    assert with_kernel.seconds > without.seconds + 70


def test_a_reboot_that_was_put_off_is_done_also_without_updates(node):
    planned = node(reboot="")
    assert planned.needs_reboot
    assert not planned.is_up_to_date


def test_a_kernel_that_does_not_fit_into_boot_is_refused_and_other_packages_are_not(node):
    assert node(list=SHELL, space="3\n90\ttotal\n").problems == ()
    problem = "/boot: 3 MiB free, and a kernel takes 90 (remove old kernels there)"
    assert node(list=KERNEL, space="3\n90\ttotal\n").problems == (problem,)
    assert node(list=KERNEL, space="3\n0\ttotal\n").problems == ()


def test_a_repository_that_is_away_is_named(node):
    error = "W: Old lists\nE: Failed to fetch http://deb.example.org  Connection refused\nE: Some index files failed\n"
    with pytest.raises(UserError, match=r"^n2: packages cannot be listed: Failed to fetch http://deb\.example\.org"):
        node(refresh=(100, "", error))


def test_a_node_with_another_package_manager_is_refused(node):
    with pytest.raises(UserError, match=r"n2: no package manager found \(expected one of apt, zypper, dnf\)"):
        node(ls=(2, "", "ls: cannot access"))
