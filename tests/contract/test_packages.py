"""The Debian packages pass lintian, those for RHEL and SLES have their files, and pip's wheel does the main job."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

import kvmha

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers("packaging/", "packaging/firewalld/", "packaging/manual/", "packaging/selinux/"),
]

TIMEOUT_S = 600.0

ONLY_DEBIAN = {
    r"/etc/apparmor\.d/.*": "a rule that the profiles of Debian 13 lack",
    r"/usr/share/doc/kvmha(-agents)?/(changelog\.gz|copyright)": "Debian's policy asks for them",
    r"/usr/share/lintian/overrides/kvmha(-agents)?": "what Debian's checker is to pass, and why",
    r"/usr/lib/ocf/resource\.d/kvmha/\w+": "links in the RPM, which an upgrade changes last; dpkg diverts them instead",
    r"LIBRARY/kvmha-[\d.]+\.dist-info/.*": "what pip's tools write about a package",
}

ONLY_RPM = {
    r"/usr/share/licenses/kvmha(-agents)?-[\d.]+/LICENSE": "where RPM packages have their license",
    r"/usr/share/kvmha/agents/\w+": "what the links of the agents lead to",
    r"LIBRARY/kvmha-[\d.]+\.egg-info/.*": "what setuptools writes about a package, which is all that RHEL 9 has",
}

OTHER_CONTENT = {
    "/usr/bin/kvmha": "the start script, which each packaging tool writes in its own way",
}

RHEL = (
    "iproute procps-ng python3 python3-jinja2 python3-libvirt python3-lxml python3-psutil python3-pyyaml python3-rich"
)
SLES = "iproute2 procps {0} {0}-Jinja2 {0}-lxml {0}-psutil {0}-PyYAML {0}-rich"

SYSTEMS = {
    "el9": ("3.9", f"{RHEL} python(abi) = 3.9"),
    "el10": ("3.12", f"{RHEL} python(abi) = 3.12"),
    "sle15": ("3.11", SLES.format("python311")),
    "sle16": ("3.13", SLES.format("python313") + " python313-libvirt-python"),
}
"""The Python of each system, and its names."""

SYSTEM_SPEC = """\
Name: system
Version: 1
Release: 1
Summary: x
License: MIT
BuildArch: noarch
Provides: /bin/sh /usr/sbin/useradd {}
%description
x
%files
"""

DNF_OPTIONS = (
    '--assumeyes --noplugins --config=dnf.conf --installroot="$PWD/root" --releasever=9 --setopt=reposdir="$PWD/none" '
    "--setopt=tsflags=test install"
)
ZYPPER_OPTIONS = '--non-interactive --root "$PWD/root" install --dry-run'


def run(*argv: object, cwd: Path | str = "/") -> str:
    """Run a command and return its output; what it says to an error is the test's message."""
    # A checkout may belong to somebody else than root.
    git = {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "safe.directory", "GIT_CONFIG_VALUE_0": "*"}
    done = subprocess.run(
        list(map(str, argv)), cwd=cwd, capture_output=True, text=True, timeout=TIMEOUT_S, env={**os.environ, **git},
        check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return done.stdout


def normalized(path: str) -> str:
    """Return a path with one name for the folder of Python's libraries, which Debian calls dist-packages."""
    return re.sub(r"^/usr/lib/python3[.\d]*/(dist|site)-packages", "LIBRARY", path)


def link_target(link: str, target: str) -> str:
    """Return the whole path that a link leads to; Debian's are relative."""
    return normalized(os.path.normpath(os.path.join(os.path.dirname(link), target)))


def debian_files(package: Path, folder: Path) -> dict[str, tuple[bool, str]]:
    """Return whether each file can be executed, and the hash of its content; that of a link is its target."""
    run("sh", "-c", 'dpkg-deb --fsys-tarfile "$0" > "$1"', package, folder / "files.tar")
    files = {}
    with tarfile.open(folder / "files.tar") as archive:
        for member in archive:
            if member.issym():
                files[normalized(member.name[1:])] = (True, link_target(member.name[1:], member.linkname))
            elif member.isfile():
                content = archive.extractfile(member)
                assert content is not None
                digest = hashlib.sha256(content.read()).hexdigest()
                files[normalized(member.name[1:])] = (bool(member.mode & 0o111), digest)
    return files


def rpm_files(package: Path) -> dict[str, tuple[bool, str]]:
    """Return the same of an RPM."""
    listing = run("rpm", "-qp", "--qf", r"[%{FILEMODES:perms}|%{FILENAMES}|%{FILEDIGESTS}|%{FILELINKTOS}\n]", package)
    files = {}
    for line in listing.splitlines():
        mode, path, digest, target = line.split("|")
        # Files that the package only owns are made by its scripts.
        if not mode.startswith("d") and not path.startswith("/usr/lib/ocf/resource.d/"):
            files[normalized(path)] = ("x" in mode, digest or link_target(path, target))
    return files


def unexplained(paths: set[str], reasons: dict[str, str]) -> list[str]:
    return sorted(path for path in paths if not any(re.fullmatch(pattern, path) for pattern in reasons))


@pytest.fixture(scope="module")
def rpms(checkout):
    """The folder with the RPMs."""
    run("./dev", "rpm", cwd=checkout)
    return checkout / "dist"


@pytest.mark.usefixtures("rpms")
def test_the_rpm_has_what_the_debian_package_has(checkout, tmp_path):
    run("./dev", "deb", cwd=checkout)
    version = kvmha.__version__
    debian = debian_files(checkout / f"dist/kvmha_{version}_all.deb", tmp_path)
    rhel = rpm_files(checkout / f"dist/kvmha-{version}-1.el9.noarch.rpm")
    sles = rpm_files(checkout / f"dist/kvmha-{version}-1.sle15.noarch.rpm")
    assert set(rhel) == set(sles)
    for system in ("el10", "sle16"):
        assert set(rpm_files(checkout / f"dist/kvmha-{version}-1.{system}.noarch.rpm")) == set(rhel)
    lab = debian_files(checkout / f"dist/kvmha-lab_{version}_all.deb", tmp_path)
    lab = {path: file for path, file in lab.items() if not path.startswith("/usr/share/doc/kvmha-lab/")}
    assert lab == rpm_files(checkout / f"dist/kvmha-lab-{version}-1.el9.noarch.rpm")
    assert "LIBRARY/kvmha/lab/lab.py" in set(lab) - set(debian)
    page = debian_files(checkout / f"dist/cockpit-kvmha_{version}_all.deb", tmp_path)
    page = {path: file for path, file in page.items() if not path.startswith("/usr/share/doc/")}
    assert page == rpm_files(checkout / f"dist/cockpit-kvmha-{version}-1.el9.noarch.rpm")
    assert "/usr/share/cockpit/kvmha/main.js" in page
    assert "LIBRARY/kvmha/cli/main.py" in rhel
    hook = hashlib.sha256((checkout / "packaging/libvirt-hook/kvmha").read_bytes()).hexdigest()
    agents = debian_files(checkout / f"dist/kvmha-agents_{version}_all.deb", tmp_path)
    assert agents["/etc/libvirt/hooks/qemu.d/kvmha"] == (True, hook)
    assert "/usr/share/man/man7/ocf_kvmha_VirtualDomain.7.gz" in agents
    assert [path for path in agents if path in debian or path.endswith((".service", ".timer", ".path"))] == []
    assert list_differing(debian, rhel) == set(OTHER_CONTENT)
    assert list_differing(agents, rpm_files(checkout / f"dist/kvmha-agents-{version}-1.el9.noarch.rpm")) == set()


def list_differing(debian, rhel):
    """Assert that two packages have the same paths, and return those whose content differs."""
    assert unexplained(set(debian) - set(rhel), ONLY_DEBIAN) == []
    assert unexplained(set(rhel) - set(debian), ONLY_RPM) == []
    both = set(rhel) & set(debian)
    return {path for path in both if rhel[path] != debian[path]}


def test_lintian_has_no_error_and_no_warning(checkout):
    if not shutil.which("lintian"):
        pytest.skip("needs lintian")
    run("./dev", "deb", cwd=checkout)
    packages = sorted(checkout.glob(f"dist/*_{kvmha.__version__}_all.deb"))
    assert run("lintian", "--no-cfg", "--fail-on", "error,warning", *packages, cwd=checkout) == ""


@pytest.mark.system
@pytest.mark.parametrize("system", SYSTEMS)
def test_the_manuals_command_finds_all_that_the_rpms_of_a_system_require(checkout, rpms, tmp_path, system):
    """The system is one package that provides the names. Nothing is installed: the scripts would need a shell.

    dnf wants root even for that.
    """
    python, provided = SYSTEMS[system]
    (tmp_path / "system.spec").write_text(SYSTEM_SPEC.format(provided))
    run("rpmbuild", "-bb", f"--define=_topdir {tmp_path}", tmp_path / "system.spec")
    root = tmp_path / "root"
    run("rpm", "--root", root, "--install", *tmp_path.glob("RPMS/noarch/*.rpm"))
    for package in rpms.glob(f"*-{kvmha.__version__}-1.{system}.noarch.rpm"):
        shutil.copy(package, tmp_path)
    (tmp_path / "dnf.conf").write_text("[main]\n")
    manager, options = ("dnf", DNF_OPTIONS) if system.startswith("el") else ("zypper", ZYPPER_OPTIONS)
    (arguments,) = re.findall(rf"`{manager} install ([^`]+)`", (checkout / "docs/tested.md").read_text())
    output = run("sh", "-c", f"{manager} {options} {arguments}", cwd=tmp_path)
    assert "kvmha-agents" in output
    (agents,) = tmp_path.glob("kvmha-agents-*.rpm")
    assert f"/usr/lib/python{python}/site-packages/kvmha/host/__init__.py" in run("rpm", "-qpl", agents)
    assert "/usr/lib/firewalld/services/kvmha.xml" in run("rpm", "-qpl", agents)
    first_line = run("sh", "-c", 'rpm2cpio "$0" | cpio -i --to-stdout "*/agents/DRBD" | sed -n 1p', agents)
    assert first_line == f"#!/usr/bin/python{'3' if manager == 'dnf' else python} -IS\n"


@pytest.mark.usefixtures("rpms")
def test_both_rpms_replace_the_one_that_had_the_lab(checkout):
    for name in ("kvmha", "kvmha-lab"):
        package = checkout / f"dist/{name}-{kvmha.__version__}-1.el9.noarch.rpm"
        assert run("rpm", "-qp", "--obsoletes", package) == "kvmha < 0.2.0\n"


@pytest.fixture(scope="module")
def pip_installation(checkout, tmp_path_factory) -> Path:
    """The folder of a virtual environment with the wheel that pip builds from the last commit."""
    if not (checkout / ".git").exists():
        pytest.skip("not a Git repository: the checkout")
    folder = tmp_path_factory.mktemp("pip")
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", folder, f"git+file://{checkout}")
    run("/usr/bin/python3", "-m", "venv", "--system-site-packages", folder / "venv")
    run(folder / "venv/bin/pip", "install", *folder.glob("*.whl"))
    return folder / "venv"


def test_a_wheel_does_the_main_job_from_another_folder(pip_installation, tmp_path):
    command = pip_installation / "bin/kvmha"
    templates = pip_installation / "share/kvmha/cluster-templates"
    assert "0 errors" in run(command, "cluster", "check", templates / "two-node/cluster.yaml", cwd=tmp_path)
    run(command, "cluster", "render", templates / "two-node/cluster.yaml", "--out", "out", cwd=tmp_path)
    assert "VirtualDomain" in (tmp_path / "out/cib.xml").read_text()


def test_a_wheel_renders_a_report(pip_installation, tmp_path):
    code = "from kvmha.actions.status.status_page import *; print(format_page(PageContent(node='n1', at=0.0)))"
    assert "Pacemaker does not answer on n1" in run(pip_installation / "bin/python", "-c", code, cwd=tmp_path)


def test_a_wheel_tells_type_checkers_that_it_has_annotations(pip_installation):
    assert list(pip_installation.glob("lib/*/site-packages/kvmha/py.typed"))


def test_a_wheel_has_agents_and_services_to_link(pip_installation, tmp_path):
    command = (pip_installation / "bin/kvmha", "install-agents", "--root", tmp_path)
    run(*command)
    agent = tmp_path / "usr/lib/ocf/resource.d/kvmha/VirtualDomain"
    assert '<resource-agent name="VirtualDomain"' in run(agent, "meta-data")
    assert (tmp_path / "usr/local/lib/systemd/system/timers.target.wants/kvmha-backup.timer").is_file()
    assert (tmp_path / "etc/libvirt/hooks/qemu.d/kvmha").lstat().st_mode == 0o100755
    assert "kvmha cluster" in run(tmp_path / "usr/bin/kvmha", "cluster", "--help")
    assert run(*command).endswith("all links exist\n")
    run(*command, "--remove")
    assert [path for path in tmp_path.rglob("*") if not path.is_dir()] == []
