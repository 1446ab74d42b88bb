"""What real dnf and zypper say of repositories that are made here, with packages that have no files."""

from __future__ import annotations

import shutil
from types import SimpleNamespace

import pytest

from kvmha.errors import UserError
from kvmha.features.update.node_packages import query_installed, query_left_out, query_updates
from kvmha.host import Completed, Host
from kvmha.tools.packages import apt, dnf, zypper

pytestmark = [
    pytest.mark.skipif(
        not all(map(shutil.which, ("dnf", "zypper", "rpmbuild", "createrepo_c"))),
        reason="needs dnf, zypper and rpm's tools",
    ),
    pytest.mark.system,
]

SPEC = "Name: {}\nVersion: {}\nRelease: 1\nSummary: x\nLicense: MIT\nBuildArch: noarch\n{}\n%description\nx\n%files\n"


class System:
    """A root with packages of its own, as a node's access for ``query_updates``."""

    def __init__(self, folder, manager):
        self.folder = folder
        self.manager = manager
        self.name = manager.name
        (folder / "dnf.conf").write_text("[main]\n")
        (folder / "repos").mkdir()
        self.options = {
            "dnf": (
                "--noplugins", f"--config={folder}/dnf.conf", f"--installroot={folder}/root", "--releasever=9",
                f"--setopt=reposdir={folder}/repos",
            ),
            "zypper": ("--root", f"{folder}/root", "--reposd-dir", f"{folder}/repos"),
        }[self.name]  # fmt: skip

    def run(self, _node, *argv, **how):
        program, options = ("rpm", ("--root", f"{self.folder}/root")) if "rpm" in argv else (self.name, self.options)
        place = argv.index(program) + 1
        return Host().run(*argv[:place], *options, *argv[place:], env={"HOME": str(self.folder)}, **how)

    def offer(self, repository, version, *names, line=""):
        path = self.folder / repository
        for name in names:
            (self.folder / "spec").write_text(SPEC.format(name, version, line))
            where = ("--define", f"_topdir {self.folder}/top", "--define", f"_rpmdir {path}")
            Host().run("rpmbuild", "--quiet", "-bb", *where, f"{self.folder}/spec", timeout=120)
        Host().run("createrepo_c", "--quiet", str(path), timeout=120)
        text = f"[{repository}]\nname={repository}\nbaseurl=file://{path}\ngpgcheck=0\nenabled=1\n"
        (self.folder / f"repos/{repository}.repo").write_text(text)
        self.run("n1", *self.manager.refresh, *["--force"] * (self.name == "zypper"), timeout=120)

    def updates(self):
        return query_updates(self, "n1", self.manager)


@pytest.mark.parametrize("manager", [dnf.MANAGER, zypper.MANAGER], ids=lambda manager: manager.name)
def test_updates_of_all_repositories_are_read(tmp_path, manager):
    system = System(tmp_path, manager)
    system.offer("baseos", 1, "glibc", "grub2-tools")
    system.offer("appstream", 1, "vim-common")
    yes = "--assumeyes" if manager is dnf.MANAGER else "--non-interactive"
    system.run("n1", manager.name, yes, "install", "glibc", "grub2-tools", "vim-common", timeout=120)
    assert system.updates() == ()
    system.offer("baseos", 2, "glibc")
    system.offer("appstream", 2, "vim-common")
    assert sorted((each.name, each.version) for each in system.updates()) == [("glibc", "2-1"), ("vim-common", "2-1")]
    assert manager.is_reboot_needed(system.updates())
    assert query_left_out(system, "n1", manager, system.updates()) == ()
    assert query_installed(system, "n1", manager) == dict.fromkeys(("glibc", "grub2-tools", "vim-common"), "1-1")
    if manager is dnf.MANAGER:
        system.offer("baseos", 2, "grub2-tools-efi", line="Obsoletes: grub2-tools < 2")
        assert sorted(each.name for each in system.updates()) == ["glibc", "grub2-tools-efi", "vim-common"]
        (tmp_path / "dnf.conf").write_text("[main]\nexclude=glibc\n")
    else:
        (tmp_path / "root/etc/zypp").mkdir(parents=True, exist_ok=True)
        system.run("n1", "zypper", yes, "addlock", "glibc", timeout=120)
    assert not manager.is_reboot_needed(system.updates())
    assert [each.name for each in query_left_out(system, "n1", manager, system.updates())] == ["glibc"]


@pytest.mark.parametrize(
    ("manager", "code"), [(dnf.MANAGER, 100), (zypper.MANAGER, 0), (apt.MANAGER, 0)], ids=["dnf", "zypper", "apt"]
)
def test_an_answer_that_is_not_understood_is_not_up_to_date(manager, code):
    access = SimpleNamespace(run=lambda _node, *argv, **_how: Completed(argv=argv, rc=code, out="new words\n", err=""))
    with pytest.raises(UserError, match=f"n1: the answer of {manager.name} is not understood: new words"):
        query_updates(access, "n1", manager)
