"""apt-get and dpkg: what can be updated, and how it is installed (apt-get(8), apt.conf(5))."""

from __future__ import annotations

import re

from kvmha.policy.maintenance.package_updates import PackageManager, PackageUpdate

LOCK_TIMEOUT_S = 300
"""Seconds to wait for another apt, such as unattended-upgrades."""

APT = f"apt-get --quiet --yes -o DPkg::Lock::Timeout={LOCK_TIMEOUT_S} -o APT::Get::Never-Include-Phased-Updates=true"
"""An update in phases reaches each machine on another day; all nodes take it when it is out for everybody."""

LIST_ALL = "apt-get --quiet --simulate -o APT::Get::Always-Include-Phased-Updates=true --ignore-hold -f dist-upgrade"

UPGRADE = "--fix-broken --no-remove upgrade --with-new-pkgs"
"""New packages are installed, such as the kernel's next version; none is removed. After a power cut in the middle, apt
refuses to go on without ``--fix-broken``: some packages are there whose dependencies are not.
"""

# Packages start their services, also those that were stopped (deb-systemd-invoke(1)): the cluster would run while the
# rest is installed, and a later package that restarts the network would have the node fenced.
# What an interrupted dpkg has left is finished first; a package that fails may have a newer version that does not.
# Configuration files that the administrator has changed stay.
INSTALL = f"""\
trap 'systemctl --runtime unmask pacemaker corosync' EXIT
trap 'exit 1' TERM
systemctl --runtime mask pacemaker corosync
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none NEEDRESTART_SUSPEND=1
dpkg --force-confdef --force-confold --configure --pending
{APT} -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold {UPGRADE}
"""

# Inst bash [5.2.15-2+b8] (5.2.15-2+b13 Debian:12.15/oldstable [amd64])
_INSTALLED = re.compile(r"^Inst (\S+) (?:\[(\S+)\] )?\((\S+)", re.MULTILINE)

_SUMMARY = re.compile(r"^(\d+) upgraded, \d+ newly installed", re.MULTILINE)

_BROKEN = "Errors were encountered while processing:"


def parse_updates(text: str) -> tuple[PackageUpdate, ...]:
    """Return the packages that a simulated upgrade would install. Raises ValueError for another text."""
    summary = _SUMMARY.search(text)
    if summary is None or int(summary[1]) > len(_INSTALLED.findall(text)):
        raise ValueError("the summary is missing, or counts more packages than are listed")
    return tuple(
        PackageUpdate(name=name, version=version, installed=installed)
        for name, installed, version in _INSTALLED.findall(text)
    )


def find_error(text: str) -> str:
    """Return which packages dpkg could not configure, or else apt's first error."""
    lines = [line.strip() for line in text.splitlines()]
    if _BROKEN in lines:
        broken = lines[lines.index(_BROKEN) + 1 :]
        names = [line for line in broken if line and " " not in line]
        return f"{', '.join(dict.fromkeys(names))} could not be installed or configured"
    return next((line[2:].strip() for line in lines if line.startswith("E:")), "")


MANAGER = PackageManager(
    name="apt",
    found_by="/var/lib/dpkg/status",
    # Without this an archive that is away is only a warning, and old lists are used.
    refresh=(*APT.split(), "-o", "APT::Update::Error-Mode=any", "update"),
    list_updates=(*APT.split(), "--simulate", *UPGRADE.split()),
    list_all=tuple(LIST_ALL.split()),
    list_codes=(0,),
    list_installed=("dpkg-query", "--show", "--showformat=${db:Status-Status} ${binary:Package} ${Version}\\n"),
    locked="Could not get lock",
    parse_updates=parse_updates,
    install=INSTALL,
    find_error=find_error,
    kernels=("linux-image-",),
    needs_reboot=(
        "libc6",
        "systemd",
        "dbus",
        "libssl",
        "libgnutls30",
        "amd64-microcode",
        "intel-microcode",
        "firmware-",
    ),
)
