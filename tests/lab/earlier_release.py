"""An earlier release of kvmha, built from the history of this checkout."""

from __future__ import annotations

import base64
from pathlib import Path

from kvmha.host import Host
from kvmha.lab.kvmha_package import with_agents

LAST_RELEASE = "08a5e127"

FOLDER = "/var/tmp/kvmha-packages"

# A user would stop the cluster on this node. The tests keep their guests running, and so skip the package's refusal.
GO_BACK = f"""\
set -e
crm_attribute --name maintenance-mode --update true
crm_resource --wait
rm /var/lib/dpkg/info/kvmha-agents.prerm
dpkg --force-depends --purge kvmha-agents
dpkg --install {FOLDER}/*
crm_attribute --name maintenance-mode --delete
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


def install(cluster, node, package):
    """Install a release in a node of a running cluster, be it a later or an earlier one."""
    copies = copy_packages(cluster, node, package)
    if len(copies) == 1 and cluster.run(node, "dpkg", "--status", "kvmha-agents", timeout=60, ok=None).rc == 0:
        cluster.run(node, "sh", "-c", GO_BACK, timeout=900)
    else:
        cluster.run(node, "dpkg", "--auto-deconfigure", "--install", *copies, timeout=900)
    cluster.run(node, "sync", "--file-system", "/usr", timeout=300)
