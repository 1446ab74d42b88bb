"""Tell the cluster that the disk below a replica has failed. A mark remembers that over a reboot.

Invariant: no action fails for it, and nothing but the status depends on it.
"""

from __future__ import annotations

from kvmha import FAILED_DISK_MARKS, FAILED_DISK_PREFIX
from kvmha.host import CommandError
from kvmha.resources.drbd import lasting_file
from kvmha.tools.pacemaker.crm_attribute import Attribute

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent

LIMIT = 5.0
"""Seconds to write the attribute."""


def publish(agent: Agent, resource: str, *, has_failed: bool) -> None:
    """Set or delete the node attribute, and then the mark; so the next monitor repeats what has not worked."""
    mark = f"{FAILED_DISK_MARKS}/{resource}"
    try:
        limit = min(LIMIT, agent.time_left() / 3 + 0.1)
        Attribute.named(FAILED_DISK_PREFIX + resource).write(agent.host, "yes" if has_failed else "", timeout=limit)
        if has_failed:
            lasting_file.write(agent.host, mark, "")
        else:
            lasting_file.remove(agent.host, mark)
    except (CommandError, OSError) as error:
        agent.report.log(f"{resource}: cannot record whether its disk has failed: {error}", warning=True)
