"""The link of this node that leads to another one, and what it carries (ip-route(8), ping(8), sysfs)."""

from __future__ import annotations

import re

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

LIMIT = 5.0
HEADERS = {4: 28, 6: 48}
"""Bytes of IP and ICMP in a packet, by the version of IP."""

SMALL = 56
"""What ping sends by default."""

TRIES = 2
"""Packets of each size: one may be lost."""


def lookup_argv(name: str) -> tuple[str, ...]:
    """Return the command that finds the addresses of a name, as libvirt and QEMU would."""
    return ("getent", "ahosts", name)


def parse_lookup(out: str) -> str:
    """Return the first address; empty for none."""
    addresses = out.split()
    return addresses[0] if addresses else ""


def is_loopback(address: str) -> bool:
    """Tell whether an address is this machine's own, for itself alone."""
    return address.startswith("127.") or address == "::1"


def route_argv(address: str) -> tuple[str, ...]:
    """Return the command that tells which link leads to an address."""
    return ("ip", "-o", "route", "get", address)


def parse_route(out: str) -> str:
    """Return the link's name; empty where there is none."""
    words = out.split()
    return words[words.index("dev") + 1] if "dev" in words[:-1] else ""


def parse_source(out: str) -> str:
    """Return the address from which this machine calls on that route; empty where there is none."""
    words = out.split()
    return words[words.index("src") + 1] if "src" in words[:-1] else ""


def ping_argv(address: str, size: int) -> tuple[str, ...]:
    """Return the command that sends packets which nobody on the way may cut in pieces."""
    return ("ping", "-n", "-q", "-M", "do", "-c", str(TRIES), "-i", "0.3", "-W", "1", "-s", str(size), address)


def link_speed_mib_s(host: Host, link: str) -> float | None:
    """Return what a network card could carry at best, in MiB/s; None for a virtual link, whose speed is made up."""
    if not host.exists(f"/sys/class/net/{link}/device"):
        return None
    mbit = _number(host, f"/sys/class/net/{link}/speed")
    # Headers of Ethernet, IP and TCP take six percent of a frame of 1500 bytes.
    return mbit * 0.94 * 1e6 / 8 / 1048576 if mbit and mbit > 0 else None


def _number(host: Host, path: str) -> int | None:
    try:
        return int(host.read(path))
    except (OSError, ValueError):
        return None


def carries_mtu(host: Host, address: str, mtu: int) -> bool | None:
    """Tell whether packets as large as an MTU come through to an address; None where small ones do not either.

    Raises CommandError.
    """
    return try_path(host, address, mtu)[0]


def try_path(host: Host, address: str, mtu: int) -> tuple[bool | None, float | None]:
    """Return the same, and the time in ms that a small packet takes there and back. Raises CommandError."""
    size = mtu - HEADERS[6 if ":" in address else 4]
    small = host.run(*ping_argv(address, SMALL), timeout=LIMIT, ok=None)
    if small.rc != 0:
        return None, None
    # rtt min/avg/max/mdev = 0.044/0.049/0.055/0.005 ms
    times = re.search(r"^rtt [\w/]+ = ([\d.]+)/", small.out, re.MULTILINE)
    return host.run(*ping_argv(address, size), timeout=LIMIT, ok=None).rc == 0, float(times[1]) if times else None


def tcp_buffers_kib(host: Host) -> tuple[int, int]:
    """Return the largest buffers of a TCP connection for sending and receiving, in KiB (tcp(7)). Raises OSError."""
    send, receive = (int(host.read(f"/proc/sys/net/ipv4/{name}").split()[2]) for name in ("tcp_wmem", "tcp_rmem"))
    return send // 1024, receive // 1024
