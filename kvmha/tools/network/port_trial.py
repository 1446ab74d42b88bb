"""Whether packets reach a port of another host, at which nothing has to listen.

A kernel that refuses them has got them, so the firewalls let them pass. firewalld answers "no route to host" instead,
and others stay silent.
"""

from __future__ import annotations

import contextlib
import errno
import select
import socket
import time
from collections.abc import Sequence

from kvmha.record import Record

REPEAT_S = 0.25

REJECTED = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EACCES, errno.EPERM, errno.ETIMEDOUT)


class Target(Record):
    """A port of another host."""

    address: str
    port: int
    source: str = ""
    """For UDP: this host's address, from whose same port the packets go, as those of corosync do. Empty for TCP."""


def find_blocked(targets: Sequence[Target], timeout_s: float) -> list[Target]:
    """Try all at one time, and return those that are not reached. One that cannot be tried is not among them."""
    deadline = time.monotonic() + timeout_s
    blocked = []
    waiting = {}
    with contextlib.ExitStack() as stack:
        for target in targets:
            try:
                waiting[_connect(stack, target)] = target
            except OSError as error:
                if error.errno in REJECTED:
                    blocked.append(target)
        is_over = False
        while waiting and not is_over:
            is_over = time.monotonic() >= deadline
            for line, target in list(waiting.items()):
                has_passed = _exchange(line) if target.source else _poll_connection(line)
                if has_passed is not None:
                    del waiting[line]
                if has_passed is False:
                    blocked.append(target)
            time.sleep(REPEAT_S if waiting else 0)
    return [target for target in targets if target in blocked or target in waiting.values()]


def _connect(stack: contextlib.ExitStack, target: Target) -> socket.socket:
    family = socket.AF_INET6 if ":" in target.address else socket.AF_INET
    line = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM if target.source else socket.SOCK_STREAM))
    line.setblocking(False)
    if target.source:
        # One socket for each other host.
        line.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        line.bind((target.source, target.port))
    with contextlib.suppress(BlockingIOError):
        line.connect((target.address, target.port))
    return line


def _poll_connection(line: socket.socket) -> bool | None:
    """Tell whether the other kernel has answered; None while that is open."""
    if not select.select([], [line], [], 0)[1]:
        return None
    return line.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) not in REJECTED


def _exchange(line: socket.socket) -> bool | None:
    """Send a packet. Return true if one has come from there or one was refused, else None.

    A rejection is no answer yet: once both hosts have sent, their firewalls take the other's packets for replies.
    """
    for call in (lambda: line.send(b"kvmha"), lambda: line.recv(64)):
        try:
            if isinstance(call(), bytes):
                return True
        except ConnectionRefusedError:
            return True
        except OSError:
            continue
    return None
