"""Debian's Cockpit with the package cockpit-kvmha on a node of the lab, and users who can log in there."""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

import kvmha

ADMIN = "ann"
READER = "rita"
STRANGER = "sam"
WATCHER = "wanda"
PASSWORD = "kvmha-lab"

GROUPS = {ADMIN: "sudo,haclient", READER: "haclient", STRANGER: "users", WATCHER: "kvmha-watchers"}

FOLDER = "/var/tmp/cockpit-packages"

# With lists of its own: the node may be of another release than this machine.
DOWNLOAD = """\
set -e
cd "$0"
mkdir -p archives/partial lists/partial none
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $1 main" > sources
set -- --quiet --yes -o Dir::State::status="$0/status" -o Dir::State::lists="$0/lists" -o Dir::Cache="$0" \\
    -o Dir::Etc::SourceList="$0/sources" -o Dir::Etc::SourceParts="$0/none" -o Acquire::Languages=none \\
    -o Acquire::Retries=2 -o Debug::NoLocking=true -o APT::Sandbox::User=root
apt-get "$@" --error-on=any update
apt-get "$@" --download-only --no-install-recommends install cockpit-system cockpit-ws sudo
apt-get "$@" download novnc
mv novnc_*.deb archives/novnc
"""

# noVNC's files alone: its package depends on Node.js and NumPy, for a server that the page does not use.
INSTALL = f"""\
set -e
cd {FOLDER}
dpkg-query --show --showformat='${{Package}}\\n' > before
dpkg-deb --fsys-tarfile novnc | tar --extract --directory=/ ./usr/share/novnc
DEBIAN_FRONTEND=noninteractive dpkg --install *.deb
systemctl start cockpit.socket
"""

REMOVE = f"""\
systemctl stop cockpit.socket cockpit.service 'kvmha-page-*'
for user in {" ".join(GROUPS)}; do loginctl terminate-user $user; userdel --force --remove $user; done
SUDO_FORCE_REMOVE=yes dpkg --purge $(dpkg-query --show --showformat='${{Package}}\\n' | grep -vxFf {FOLDER}/before)
dpkg-statoverride --list '*cockpit*' | while read -r _ _ _ path; do dpkg-statoverride --remove "$path"; done
for user in cockpit-ws cockpit-wsinstance; do userdel $user; groupdel $user; done
groupdel kvmha-watchers
rm -rf {FOLDER} /usr/share/novnc
"""


def install(lab, node, checkout, folder):
    """Install it, with ``folder`` for the downloads."""
    (folder / "status").write_text(lab.run(node, "cat", "/var/lib/dpkg/status", timeout=60).out)
    lab.host.run("sh", "-c", DOWNLOAD, str(folder), lab.plan.suite, timeout=600)
    shutil.copy(checkout / f"dist/cockpit-kvmha_{kvmha.__version__}_all.deb", folder / "archives")
    shutil.copytree(folder / "archives", Path(f"/proc/{lab.leader(node)}/root{FOLDER}"))
    lab.run(node, "sh", "-c", INSTALL, timeout=600)
    for user, groups in GROUPS.items():
        lab.run(node, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", groups, user, timeout=60)
    lab.run(node, "chpasswd", given="".join(f"{user}:{PASSWORD}\n" for user in GROUPS), timeout=60)


@contextlib.contextmanager
def cockpit_on(lab, node, checkout, folder):
    """Give the address of the node's Cockpit; one that is there already, in a lab that is kept, stays."""
    address = f"https://{lab.plan.node(node).addresses[0]}:9090"
    if lab.run(node, "test", "-e", FOLDER, timeout=60, ok=None).rc == 0:
        yield address
        return
    try:
        install(lab, node, checkout, folder)
        yield address
    finally:
        lab.run(node, "sh", "-c", REMOVE, timeout=600)
