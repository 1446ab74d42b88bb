"""The line "guests" of the status: guest agents that are connected and silent, as after a kernel panic.

They are asked only for a status, so an idle cluster does nothing for this.
"""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Iterator

from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.state.node_domains import choose_uris
from kvmha.host import CommandError, Host
from kvmha.policy import guest_state
from kvmha.policy.guest import GuestIdentity
from kvmha.policy.protection import REDUCED, ProtectionPoint
from kvmha.policy.protection.records import format_first_three
from kvmha.policy.run_state import LibvirtAnswers
from kvmha.remedy import advise
from kvmha.tools import libvirt
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.pacemaker.cib import Cib, Resource
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

INTERVAL_S = 60.0
"""Seconds between two rounds of pings, for a status that is kept up to date."""

TIMEOUT_S = libvirt.AGENT_PING_TIMEOUT + 2.0

CONNECTIONS = 4
"""To each node at most. A silent agent takes one for nearly the whole round."""


class GuestAgents:
    """The answers of the last round of pings."""

    def __init__(self) -> None:
        self._asked_at = -math.inf
        self._silent: set[str] = set()

    def gather_points(
        self, host: Host, live: Cib, status: ClusterStatus, answers: LibvirtAnswers
    ) -> tuple[ProtectionPoint, ...]:
        """Return one point with the guests whose agents are silent; none if there are none."""
        by_node = {node: list(_list_guests(live, status, answers, node)) for node in answers.answered}
        if host.now() - self._asked_at >= INTERVAL_S:
            self._silent = _find_silent(host, live, by_node)
            self._asked_at = host.now()
        self._silent &= {guest.id for guests in by_node.values() for guest in guests}
        names = tuple(sorted(self._silent))
        if not names:
            return ()
        problem = "its guest agent does not answer" if len(names) == 1 else "their guest agents do not answer"
        remedy = advise(f"kvmha guest restart {names[0]} --force", condition="if its console shows that it hangs:")
        message = f"{format_first_three(names)}: {problem}"
        return (ProtectionPoint(name="guests", level=REDUCED, said=message, remedy=remedy, guests=names),)


def _list_guests(live: Cib, status: ClusterStatus, answers: LibvirtAnswers, node: str) -> Iterator[Resource]:
    """Yield the guests that execute on a node, and whose silence counts."""
    for name, copies in answers.copies.items():
        resource = live.resource(name)
        seen = status.resource(name)
        if resource is None or seen is None or seen.pending or node not in copies:
            continue
        guest = live.effective(resource)
        if copies[node].state == "running" and guest.params.get("on_agent_silent") != guest_state.RUNNING:
            yield guest


def _find_silent(host: Host, live: Cib, by_node: dict[str, list[Resource]]) -> set[str]:
    silent: set[str] = set()

    def ping(uri: str, guests: list[Resource]) -> None:
        connection = libvirt.Libvirt(host, uri, lambda: TIMEOUT_S)
        for guest in guests:
            identity = find_identity(host, live, guest.id)
            is_connected = functools.partial(_is_connected, connection, identity)
            with contextlib.suppress(CommandError):
                # The agent may end on purpose meanwhile, as in a reboot.
                if is_connected() and connection.agent_error(identity) and is_connected():
                    silent.add(guest.id)

    all_guests = [guest for guests in by_node.values() for guest in guests]
    uris = choose_uris(host, all_guests, list(by_node)) if all_guests else {}
    calls = [
        functools.partial(ping, uri, by_node[node][first::CONNECTIONS])
        for node, uri in uris.items()
        for first in range(min(CONNECTIONS, len(by_node[node])))
    ]
    for error in host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S):
        if error is not None and not isinstance(error, CommandError):
            raise error
    # A call that is late goes on.
    return silent.copy()


def _is_connected(connection: libvirt.Libvirt, guest: GuestIdentity) -> bool:
    return has_connected_agent(connection.live_definition(guest) or "")
