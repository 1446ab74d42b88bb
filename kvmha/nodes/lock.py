"""Locks of the whole cluster: one drill or update at a time, and one command at a time on one subject.

Each node has a lock file. Whoever holds that of its own node asks all others whether theirs is held (``readiness``):
of two that start at the same time, at least one sees the other.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.remedy import about
from kvmha.store.files import CLUSTER_LOCKS, DRILL_LOCK, DRILL_RUNNER

WAIT_S = 0.2
"""A node that is asked whether its lock is held takes the lock for a moment."""

HELD = 75
"""The exit code that flock is told to have for a lock that is held."""

ASK_TIMEOUT_S = 60.0

UPDATE = "an update"
"""The holder's name, where the holder is an update."""


RETRY_S = 1.0


class HeldError(UserError):
    """Another command has the lock on a subject."""


@contextlib.contextmanager
def hold(host: Host, refusal: str, *, is_dry_run: bool = False) -> Iterator[None]:
    """Hold this node's lock, with this process as its holder. Raises UserError with ``refusal`` if the lock is held.

    A dry run is refused alike, and holds nothing.
    """
    held = host.lock(DRILL_LOCK.path, timeout=WAIT_S)
    if held is None:
        raise UserError(refusal)
    if is_dry_run:
        host.unlock(held)
        yield
        return
    try:
        DRILL_RUNNER.write_text(host, str(os.getpid()))
        yield
    finally:
        DRILL_RUNNER.remove(host)
        host.unlock(held)


@contextlib.contextmanager
def hold_everywhere(
    access: NodeAccess, nodes: Iterable[str], name: str, refusal: str, is_off: Callable[[str], bool] = lambda _: False
) -> Iterator[None]:
    """Hold the lock of that name, if none of these nodes holds it.

    Raises UserError, also if one cannot be asked, unless that one ``is_off``.
    """
    path = f"{CLUSTER_LOCKS.path}/{name}"
    held = access.host.lock(path, timeout=WAIT_S)
    if held is None:
        raise HeldError(refusal + f", on {access.here}", "wait for its end")
    try:
        # At the same time, as these are the command's logins.
        others = sorted(set(nodes) - {access.here})
        calls = [functools.partial(is_held_on, access, node, path) for node in others]
        answers = access.host.call_in_parallel(calls, what="ssh", timeout=ASK_TIMEOUT_S + 2.0)
        for node, is_held_there in zip(others, answers):
            if isinstance(is_held_there, CommandError):
                if is_off(node):
                    continue
                raise UserError(about(node, f"{is_held_there} (check that root can log in there by ssh)"))
            if isinstance(is_held_there, BaseException):
                raise is_held_there
            if is_held_there:
                raise HeldError(refusal + f", on {node}", "wait for its end")
        yield
    finally:
        access.host.unlock(held)


def is_held_on(access: NodeAccess, node: str, path: str) -> bool:
    """Tell whether a process of a node holds the lock of a file. Raises CommandError."""
    script = f'test ! -e "$0" || flock --nonblock --conflict-exit-code {HELD} "$0" true'
    return bool(access.run(node, "sh", "-c", script, path, timeout=ASK_TIMEOUT_S, ok=(0, HELD)).rc)


@contextlib.contextmanager
def hold_when_free(
    host: Host,
    hold_now: Callable[[], AbstractContextManager[None]],
    timeout: float,
    say: Callable[[str], object],
    *,
    meanwhile: Callable[[], None] = lambda: None,
) -> Iterator[None]:
    """Enter a context that raises HeldError while another command has it; after the timeout that error is raised."""
    refusal = None
    with contextlib.ExitStack() as stack:
        for _ in host.poll(timeout, RETRY_S):
            try:
                stack.enter_context(hold_now())
                break
            except HeldError as error:
                if refusal is None and timeout:
                    say(f"{error.statement}: waiting for its end")
                refusal = error
            meanwhile()
        else:
            assert refusal is not None, "it was tried"
            raise refusal
        yield


@contextlib.contextmanager
def try_to_hold(host: Host, path: str = "", *, timeout: float = 0.0) -> Iterator[bool]:
    """Hold this node's lock, or that of a file, without naming a holder; the value tells whether it was free."""
    held = host.lock(path or DRILL_LOCK.path, timeout=timeout)
    try:
        yield held is not None
    finally:
        host.unlock(held)


def is_held(host: Host) -> bool:
    """Tell whether a process holds this node's lock."""
    with try_to_hold(host) as is_free:
        return not is_free


def read_holder(host: Host) -> int:
    """Return the id of the process that has named itself as the holder; 0 for none."""
    try:
        return int(DRILL_RUNNER.read_text(host))
    except ValueError:
        return 0


def is_holder_command(host: Host, pid: int) -> bool:
    """Tell whether a process is one of the commands that hold the lock: drill run, fence prove or update run."""
    return bool({"drill", "fence", "update"} & set(host.cmdline(pid)))


def is_update(host: Host, pid: int) -> bool:
    """Tell whether the holder is an update."""
    return "update" in host.cmdline(pid)
