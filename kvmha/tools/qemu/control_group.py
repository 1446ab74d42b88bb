"""Whose a QEMU is not, by its control group, which the kernel tells without a lock on its memory (cgroups(7))."""

from __future__ import annotations

import re

from kvmha.host import Host, read_or_empty

MACHINE = re.compile(r"/(?:machine-)?qemu-\d+-([^/\n]+?)\.(?:scope|libvirt-qemu)(?:/|$)", re.MULTILINE)
"""A domain's group, with systemd and without (libvirt.org/cgroups.html).

libvirt drops most signs from the name, and cuts it (virDomainDriverGenerateMachineName). So it names no guest.
"""

WHOLE_NAME = 40
"""Characters below which such a name was certainly not cut."""

SERVICE = re.compile(r":/system\.slice/([^/\n]+\.service)(?:/|$)", re.MULTILINE)

MAY_START_GUESTS = ("virt", "ssh", "pacemaker")
"""Parts of the names of the services below which a guest of the cluster can have been started."""


def is_of_other_domain(host: Host, pid: int, name: str) -> bool:
    """Tell whether libvirt has put a process into the group of a domain that cannot have this name."""
    machine = MACHINE.search(_read(host, pid))
    if machine is None or not name:
        return False
    own = _keep_alphanumerics(name)
    other = _keep_alphanumerics(machine[1])
    return own != other if len(machine[1]) < WHOLE_NAME else not own.startswith(other)


def is_of_other_service(host: Host, pid: int) -> bool:
    """Tell whether a process belongs to a service that runs a QEMU of its own, as a backup program does."""
    text = _read(host, pid)
    services = SERVICE.findall(text)
    is_foreign = not any(part in service for service in services for part in MAY_START_GUESTS)
    return bool(services) and is_foreign and not MACHINE.search(text)


def _read(host: Host, pid: int) -> str:
    return read_or_empty(host, f"/proc/{pid}/cgroup").replace("\\x2d", "-")


def _keep_alphanumerics(name: str) -> str:
    return re.sub("[^A-Za-z0-9]", "", name)
