"""The lines of the cluster's log that are about one guest."""

from __future__ import annotations

import re

from kvmha.cluster.state.guest_identity import read_guest_identity
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, Host
from kvmha.tools.systemd.cluster_log import LogLine

BOOKKEEPING = re.compile(r"\bSetting kvmha-[^\s\[]+\[|\baborted by (status|nodes)-\w+-kvmha-")
"""Each node logs each change of kvmha's node attributes, many of which name all guests."""


def select_guest_lines(host: Host, name: str, lines: tuple[LogLine, ...]) -> tuple[LogLine, ...]:
    """Return the lines about a guest, also those in which libvirt calls it by its own name or UUID. Raises UserError if
    there are none, and the cluster has no such resource.
    """
    names = {name}
    try:
        live = LiveCluster(host).records
        names |= set(filter(None, read_guest_identity(host, live, name)))
    except (CommandError, UserError):
        # The log is read just because the cluster does not answer.
        live = None
    selected = tuple(line for line in lines if line.is_about(names) and not BOOKKEEPING.search(line.text))
    if not selected and live is not None and live.resource(name) is None:
        guests = (resource.id for resource in live.walk() if resource.agent.endswith(":VirtualDomain"))
        raise no_such("guest", name, guests)
    return selected
