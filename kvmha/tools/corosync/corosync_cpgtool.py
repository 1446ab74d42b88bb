"""corosync-cpgtool: whether Pacemaker runs on any member, which a node without a Pacemaker of its own can ask too."""

from __future__ import annotations

from kvmha.host import Host

CONTROLLER_GROUP = "crmd"
"""The process group of Pacemaker's controllers. A group is listed for as long as it has a member."""


def has_pacemaker(host: Host, *, timeout: float) -> bool:
    """Tell whether a member runs Pacemaker; False where corosync does not run. Raises CommandError."""
    output = host.run("corosync-cpgtool", "-n", timeout=timeout, ok=None).out
    return any(line.startswith(CONTROLLER_GROUP) for line in output.splitlines())
