"""Have a command that no timer has started yield to the guests as the timers' services do."""

from __future__ import annotations

import contextlib
import os
import re

from kvmha.host import CommandError, Host

SLICE = "kvmha.slice"

NICENESS = 15

TIMEOUT_S = 10.0

LOGIN = re.compile(r":/(user\.slice/.*/session-[^/]+\.scope|system\.slice/sshd?\.service)$", re.MULTILINE)
"""The control group of a login. A process of any other service stays there, or the stop of that would miss it."""


def enter_argv(pid: int) -> tuple[str, ...]:
    """Return the command that moves a process into the slice (org.freedesktop.systemd1(5), StartTransientUnit)."""
    return (
        "busctl",
        "--quiet",
        "call",
        "org.freedesktop.systemd1",
        "/org/freedesktop/systemd1",
        "org.freedesktop.systemd1.Manager",
        "StartTransientUnit",
        "ssa(sv)a(sa(sv))",
        f"kvmha-work-{pid}.scope",
        "fail",
        "3",
        "PIDs",
        "au",
        "1",
        str(pid),
        "Slice",
        "s",
        SLICE,
        "CollectMode",
        "s",
        "inactive-or-failed",
        "0",
    )


def yield_to_guests(host: Host) -> None:
    """Lower the priority of this process and of all that it starts. A nice value counts only within a slice."""
    host.lower_priority(NICENESS)
    with contextlib.suppress(OSError, CommandError):
        if LOGIN.search(host.read("/proc/self/cgroup")):
            host.run(*enter_argv(os.getpid()), timeout=TIMEOUT_S)
