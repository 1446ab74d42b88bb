"""The mark of a rehearsal that runs on a node, and its end when a switch needs the replicas."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterator

from kvmha.features.site.standby import Standby
from kvmha.host import CommandError, Host
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.store.files import REHEARSAL_LOCKS

END_LIMIT_S = 10
"""Seconds in which a rehearsal ends its copies by itself. After that it is killed, and libvirt ends them."""

END = """\
for mark in "$0"/*; do
    [ -e "$mark" ] || continue
    for signal in TERM KILL; do
        flock --shared --nonblock "$mark" true && break
        kill -s $signal "${mark##*/}" && echo "$signal"
        flock --shared --wait "$1" "$mark" true
    done
    rm -f "$mark"
done
"""


@contextlib.contextmanager
def marked_rehearsal(host: Host) -> Iterator[None]:
    """Let ``end_rehearsal`` find this process. Hold the replicas within the context, so that they are free after it."""
    path = f"{REHEARSAL_LOCKS.path}/{os.getpid()}"
    held = host.lock(path, timeout=END_LIMIT_S)
    try:
        yield
    finally:
        host.remove(path)
        host.unlock(held)


def end_rehearsal(standby: Standby) -> None:
    """End the rehearsals on all nodes of this site, and return once their replicas can be held.

    A node that cannot be asked is only reported. Raises UserError, CommandError if the cluster does not answer.
    """
    host = standby.host
    here, nodes = standby.list_nodes()
    access = NodeAccess(host, here)
    timeout = LOGIN_TIMEOUT_S + 2 * END_LIMIT_S
    words = ("sh", "-c", END, REHEARSAL_LOCKS.path, str(END_LIMIT_S))
    calls = [functools.partial(access.run, node, *words, timeout=timeout) for node in nodes]
    for node, done in zip(nodes, host.call_in_parallel(calls, what="ssh", timeout=timeout + 1)):
        if isinstance(done, CommandError):
            standby.report(f"{node}: not known whether a rehearsal runs there: {done}")
        elif isinstance(done, BaseException):
            raise done
        elif done.out:
            standby.report(f"{node}: its rehearsal was ended")
