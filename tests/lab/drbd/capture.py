"""What a live migration shows to somebody on the lab's network."""

from __future__ import annotations

import contextlib
import os
import signal

from kvmha.lab import network
from tests.lab.drbd.writer import in_network

# Counts the bytes that go to QEMU's ports for migrations, and how often a pattern is among them.
COUNT = """\
import signal, socket, sys
port, pattern, total, found = sys.argv[1], sys.argv[2].encode(), 0, 0
signal.signal(signal.SIGTERM, lambda *_: sys.exit(print(total, found, flush=True)))
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
wire.setsockopt(socket.SOL_SOCKET, 33, 256 << 20)  # SO_RCVBUFFORCE
wire.bind((port, 0))
print("listening", flush=True)
while True:
    frame = wire.recv(1 << 17)
    is_tcp = frame[12:15] == b"\\x08\\x00\\x45" and frame[23] == 6
    if is_tcp and 49152 <= int.from_bytes(frame[36:38], "big") <= 49215:
        total, found = total + len(frame), found + frame.count(pattern)
"""


class Capture:
    """Bytes of memory that have passed, and how often the pattern was in them."""

    total = found = 0


@contextlib.contextmanager
def capture_migration(pair, target, pattern):
    """Listen at the target's port of the bridge for as long as the context lasts."""
    capture = Capture()
    port = network.ports(pair.plan.node(target))[0]
    pid, fd = pair.host.start_streaming(*in_network(pair, COUNT, port, pattern))
    try:
        with os.fdopen(fd) as output:
            assert output.readline() == "listening\n"
            yield capture
            os.kill(pid, signal.SIGTERM)
            capture.total, capture.found = map(int, output.readline().split())
    finally:
        pair.host.end(pid)
