"""Close the connections that an earlier migration left, before their late commands disturb the next one.

An aborted migration ends with a command to the target's libvirt to drop its copy. If the path is cut, the kernel keeps
that command, and repeats it at growing intervals for minutes after the agent has ended. It names the guest and not the
migration, so it ends whichever migration of the guest is under way when it arrives (seen with libvirt 9.0: the path
was whole again after 50 s, the next migration began 10 s later and was ended 3 s after that).
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.tools.corosync import detour
from kvmha.tools.libvirt import migration_uri
from kvmha.tools.network import ss

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

LIMIT = 20.0
"""Seconds to wait for connections that the kernel cannot close, or a third of the action if that is less."""

INTERVAL = 1.0


def end_orphaned_connections(agent: VirtualDomain, guest: str, target: str, uri: str) -> None:
    """Close the connections of an earlier migration to the target. Raises OcfError if one remains.

    Connections through ssh are not seen: they belong to a process of their own.
    """
    daemon = migration_uri.daemon_address(uri)
    if daemon is None:
        return
    deadline = agent.host.now() + min(LIMIT, agent.time_left() / 3)
    name, port = daemon
    for address in (name, *detour.list_addresses(agent.host, target)):
        _end_connections(agent, guest, target, (address, port), deadline)


def _end_connections(agent: VirtualDomain, guest: str, target: str, daemon: tuple[str, int], deadline: float) -> None:
    try:
        while _run_ss(agent, ss.orphaned_connections_argv(*daemon)):
            if agent.host.now() + INTERVAL > deadline:
                reason = (
                    f"{guest}: cannot migrate to {target}: a command of an earlier migration is still on its way there"
                )
                raise OcfError(codes.ERR_GENERIC, reason)
            agent.report.log(
                f"migrating {guest}: closing the connections of an earlier migration to {target}", warning=True
            )
            _run_ss(agent, ss.kill_orphaned_connections_argv(*daemon))
            agent.host.sleep(INTERVAL)
    except CommandError as error:
        # They are rare, so that a failed search does not refuse the migration.
        agent.report.log(
            f"migrating {guest}: cannot look for connections of an earlier migration: {error}", warning=True
        )


def _run_ss(agent: VirtualDomain, argv: tuple[str, ...]) -> str:
    """Raises CommandError."""
    return agent.host.run(*argv, timeout=min(ss.TIMEOUT, agent.time_left())).out.strip()
