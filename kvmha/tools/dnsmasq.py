"""dnsmasq(8), which gives one address to a guest that asks for one: by DHCP, DHCPv6 or router advertisements."""

from __future__ import annotations

import contextlib
import os
import pwd
import select

from kvmha.host import CommandError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from ipaddress import IPv4Interface, IPv6Interface

    from kvmha.host import Host

PROGRAM = "dnsmasq"

START_LIMIT = 10.0

CAPABILITIES = "+net_admin,+net_raw,+net_bind_service"

OPTIONS = (
    "--no-daemon", "--conf-file=/dev/null", "--log-facility=-", "--port=0", "--leasefile-ro", "--no-ping",
    "--dhcp-authoritative", "--dhcp-ignore-clid", "--quiet-dhcp", "--quiet-dhcp6", "--quiet-ra",
)  # fmt: skip
"""No DNS, and no file of the node. An initramfs and its system ask with different client identifiers."""


@contextlib.contextmanager
def offer_address(host: Host, address: IPv4Interface | IPv6Interface) -> Iterator[None]:
    """Offer an address on all links of the calling thread's network namespace. Raises CommandError."""
    program = host.which(PROGRAM)
    if program is None:
        raise CommandError((PROGRAM,), "is not installed")
    mask = address.netmask if address.version == 4 else f"slaac,{address.network.prefixlen}"
    # dnsmasq could change its user itself, but would then not end with this process.
    user = pwd.getpwnam("nobody")
    pid, fd = host.start_streaming(
        "setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups", f"--inh-caps={CAPABILITIES}",
        f"--ambient-caps={CAPABILITIES}", "--pdeathsig=KILL",
        program, *OPTIONS, f"--dhcp-range={address.ip},{address.ip},{mask}",
    )  # fmt: skip
    try:
        output = os.read(fd, 4096).decode("utf-8", "replace") if select.select([fd], [], [], START_LIMIT)[0] else ""
        if "started" not in output:
            raise CommandError((PROGRAM,), " ".join(output.split()) or "does not start")
        yield
    finally:
        host.end(pid)
        os.close(fd)
