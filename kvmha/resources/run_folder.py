"""Make /run writable for a start or a promotion."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.linux import run_space

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent


def make_writable(agent: Agent) -> None:
    """Remount /run if it is full or read-only. A failure is logged."""
    try:
        if options := run_space.make_writable(agent.host, timeout=agent.time_left() / 4):
            agent.report.log(f"/run cannot be written: remounted it with {options}", warning=True)
    except (CommandError, OSError) as error:
        agent.report.log(f"cannot remount /run: {error}", warning=True)
