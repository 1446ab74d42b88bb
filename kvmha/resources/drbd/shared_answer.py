"""One question to the cluster for all replicas of a node: each has processes of its own, and all lose a peer together.

Invariant: ``query`` returns only what was asked after it was called. Without lock or file, each process asks itself.
"""

from __future__ import annotations

import contextlib

from kvmha.ocf import state_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.host import Host

FOLDER = f"{state_file.FOLDER}/drbd-answers"


def query(host: Host, name: str, argv: Sequence[str], *, timeout: float, ok: tuple[int, ...] = (0,)) -> str:
    """Return a command's output; nothing if it ends with one of ``ok`` other than 0. Raises CommandError."""
    called_at = host.now()
    lock = None
    with contextlib.suppress(OSError):
        lock = host.lock(f"{FOLDER}/{name}.lock", timeout=timeout / 4)
    try:
        if answer := read(host, name, after=called_at):
            return answer
        asked_at = host.now()
        done = host.run(*argv, timeout=max(timeout - (asked_at - called_at), timeout / 2), ok=ok)
        answer = done.out if done.rc == 0 else ""
        if lock is not None:
            with contextlib.suppress(OSError):
                host.write(f"{FOLDER}/{name}", f"{asked_at}\n{answer}", mode=0o600)
        return answer
    finally:
        host.unlock(lock)


def read(host: Host, name: str, *, after: float) -> str:
    """Return the last answer if it was asked for after that time of ``Host.now``, else nothing."""
    try:
        asked_at, _, answer = host.read(f"{FOLDER}/{name}").partition("\n")
        return answer if after < float(asked_at) <= host.now() else ""
    except (OSError, ValueError):
        return ""
