"""The network path that a guest's memory takes in a migration, and what speaks against it.

Invariant: a path on which large packets provably vanish is not taken, because a move on it stands still until it is
given up; so is one whose certificates have expired. All else that is seen of a path is told.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.policy.migration.migration_devices import ALLOWS, DEPENDS, FORBIDS, make_reason
from kvmha.problem import Problem
from kvmha.record import Record


class MigrationPath(Record):
    """What is known of it; None for what could not be looked at."""

    address: str = ""
    unknown_host: str = ""
    """The name to which the guest's memory would go, where the source knows no other machine by it."""
    device: str = ""
    """The source's link that leads there."""
    mtu: int | None = None
    carries_mtu: bool | None = None
    """A packet as large as the link takes came back from the target, as a small one did; False: only the small one."""
    speed_mib_s: float | None = None
    speed_from: str = ""
    tried_from: str = ""
    """The node from which the login at the target's libvirt was tried, if it was."""
    transport: str = ""
    tls_problem: str = ""
    """Why the guest's memory cannot be encrypted, where that is wanted."""
    is_tls_expired: bool = False
    unprivileged_faults: str | None = None
    """The target's vm.unprivileged_userfaultfd, by which post-copy fetches memory; empty where it could not be read.
    None where post-copy is not wanted."""


def judge_path(
    path: MigrationPath, *, guest: str, source: str, target: str, memory_mib: float | None, limit_s: float | None
) -> tuple[Problem, ...]:
    """Return the reasons for and against a path; ``limit_s`` is the time that the migration has."""
    reasons = [
        *_address_reasons(path, guest, source),
        *_mtu_reasons(path, target),
        *_login_reasons(path, source, target),
        *_post_copy_reasons(path, target),
    ]
    if path.speed_mib_s and memory_mib and limit_s and memory_mib / path.speed_mib_s > limit_s:
        takes = memory_mib / path.speed_mib_s
        message = (
            f"{guest}: copying its memory takes {takes:.0f} s at {path.speed_mib_s:.0f} MiB/s "
            f"({path.speed_from}), and the migration has {limit_s:.0f} s"
        )
        reasons.append(make_reason("path-slow", DEPENDS, message, seconds=takes, limit=limit_s))
    elif path.speed_mib_s:
        message = f"the path carries {path.speed_mib_s:.0f} MiB/s: {path.speed_from}"
        reasons.append(make_reason("path-speed", ALLOWS, message, speed=path.speed_mib_s))
    return tuple(reasons)


def _address_reasons(path: MigrationPath, guest: str, source: str) -> Iterator[Problem]:
    if path.unknown_host:
        message = f"{source}: no address known for {path.unknown_host}, where the memory of {guest} would go"
        yield make_reason("address-unknown", FORBIDS, message)


def _mtu_reasons(path: MigrationPath, target: str) -> Iterator[Problem]:
    if path.mtu is None or path.carries_mtu is None:
        return
    if path.carries_mtu:
        yield make_reason("mtu-carried", ALLOWS, f"packets of {path.mtu} bytes reach {target}", mtu=path.mtu)
        return
    message = (
        f"packets of {path.mtu} bytes, the MTU of {path.device}, do not reach {target}, and small ones "
        "do: the guest's memory would get stuck"
    )
    yield make_reason("mtu-blocked", FORBIDS, message, mtu=path.mtu)


def _login_reasons(path: MigrationPath, source: str, target: str) -> Iterator[Problem]:
    if path.tried_from and source and path.tried_from != source:
        message = f"{target}: a login from {source} was not tested, only from {path.tried_from}"
        yield make_reason("login-untried", DEPENDS, message)
    elif path.tried_from:
        how = path.transport or "libvirt's default"
        yield make_reason("login-tried", ALLOWS, f"{target}: libvirt accepts the login of {path.tried_from} ({how})")
    if path.tls_problem:
        yield make_reason("tls", FORBIDS if path.is_tls_expired else DEPENDS, path.tls_problem)


def _post_copy_reasons(path: MigrationPath, target: str) -> Iterator[Problem]:
    if path.unprivileged_faults is None or path.unprivileged_faults == "1":
        return
    wanted = f"vm.unprivileged_userfaultfd=1 on {target}, or a QEMU that runs as root there"
    if path.unprivileged_faults:
        message = (
            f"post-copy needs {wanted}, and it is {path.unprivileged_faults}: the guest migrates without post-copy"
        )
    else:
        message = f"post-copy needs {wanted}, which could not be read"
    yield make_reason("post-copy-faults", DEPENDS, message)
