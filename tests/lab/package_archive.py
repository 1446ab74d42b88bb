"""An archive of Debian packages in the lab's own network, for nodes that have no other."""

from __future__ import annotations

import contextlib
import hashlib
import shutil
import sys
from pathlib import Path

import pytest

from kvmha.lab import container

PORT = 8080

SOURCE = "deb [trusted=yes] http://{address}:{port} {suite}\n"

CONTROL = """\
Package: {name}
Version: {version}
Architecture: all
Maintainer: kvmha <kvmha@localhost>
Description: a package without content
"""


class Archive:
    """A folder of packages, which a server of the test shows to the nodes."""

    def __init__(self, host, folder: Path) -> None:
        self.host = host
        self.folder = folder
        self.folder.mkdir(parents=True, exist_ok=True)
        self._publish()

    def add(self, name: str, version: str, *, postinst: str = "") -> Path:
        """Build a package, and put it into the list; ``postinst`` is a shell script that configures it."""
        root = self.folder / "build"
        shutil.rmtree(root, ignore_errors=True)
        (root / "DEBIAN").mkdir(parents=True)
        (root / "DEBIAN/control").write_text(CONTROL.format(name=name, version=version))
        if postinst:
            script = root / "DEBIAN/postinst"
            script.write_text(f"#!/bin/sh\nset -e\n{postinst}\n")
            script.chmod(0o755)
        package = self.folder / f"{name}_{version}_all.deb"
        self.host.run("dpkg-deb", "--root-owner-group", "--build", str(root), str(package), timeout=60)
        shutil.rmtree(root)
        self._publish()
        return package

    def _publish(self) -> None:
        """Write the lists that apt reads (Debian's repository format)."""
        entries = []
        for package in sorted(self.folder.glob("*.deb")):
            name, version, _ = package.name.split("_")
            content = package.read_bytes()
            entries.append(
                f"{CONTROL.format(name=name, version=version)}Filename: ./{package.name}\nSize: {len(content)}\n"
                f"SHA256: {hashlib.sha256(content).hexdigest()}\n"
            )
        packages = "\n".join(entries)
        (self.folder / "Packages").write_text(packages)
        digest = hashlib.sha256(packages.encode()).hexdigest()
        release = f"Date: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n {digest} {len(packages.encode())} Packages\n"
        (self.folder / "Release").write_text(release)


@contextlib.contextmanager
def served(lab, folder: Path, suite: str = "./"):
    """Serve a folder in the lab's network, and have all nodes install from there alone."""
    address = lab.plan.watch_address
    server = ("-m", "http.server", "--bind", address, "--directory", str(folder), str(PORT))
    inside = ("nsenter", f"--net=/run/netns/{lab.plan.netns}")
    pid = lab.host.start(*inside, sys.executable, *server, log="/dev/null")
    try:
        # apt does not connect again to an address that has refused it once, whatever Acquire::Retries says.
        listening = (*inside, "ss", "--no-header", "--listening", "--tcp", f"sport = :{PORT}")
        assert any(lab.host.run(*listening, timeout=30).out for _ in lab.host.poll(120, 0.2)), (
            "the archive is not served"
        )
        for node in lab.plan.nodes:
            lab.write_file(node.name, "/etc/apt/sources.list", SOURCE.format(address=address, port=PORT, suite=suite))
        yield
    finally:
        lab.host.end(pid)


BROUGHT = (
    "libvirt*", "qemu*", "pacemaker*", "corosync*", "pcs", "crmsh", "resource-agents", "fence-agents*", "sbd", "booth*",
    "restic", "nbdkit", "fuse3", "python3-libvirt", "python3-libnbd", "python3-pyfuse3", "python3-prometheus-client",
    "python3-rich", "python3-lxml", "python3-psutil", "virtinst", "xorriso", "dnsmasq-base",
)  # fmt: skip
"""What the lab's image has, and a host that was just installed has not."""

PURGE = """\
set -e
export DEBIAN_FRONTEND=noninteractive
apt-get --yes --quiet purge $(dpkg-query --show --showformat='${db:Status-Status} ${Package}\\n' "$@" 2>/dev/null |
    sed -n 's/^installed //p')
"""

ASK_NOTHING = """\
set -e
echo 'APT::Get::Assume-Yes "true"; Dpkg::Options { "--force-confold"; "--force-unsafe-io"; };' \\
    >/etc/apt/apt.conf.d/99lab
echo 'debconf debconf/frontend select Noninteractive' | debconf-set-selections
"""

# libguestfs recommends a kernel, which a real host has.
FETCH = """\
set -e
cd "$0"
mkdir -p archives/partial
apt-get --quiet --yes --download-only --install-recommends -o Dir::State::status="$0/status" -o Dir::Cache="$0" \\
    -o Debug::NoLocking=true -o APT::Sandbox::User=root install "$@" linux-image-amd64-
cd archives
for name in *%*; do [ ! -e "$name" ] || mv "$name" "$(echo "$name" | tr % _)"; done
dpkg-scanpackages . >Packages
"""


@contextlib.contextmanager
def as_installed(lab, folder: Path, *packages: str):
    """Take from the nodes all that kvmha brings, and offer them these packages of Debian with what they recommend."""
    if f"VERSION_CODENAME={lab.plan.suite}" not in Path("/etc/os-release").read_text():
        pytest.skip(f"this machine gets no packages of {lab.plan.suite}")
    nodes = [node.name for node in lab.plan.nodes]
    for node in nodes:
        lab.run(node, "sh", "-c", PURGE, "sh", *BROUGHT, timeout=900)
        lab.run(node, "sh", "-c", ASK_NOTHING, timeout=60)
        assert not lab.run(node, "which", "virsh", "libvirtd", "pacemakerd", "restic", timeout=60, ok=None).out
        for path, text in container.FILES.items():
            lab.write_file(node, path, text)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "status").write_text(lab.run(nodes[0], "cat", "/var/lib/dpkg/status", timeout=60).out)
    lab.host.run("sh", "-c", FETCH, str(folder), *packages, timeout=1800)
    with served(lab, folder / "archives"):
        for node in nodes:
            lab.run(node, "apt-get", "--quiet", "--error-on=any", "update", timeout=300)
        yield
