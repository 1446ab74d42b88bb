"""/proc/net: what the kernel tells of sockets. psutil.net_connections would read the descriptors of all processes."""

from __future__ import annotations

from kvmha.host import Host, read_or_empty
from kvmha.record import Record

TCP = ("/proc/net/tcp", "/proc/net/tcp6")
LISTENING = "0A"
"""TCP_LISTEN in include/net/tcp_states.h."""

COUNTERS = "/proc/net/snmp"


class TcpSegments(Record):
    """TCP segments that this node has sent since it booted, or in some time."""

    sent: int
    resent: int
    """Those sent again, as no answer came."""


def read_tcp_segments(host: Host) -> TcpSegments | None:
    """Return the segments that were sent since the boot; None where the kernel does not tell."""
    try:
        names, values = (line.split() for line in host.read(COUNTERS).splitlines() if line.startswith("Tcp:"))
        counts = dict(zip(names, values))
        return TcpSegments(sent=int(counts["OutSegs"]), resent=int(counts["RetransSegs"]))
    except (OSError, ValueError, KeyError):
        return None


def is_listening(host: Host, port: int) -> bool:
    """Tell whether some process of this node listens on a TCP port, on whatever address."""
    for path in TCP:
        for line in read_or_empty(host, path).splitlines()[1:]:
            columns = line.split()
            if columns[3] == LISTENING and int(columns[1].rpartition(":")[2], 16) == port:
                return True
    return False
