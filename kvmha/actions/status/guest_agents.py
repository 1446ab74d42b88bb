"""The line "guests" of the status: silent guest agents, as after a kernel panic, and QEMUs that owe libvirt an answer.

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
from kvmha.policy.guests import guest_state
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.policy.protection.records import format_first_three
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.tools import libvirt
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.pacemaker.cib import Cib, Resource
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

QEMU = "QEMU"
AGENT = "guest agent"

INTERVAL_S = 60.0
"""Seconds between two rounds of pings, for a status that is kept up to date."""

TIMEOUT_S = libvirt.AGENT_PING_TIMEOUT + 2.0

CONNECTIONS = 4
"""To each node at most. A silent agent takes one for nearly the whole round."""


class GuestAgents:
    """The answers of the last round of pings."""

    def __init__(self) -> None:
        self._asked_at = -math.inf
        self._silent: dict[str, str] = {}

    def gather_points(
        self, host: Host, live: Cib, status: ClusterStatus, answers: LibvirtAnswers
    ) -> tuple[Problem, ...]:
        """Return one point with the guests whose agents or QEMUs are silent; none if there are none."""
        by_node = {node: list(_list_guests(live, status, answers, node)) for node in answers.answered}
        if host.now() - self._asked_at >= INTERVAL_S:
            self._silent = _find_silent(host, live, by_node)
            self._asked_at = host.now()
        running = {guest.id for guests in by_node.values() for guest in guests}
        self._silent = {name: part for name, part in self._silent.items() if name in running}
        names = tuple(sorted(self._silent))
        if not names:
            return ()
        problems = []
        for part in (QEMU, AGENT):
            if hit := [name for name in names if self._silent[name] == part]:
                problem = f"its {part} does not answer" if len(hit) == 1 else f"their {part}s do not answer"
                problems.append(f"{format_first_three(hit)}: {problem}")
        remedy = advise(f"kvmha guest restart {names[0]} --force", condition="if its console shows that it hangs:")
        point = Problem(code="guests", level=REDUCED, said="; ".join(problems), remedy=remedy, guests=names)
        return (point.replace(part="guest", subjects=names),)


def _list_guests(live: Cib, status: ClusterStatus, answers: LibvirtAnswers, node: str) -> Iterator[Resource]:
    """Yield the guests that execute on a node."""
    for name, copies in answers.copies.items():
        resource = live.resource(name)
        seen = status.resource(name)
        if resource is None or seen is None or seen.pending or node not in copies:
            continue
        if copies[node].state == "running":
            yield live.effective(resource)


def _find_silent(host: Host, live: Cib, by_node: dict[str, list[Resource]]) -> dict[str, str]:
    """Return by guest what is silent: QEMU or AGENT."""
    silent: dict[str, str] = {}

    def ping(uri: str, guests: list[Resource]) -> None:
        connection = libvirt.Libvirt(host, uri, lambda: TIMEOUT_S)
        for guest in guests:
            identity = find_identity(host, live, guest.id)
            is_connected = functools.partial(_is_connected, connection, identity)
            with contextlib.suppress(CommandError):
                if connection.is_qemu_silent(identity):
                    silent[guest.id] = QEMU
                elif guest.params.get("on_agent_silent") == guest_state.RUNNING:
                    continue
                # The agent may end on purpose meanwhile, as in a reboot.
                elif is_connected() and connection.agent_error(identity) and is_connected():
                    silent[guest.id] = AGENT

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
