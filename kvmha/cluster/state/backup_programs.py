"""The programs and libraries that backups need, and that this node lacks."""

from __future__ import annotations

import functools
import importlib.util

from kvmha.host import CommandMissing, Host
from kvmha.tools import restic
from kvmha.tools.nbd import nbd_export
from kvmha.tools.packages.package_names import advise_install
from kvmha.tools.qemu import qemu_nbd

PROGRAMS = {restic.PROGRAM: "restic", qemu_nbd.PROGRAM: "qemu-utils"}
"""With their packages in Debian."""


def find_missing_programs(host: Host) -> tuple[str, ...]:
    """Return each with what installs it."""
    install = functools.partial(advise_install, host.which)
    missing = [f"{program} ({install(package)})" for program, package in PROGRAMS.items() if not host.which(program)]
    if importlib.util.find_spec("pyfuse3") is None:
        missing.append(f"pyfuse3 ({install('python3-pyfuse3')}, or pip install 'kvmha[backup]')")
    try:
        nbd_export.import_binding()
    except CommandMissing:
        missing.append(f"libnbd ({install('python3-libnbd')}, and run kvmha with the system's version of Python)")
    return tuple(missing)
