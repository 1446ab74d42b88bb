"""virt-xml of virt-manager: changes a definition by the options of virt-install."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.host import Host

PROGRAM = "virt-xml"

DOMAIN_OPTIONS = ("--connect", "--define", "--start", "--update", "--confirm", "--print-diff", "--build-xml")
"""Options that are about a domain of libvirt, or print something else than the definition (virt-xml(1))."""

TIMEOUT_S = 60.0


def change(host: Host, xml: str, options: Iterable[str]) -> str:
    """Return the definition with a change; without a domain virt-xml reads standard input. Raises CommandError."""
    return host.run(PROGRAM, *options, "--print-xml", given=xml, timeout=TIMEOUT_S).out
