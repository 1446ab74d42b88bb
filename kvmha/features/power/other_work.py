"""End the other work of a node that shuts down: commands on guests, a drill, an update, and the timers."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from functools import partial

from kvmha.actions.command_frame import claims
from kvmha.features.power.shutdown import QUERY_TIMEOUT_S
from kvmha.host import SIGTERM, Host

ENDED_VERBS = ("backup", "snapshot", "site", "migrate", "drain", "balance")
"""Commands that hold disks open or move guests, also without a claim, and clean up at SIGTERM."""


class OtherWork:
    """The other work of this node."""

    def __init__(self, host: Host, say: Callable[[str], None]) -> None:
        self._host = host
        self._say = say
        self._pids: list[int] = []
        self._claimants: set[int] = set()
        self._abort = 0

    def end(self) -> None:
        """Ask all of it to end, and keep the timers from beginning more. Raises CommandError."""
        host = self._host
        host.run("systemctl", "stop", "--no-block", "kvmha-*.timer", timeout=QUERY_TIMEOUT_S, ok=None)
        self._abort = start_logged(host, "kvmha", "drill", "abort")
        self._claimants = {claim.pid for claim in claims.read_own(host)}
        self._pids = [pid for pid in host.pids() if self._includes(pid)]
        for pid in self._pids:
            self._say(f"ending kvmha {find_verb(host.cmdline(pid))}")
            self.end_process(pid, wait_s=0.0)

    def end_process(self, pid: int, *, wait_s: float) -> None:
        """Ask one such command to end."""
        self._host.kill(pid, SIGTERM, still=partial(self._includes, pid), wait=wait_s)

    def has_ended(self) -> bool:
        """Tell whether all has ended that was asked to."""
        if self._abort and self._host.wait(self._abort, timeout=0.5) is not None:
            self._abort = 0
        return not self._abort and not any(map(self._includes, self._pids))

    def _includes(self, pid: int) -> bool:
        verb = find_verb(self._host.cmdline(pid))
        return verb in ENDED_VERBS or (bool(verb) and pid in self._claimants)


def start_logged(host: Host, *argv: str) -> int:
    """Start a command whose output goes to the journal, and return its process."""
    return host.start("systemd-cat", "--identifier=kvmha", *argv, log="/dev/null")


def find_verb(argv: Sequence[str]) -> str:
    """Return the verb of a process that is the command kvmha, or that its call works for; nothing for any other."""
    words = [word for word in argv if not word.startswith("-")]
    is_ours = len(words) > 2 and os.path.basename(words[0]).startswith("python")
    if not is_ours or os.path.basename(words[1]) != "kvmha":
        return ""
    return words[3].partition("-")[0] if words[2] == "at-node" and words[3:] else words[2]
