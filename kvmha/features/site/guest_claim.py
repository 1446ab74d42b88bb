"""The claim of a command of either site on a guest or its replica.

A lock goes with it: the claim of a pull or a rehearsal holds up no update, and so neither another pull nor a switch.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.command_frame.progress import Say
from kvmha.host import Host
from kvmha.nodes import lock
from kvmha.policy.cluster.claims import ClaimKind
from kvmha.remedy import about

WORK = {"site": "another command works on its site replica", "home": "an earlier step is under way"}
"""By the word that the name of a lock begins with, what it means that the lock is held."""


@contextlib.contextmanager
def claim_guest(
    host: Host,
    verb: str,
    guest: str,
    kind: ClaimKind,
    *,
    side: str,
    nodes: Sequence[str],
    wait_s: float,
    say: Say,
    is_background: bool = False,
    meanwhile: Callable[[], None] = lambda: None,
) -> Iterator[None]:
    """Claim a guest, and be the only command of a site on it; ``meanwhile`` is called during the wait for the lock.

    Raises HeldError after ``wait_s``, UserError, CommandError.
    """
    with operate(host, verb, guest, kind=kind, wait_s=wait_s, say=say, is_background=is_background) as operation:

        def hold_lock() -> contextlib.AbstractContextManager[None]:
            operation.hold_lock(f"{side}-{guest}", nodes, about(guest, WORK[side]))
            return contextlib.nullcontext()

        with lock.hold_when_free(host, hold_lock, wait_s, say, meanwhile=meanwhile):
            yield
