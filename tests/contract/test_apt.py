"""What real apt says of a repository that is made here, and of packages that a power cut has left half installed."""

from __future__ import annotations

import fcntl
import shutil
import threading

import pytest

from kvmha.cluster.check.hosts.machine import LEAVE_OUT
from kvmha.errors import UserError
from kvmha.features.update import node_packages
from kvmha.host import Host
from kvmha.tools.packages import apt, unattended_upgrades

OFFERED = "Filename: ./a.deb\nSize: 1\nSHA256: " + 64 * "0" + "\n"
INSTALLED = "Status: install ok installed\n"

pytestmark = pytest.mark.skipif(shutil.which("apt-get") is None, reason="no apt-get")


def describe(name, version, rest):
    return f"Package: {name}\nArchitecture: all\nVersion: {version}\n{rest}Maintainer: nobody\nDescription: none\n\n"


class System:
    """apt with a state of its own, as a node's access."""

    def __init__(self, folder, installed, offered, machine="1"):
        self.host = Host()
        self.folder = folder
        (folder / "status").write_text("".join(describe(*package) for package in installed))
        (folder / "Packages").write_text("".join(describe(name, "2", OFFERED + rest) for name, rest in offered.items()))
        (folder / "sources").write_text(f"deb [trusted=yes] file:{folder} ./\n")
        for name in ("lists/partial", "cache/archives/partial", "none", "updates"):
            (folder / name).mkdir(parents=True)
        settings = {
            "Dir::State": folder, "Dir::State::status": folder / "status", "Dir::State::lists": folder / "lists",
            "Dir::Cache": folder / "cache", "Dir::Etc::sourcelist": folder / "sources", "APT::Machine-ID": 32 * machine,
            **{f"Dir::Etc::{name}": folder / "none" for name in ("sourceparts", "parts", "preferencesparts")},
        }  # fmt: skip
        (folder / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))

    def run(self, _node, *argv, **how):
        return self.host.run(
            *argv, env={"APT_CONFIG": f"{self.folder}/apt.conf", "DPKG_ADMINDIR": str(self.folder)}, **how
        )

    def plan(self):
        """Return the names of what would be installed, and of what is left out."""
        node_packages.fetch_lists(self, "n1", apt.MANAGER)
        updates = node_packages.query_updates(self, "n1", apt.MANAGER)
        left_out = node_packages.query_left_out(self, "n1", apt.MANAGER, updates)
        return sorted(update.name for update in updates), sorted(update.name for update in left_out)


def test_an_update_goes_on_where_a_package_is_there_and_its_dependency_is_not(tmp_path):
    depends = "Depends: kvmha-lib (>= 2)\n"
    installed = [("kvmha-tool", "2", f"Status: install ok unpacked\n{depends}"), ("kvmha-lib", "1", INSTALLED)]
    assert System(tmp_path, installed, {"kvmha-tool": depends, "kvmha-lib": ""}).plan() == (["kvmha-lib"], [])


@pytest.mark.parametrize("machine", "14")
def test_what_is_held_kept_back_or_phased_is_named_and_the_same_on_every_machine(tmp_path, machine):
    installed = [(name, "1", INSTALLED) for name in ("bash", "qemu", "old-tool", "libvirt0")]
    installed += [
        ("pacemaker", "1", "Status: hold ok installed\n"),
        ("gone", "1", "Status: deinstall ok config-files\n"),
    ]
    offered = {"bash": "", "pacemaker": "", "qemu": "Breaks: old-tool\n", "libvirt0": "Phased-Update-Percentage: 50\n"}
    system = System(tmp_path, installed, offered, machine)
    assert system.plan() == (["bash"], ["libvirt0", "pacemaker", "qemu"])
    assert node_packages.query_installed(system, "n1", apt.MANAGER) == dict.fromkeys((*offered, "old-tool"), "1")


def test_lists_that_another_program_has_locked_are_waited_for(tmp_path, monkeypatch):
    system = System(tmp_path, [("bash", "1", INSTALLED)], {"bash": ""})
    with (tmp_path / "lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        monkeypatch.setattr(apt, "LOCK_TIMEOUT_S", 0)
        with pytest.raises(UserError, match="Could not get lock"):
            system.plan()
        monkeypatch.undo()
        threading.Timer(1.0, fcntl.lockf, (lock, fcntl.LOCK_UN)).start()
        assert system.plan() == (["bash"], [])


def test_the_remedy_and_the_file_of_setup_keep_unattended_upgrades_from_the_cluster(tmp_path, monkeypatch, checkout):
    System(tmp_path, [], {})
    monkeypatch.setattr(unattended_upgrades, "APT_PROGRAM", str(tmp_path))

    class Node(Host):
        def run(self, *argv, **how):
            return super().run(*argv, env={"APT_CONFIG": f"{tmp_path}/apt.conf"}, **how)

    assert unattended_upgrades.find_active(Node(), timeout=60) == ()
    (tmp_path / "none/20auto-upgrades").write_text('APT::Periodic::Unattended-Upgrade "1";\n')
    assert unattended_upgrades.find_active(Node(), timeout=60) == ("unattended-upgrades",)
    remedy = LEAVE_OUT["unattended-upgrades"].replace("/etc/apt/apt.conf.d", f"{tmp_path}/none")
    Host().run("sh", "-c", remedy, timeout=60)
    assert unattended_upgrades.find_active(Node(), timeout=60) == ()
    shutil.copy(checkout / "cluster-templates/shared/apt/60kvmha.j2", tmp_path / "none/60kvmha")
    assert unattended_upgrades.find_active(Node(), timeout=60) == ()
