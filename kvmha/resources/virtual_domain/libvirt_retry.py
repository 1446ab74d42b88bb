"""Retry calls to a libvirt that may just be restarting."""

from __future__ import annotations

from kvmha.tools.libvirt import LibvirtMissing, LibvirtUnreachable

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain

    T = TypeVar("T")

AWAY_LIMIT = 20.0
"""Seconds in which a libvirt that restarts should be back, or a third of the action if that is less."""

RETRY_INTERVAL = 1.0
"""Seconds between two attempts to reach a libvirt that is away."""


class LibvirtRetry:
    """Retries calls while libvirt is away, until a deadline."""

    def __init__(
        self,
        host: Host,
        deadline: Callable[[], float],
        *,
        final: type[LibvirtUnreachable],
        wait: Callable[[float], object] | None = None,
    ) -> None:
        """``deadline`` is read when a call first fails, and errors of the type ``final`` are not retried.

        ``wait`` sleeps between two attempts, and returns False to end them.
        """
        self.deadline = deadline
        self._host = host
        self._final = final
        self._wait = wait or host.sleep

    def call(self, query: Callable[[], T]) -> T:
        """Return the result of a call that changes nothing, retried while libvirt is away."""
        deadline = None
        while True:
            try:
                return query()
            except LibvirtUnreachable as error:
                if isinstance(error, self._final):
                    raise
                deadline = self.deadline() if deadline is None else deadline
                if self._host.now() + RETRY_INTERVAL > deadline or self._wait(RETRY_INTERVAL) is False:
                    raise


def retry_of_action(agent: VirtualDomain) -> LibvirtRetry:
    """Return the retries of a start or migration at one libvirt: together they have one deadline, counted from now."""
    deadline = agent.host.now() + min(AWAY_LIMIT, agent.time_left() / 3)
    return LibvirtRetry(agent.host, lambda: deadline, final=LibvirtMissing)
