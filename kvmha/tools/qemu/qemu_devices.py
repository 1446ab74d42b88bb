"""The devices that this node's QEMU was built with. libvirt tells neither its cards nor its controllers."""

from __future__ import annotations

import re

from kvmha.host import Host

PROGRAMS = ("qemu-system-x86_64", "/usr/libexec/qemu-kvm")
"""In libvirt's order; RHEL has the second one."""

TIMEOUT_S = 60.0


def query_names(host: Host) -> frozenset[str]:
    """Return their names and aliases; none if QEMU is in another place. Raises CommandError."""
    program = next(filter(host.which, PROGRAMS), None)
    if program is None:
        return frozenset()
    listing = host.run(program, "-device", "help", timeout=TIMEOUT_S).out
    return frozenset(re.findall(r'(?:^name|, alias) "([^"]+)"', listing, re.MULTILINE))
