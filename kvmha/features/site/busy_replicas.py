"""Take replicas from the rehearsals and pulls that hold them: a pull may hang for minutes on a dead line."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Sequence

from kvmha.features.site import rehearsal
from kvmha.features.site.standby import Standby
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.cluster.claims import CONTROL
from kvmha.store.files import CLUSTER_LOCKS

END_PULL = """\
for found in $(grep -slzx pull /proc/[0-9]*/cmdline); do
    process=${found%/cmdline}
    for file in "$process"/fd/*; do
        if [ "$file" -ef "$0" ]; then kill "${process#/proc/}"; fi
    done
done
"""
"""Ends the pull that has the lock $0 open."""

WAIT_S = 180.0
"""Seconds for another command to let go: restic gives up on a silent server after two minutes."""


@contextlib.contextmanager
def seize(standby: Standby, guests: Sequence[str]) -> Iterator[None]:
    """Hold these replicas. Raises UserError if another switch has one, and CommandError."""
    rehearsal.end_rehearsal(standby)
    with contextlib.ExitStack() as stack:
        for guest in guests:
            end = functools.partial(_end_pull, standby, guest)
            stack.enter_context(standby.hold(guest, CONTROL, wait_s=WAIT_S, meanwhile=end))
        yield


def _end_pull(standby: Standby, guest: str) -> None:
    host = standby.host
    here, nodes = standby.list_nodes()
    for node in nodes:
        words = ("sh", "-c", END_PULL, f"{CLUSTER_LOCKS.path}/site-{guest}")
        NodeAccess(host, here).run(node, *words, timeout=LOGIN_TIMEOUT_S, ok=None)
