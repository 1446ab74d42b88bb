"""The mark of a replica whose Primary role a guest or a command holds: a file on its node, and a private attribute.

The file names a descriptor that had the device open, so that a monitor looks at one link and not at all processes. The
attribute tells the other nodes that the replica is promoted, as no resource of the cluster does, and whether its guest
is being migrated away.
"""

from __future__ import annotations

from kvmha import HELD_MARKS, HELD_ROLE_PREFIX
from kvmha.host import CommandError
from kvmha.ocf import state_file
from kvmha.resources.drbd import replica_state
from kvmha.tools.pacemaker import attrd_updater

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent

LIMIT = 10.0
"""Seconds to write the attribute."""

PROMOTED = "2"
"""The value of the attribute."""

MIGRATING = "migrating"
"""Its value on the source, while migrate_to runs there."""


def lock_path(resource: str) -> str:
    """Return the file whose shared lock keeps a replica promoted while its device is closed."""
    return f"{replica_state.LOCKS}/{resource}.held"


def is_marked(host: Host, resource: str) -> bool:
    """Tell whether a replica is promoted for a guest or a command, or may be."""
    return host.exists(state_file.path(HELD_MARKS, resource))


def list_marked(host: Host) -> list[str]:
    """Return all resources of which that is so."""
    return host.list_names(f"{state_file.FOLDER}/{HELD_MARKS}")


def write(host: Host, resource: str, opener: str = "") -> None:
    """Write the file, unless it is there and no other ``opener`` is given. Raises OSError."""
    noted = state_file.read(host, HELD_MARKS, resource).get("opener")
    if noted is None or opener not in ("", noted):
        try:
            state_file.write(host, HELD_MARKS, resource, {"opener": opener or "-"})
        except OSError:
            # An empty file is a mark too, and a full /run takes it.
            if not is_marked(host, resource):
                state_file.write(host, HELD_MARKS, resource, {})


def publish(agent: Agent, resource: str, value: str = PROMOTED) -> None:
    """Write the attribute. Raises CommandError."""
    attrd_updater.write(agent.host, HELD_ROLE_PREFIX + resource, value, timeout=_limit(agent))


def try_to_publish(agent: Agent, resource: str) -> bool:
    """Write the attribute, or log why not: DRBD's fencing keeps two replicas apart without it too."""
    try:
        publish(agent, resource)
    except CommandError as error:
        agent.report.log(f"{resource}: cannot tell the cluster that it is promoted: {error}", warning=True)
        return False
    return True


def remove(agent: Agent, resource: str) -> None:
    """Remove the attribute, and then the file. Raises CommandError, OSError."""
    allowed = (0, attrd_updater.NO_CLUSTER)
    attrd_updater.write(agent.host, HELD_ROLE_PREFIX + resource, "", timeout=_limit(agent), ok=allowed)
    state_file.remove(agent.host, HELD_MARKS, resource)


def _limit(agent: Agent) -> float:
    return min(LIMIT, agent.time_left() / 2 + 0.1)
