"""The alert for a guest that does not answer the thaw of its file systems. The backup may have ended by then."""

from __future__ import annotations

from kvmha import alert
from kvmha.host import Host
from kvmha.problem import Problem
from kvmha.remedy import advise

PROGRAM = """\
import sys
sys.path.append(sys.argv.pop(1))
from kvmha.alert.frozen_guest import main
main(sys.argv[-1])
"""


def alert_argv(guest: str) -> tuple[str, ...]:
    """Return the command that sends it."""
    library = __file__.rpartition("/kvmha/alert/")[0]
    return ("python3", "-I", "-c", PROGRAM, library, guest)


def main(guest: str) -> None:
    """Send it."""
    message = "its file systems may still be frozen for a backup or a snapshot: its guest agent is silent"
    remedy = advise(f"kvmha guest restart {guest} --force", condition="if its console shows that it hangs:")
    alert.tell(Host(), Problem(code="guest-frozen", subject=guest, said=message, remedy=remedy))
