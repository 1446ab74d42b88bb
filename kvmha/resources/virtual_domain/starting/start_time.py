"""How long the last start of each guest on this node took, for the predictions of recovery times.

Pacemaker's history cannot tell: a migration removes the start from it, and a reload takes the start's place.
"""

from __future__ import annotations

import contextlib

from kvmha.ocf import state_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent

STATE_FILE = "start-times"


def record(agent: Agent) -> None:
    """Record the start that ends now, if that can be done."""
    seconds = agent.host.now() - agent.started_at
    began = agent.host.wall_clock() - seconds
    with contextlib.suppress(OSError):
        state_file.write(agent.host, STATE_FILE, agent.env.instance, {"start": f"{began:.0f},{seconds * 1000:.0f}"})


def read_all(host: Host) -> str:
    """Return the starts since the boot, as words of the form RESOURCE,EPOCH,MILLISECONDS."""
    names = host.list_names(f"{state_file.FOLDER}/{STATE_FILE}")
    starts = {name: state_file.read(host, STATE_FILE, name).get("start") for name in names if not name.endswith(".new")}
    return " ".join(f"{name},{start}" for name, start in starts.items() if start)
