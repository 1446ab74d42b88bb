"""What libvirt and QEMU write of a guest into the log of its domain, one for all its runs on a node.

libvirt writes a line when it starts a process and one with a reason when that is over (virDomainShutoffReason of
conf/domain_conf.c); what QEMU says on its standard error stands between the two.
"""

from __future__ import annotations

import re

FOLDER = "/var/log/libvirt/qemu"

TAIL_BYTES = 64 * 1024
"""Bytes from the end of a log that hold a whole run: a start is written with its command line, of some kilobytes."""

START = ": starting up libvirt version: "
END = ": shutting down, reason="

NEVER_RAN_REASONS = ("failed",)
"""How a copy ends that never ran: its start failed, or the move was called off (qemuMigrationDstFinishActive).

"destroyed" proves nothing: so ends a copy whose leader is not connected any more (qemuProcessAutoDestroy), and every
guest that somebody destroys.
"""

DAEMONS = ("libvirtd", "virtqemud")
DAEMON_PID_FILES = ("/run/libvirtd.pid", "/run/virtqemud.pid")

UNNAMED = "<unknown process>"
"""What a confined QEMU calls the sender of a signal."""

LOAD_FAILED = "load of migration failed"
"""QEMU's last words when it could not take a guest's state: it ends by itself then, and libvirt calls that a crash."""


def log_path(guest: str) -> str:
    """Return the log of a domain by its name."""
    return f"{FOLDER}/{guest}.log"


def may_have_run(tail: str) -> bool:
    """Tell whether a guest that came by a move, and has gone, may have executed: its last run, by the end of its log.

    A run without a word of its end counts, as does every end that a guest can only come to by itself.
    """
    output, ended, reason = tail.rpartition(START)[2].rpartition(END)
    if not ended:
        return True
    return reason.split("\n", 1)[0].strip() not in NEVER_RAN_REASONS and LOAD_FAILED not in output


def parse_end_reason(tail: str) -> str:
    """Return how the last run ended, by the end of its log, such as shutdown or crashed; empty if it has not."""
    _output, ended, reason = tail.rpartition(START)[2].rpartition(END)
    return reason.split("\n", 1)[0].strip() if ended else ""


def parse_signal_sender(tail: str) -> tuple[int, str] | None:
    """Return the process and the program whose signal ended the last run's QEMU (qemu_kill_report); None without one.

    libvirt itself ends QEMU so after the guest's shutdown, and calls the end by anybody's signal a shutdown.
    """
    match = re.search(r": terminating on signal \d+(?: from pid (\d+) \((.*)\))?", tail.rpartition(START)[2])
    return None if match is None else (int(match[1] or 0), match[2] or "unknown")
