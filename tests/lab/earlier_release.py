"""An earlier release of kvmha, built from the history of this checkout."""

from __future__ import annotations

import base64
from pathlib import Path

from kvmha.host import Host
from kvmha.lab.kvmha_package import with_agents

LAST_RELEASE = "57d848e8"

FOLDER = "/var/tmp/kvmha-packages"

# Between two releases the tree has the number of the last one, which apt takes for no upgrade.
AS_NEXT_RELEASE = """\
set -e
dpkg-deb --raw-extract "$0" "$1.files"
sed -i "s/ $(dpkg-deb --field "$0" Version)/ 99/" "$1.files/DEBIAN/control"
dpkg-deb -Znone --build "$1.files" "$1"
rm -r "$1.files"
"""


def build_release(checkout, commit, folder):
    """Put the files of a commit into an empty folder, and return the package that is built there."""
    script = 'git -C "$1" archive --output="$3/all.tar" "$2" && cd "$3" && tar -xf all.tar && ./dev deb'
    Host().run("sh", "-c", script, "sh", str(checkout), commit, str(folder), timeout=600)
    return next(folder.glob("dist/kvmha_*.deb"))


def copy_packages(cluster, node, package):
    """Put a package and its agents into a node, and return their paths there."""
    cluster.run(node, "sh", "-c", f"rm -rf {FOLDER} && mkdir {FOLDER}", timeout=60)
    copies = {f"{FOLDER}/{path.name}": path for path in map(Path, with_agents(str(package)))}
    for copy, path in copies.items():
        content = base64.b64encode(path.read_bytes()).decode()
        cluster.run(node, "sh", "-c", f"base64 -d >{copy}", given=content, timeout=300)
    return list(copies)


def copy_as_next_release(package, copy):
    """Copy a package, and give the copy a higher version."""
    Host().run("sh", "-c", AS_NEXT_RELEASE, str(package), str(copy), timeout=120)


def has_package(cluster, node, package):
    """Tell whether a node has the files of this package, whatever its version is called."""
    sums = Host().run("dpkg-deb", "--info", str(package), "md5sums", timeout=60).out
    return cluster.run(node, "dpkg-query", "--control-show", "kvmha", "md5sums", timeout=120).out == sums


def install(cluster, node, package):
    """Install a release in a node of a running cluster, be it a later or an earlier one."""
    cluster.run(node, "dpkg", "--auto-deconfigure", "--install", *copy_packages(cluster, node, package), timeout=900)
    cluster.run(node, "sync", "--file-system", "/usr", timeout=300)
