"""dnsmasq(8), which gives each guest that asks its one address: by DHCP, DHCPv6 or router advertisements."""

from __future__ import annotations

import contextlib
import os
import pwd
import select
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Interface, IPv6Interface

from kvmha.host import CommandError, Host

PROGRAM = "dnsmasq"

START_LIMIT = 10.0

CAPABILITIES = "+net_admin,+net_raw,+net_bind_service"

OPTIONS = (
    "--no-daemon",
    "--conf-file=/dev/null",
    "--log-facility=-",
    "--port=0",
    "--leasefile-ro",
    "--no-ping",
    "--dhcp-authoritative",
    "--dhcp-ignore-clid",
    "--quiet-dhcp",
    "--quiet-dhcp6",
    "--quiet-ra",
)
"""No DNS, and no file of the node. An initramfs and its system ask with different client identifiers."""


@contextlib.contextmanager
def offer_addresses(host: Host, offers: Mapping[IPv4Interface | IPv6Interface, Sequence[str]]) -> Iterator[None]:
    """Offer addresses on all links of the calling thread's network namespace. Raises CommandError.

    Each goes to the first of its MAC addresses that asks; one that has none goes to anybody.
    """
    program = host.which(PROGRAM)
    if program is None:
        raise CommandError((PROGRAM,), "is not installed")
    ranges = []
    for number, (address, macs) in enumerate(offers.items()):
        mask = address.netmask if address.version == 4 else f"slaac,{address.network.prefixlen}"
        ranges += [f"--dhcp-mac=set:guest{number},{mac}" for mac in macs]
        ranges.append(f"--dhcp-range={f'tag:guest{number},' if macs else ''}{address.ip},{address.ip},{mask}")
    # dnsmasq could change its user itself, but would then not end with this process.
    user = pwd.getpwnam("nobody")
    pid, fd = host.start_streaming(
        "setpriv",
        f"--reuid={user.pw_uid}",
        f"--regid={user.pw_gid}",
        "--clear-groups",
        f"--inh-caps={CAPABILITIES}",
        f"--ambient-caps={CAPABILITIES}",
        "--pdeathsig=KILL",
        program,
        *OPTIONS,
        *ranges,
    )
    try:
        output = os.read(fd, 4096).decode("utf-8", "replace") if select.select([fd], [], [], START_LIMIT)[0] else ""
        if "started" not in output:
            raise CommandError((PROGRAM,), " ".join(output.split()) or "does not start")
        yield
    finally:
        host.end(pid)
        os.close(fd)
