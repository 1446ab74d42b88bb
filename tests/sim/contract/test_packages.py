"""The played apt and dpkg beside the real ones, which have a root of their own: an update learns the same from both."""

from __future__ import annotations

import hashlib
import shutil

import pytest

from kvmha.errors import UserError
from kvmha.features.update import node_packages
from kvmha.host import CommandFailed, Host
from kvmha.tools.packages import apt
from tests.sim.tools import packages
from tests.sim.world import World

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(shutil.which("apt-get") is None, reason="no apt-get"),
    pytest.mark.covers("kvmha/policy/", "tests/sim/tools/"),
]

INSTALL = "".join(line for line in apt.INSTALL.splitlines(True) if "systemctl" not in line)


class Real:
    def __init__(self, folder):
        self.host = Host()
        self.folder = folder
        state = folder / "root/var/lib/dpkg"
        for name in ("lists/partial", "cache/archives/partial", "none", state / "updates", "root/var/log"):
            (folder / name).mkdir(parents=True)
        installed = (
            self._describe(*package) + "Status: install ok installed\n\n" for package in packages.AT_FIRST.items()
        )
        (state / "status").write_text("".join(installed))
        (folder / "sources").write_text(f"deb [trusted=yes] file:{folder} ./\n")
        settings = {
            "Dir::State": folder, "Dir::State::status": state / "status", "Dir::State::lists": folder / "lists",
            "Dir::Cache": folder / "cache", "Dir::Log": folder, "Dir::Etc::sourcelist": folder / "sources",
            "DPkg::Options::": f"--root={folder}/root",
            **{f"Dir::Etc::{name}": folder / "none" for name in ("sourceparts", "parts", "preferencesparts")},
        }  # fmt: skip
        (folder / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))
        self.env = {
            "APT_CONFIG": f"{folder}/apt.conf", "DPKG_ROOT": f"{folder}/root", "DPKG_ADMINDIR": str(state),
            "DPKG_FORCE": "not-root,script-chrootless",
        }  # fmt: skip

    @staticmethod
    def _describe(name, version):
        return f"Package: {name}\nArchitecture: all\nVersion: {version}\nMaintainer: nobody\nDescription: none\n"

    def offer(self, version, *, is_broken=False):
        control = self.folder / "package/DEBIAN"
        package = self.folder / f"{version}.deb"
        self.host.write(f"{control}/control", self._describe("tzdata", version))
        self.host.write(f"{control}/postinst", f"#!/bin/sh\nexit {int(is_broken)}\n", 0o755)
        self.host.run("dpkg-deb", "--build", str(control.parent), str(package), timeout=60)
        content = package.read_bytes()
        file = f"Filename: ./{package.name}\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}\n"
        (self.folder / "Packages").write_text(self._describe("tzdata", version) + file)
        shutil.rmtree(self.folder / "lists")

    def lose_archive(self):
        (self.folder / "sources").write_text(f"deb [trusted=yes] file:{self.folder}/none ./\n")

    def run(self, _node, *argv, **how):
        return self.host.run(*argv, env=self.env, **how)


class Played:
    def __init__(self):
        self.world = World()
        self.host = Host()
        self.world.add_node("n1").power_on()
        self.world.settle()
        self.archive = self.world.part(packages.Archive)

    def offer(self, version, *, is_broken=False):
        self.archive.versions["tzdata"] = version
        self.archive.broken += [("tzdata", version)] * is_broken

    def lose_archive(self):
        self.archive.is_away = True

    def run(self, node, *argv, timeout, ok):
        done = self.world.run(node, *argv)
        if ok and done.rc not in ok:
            raise CommandFailed(done)
        return done


def update(access):
    """Return what is planned, how the installation ends, and what is installed afterwards."""
    node_packages.fetch_lists(access, "n1", apt.MANAGER)
    planned = node_packages.query_updates(access, "n1", apt.MANAGER)
    left_out = node_packages.query_left_out(access, "n1", apt.MANAGER, planned)
    done = access.run("n1", "sh", "-c", f"exec 2>&1\n{INSTALL}", timeout=60, ok=None)
    return (
        planned,
        left_out,
        done.rc,
        apt.find_error(done.out),
        node_packages.query_installed(access, "n1", apt.MANAGER),
    )


def test_an_update_a_broken_package_its_repair_and_an_archive_that_is_away(tmp_path):
    real = Real(tmp_path)
    played = Played()
    codes = []
    for version, is_broken in (("2", False), ("2", False), ("3", True), ("3", True), ("4", False)):
        for access in (real, played):
            access.offer(version, is_broken=is_broken)
        answers = update(real)
        assert update(played) == answers
        codes.append(answers[2])
    assert codes == [0, 0, 100, 100, 0]
    for access in (real, played):
        access.lose_archive()
        with pytest.raises(UserError, match="packages cannot be listed: Failed to fetch"):
            update(access)
