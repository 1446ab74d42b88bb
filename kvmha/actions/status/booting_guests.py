"""The guests that were started and have not answered yet, as their agents have marked them (boot_mark)."""

from __future__ import annotations

import re

from kvmha.host import Host
from kvmha.policy.guests import run_state
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.recovery.outage_end import GUEST_AGENT, SERVICE, OutageEnd
from kvmha.record import Record
from kvmha.store.attributes import BOOTING
from kvmha.tools.pacemaker import node_attributes


class Boot(Record):
    """Where a guest boots, and whose answer ends that."""

    node: str
    awaited: OutageEnd


def gather_booting(host: Host) -> dict[str, Boot]:
    """Return them by name; none if the cluster does not answer. The mark of a watcher that was killed expires."""
    return {
        guest: Boot(node=node, awaited=SERVICE if awaited == SERVICE else GUEST_AGENT)
        for node, text in node_attributes.try_of_all_nodes(host, BOOTING).items()
        for guest, awaited, until in re.findall(r"([^\s,]+),(\w+),(\d+)", text)
        if host.wall_clock() < int(until)
    }


def with_boots(host: Host, status: ProtectionStatus) -> ProtectionStatus:
    """Return a status in which a guest is not running before its first answer."""
    boots = gather_booting(host) if any(guest.run_state == run_state.RUNNING for guest in status.guests) else {}
    guests = (
        guest.replace(run_state=run_state.BOOTING, remark=f"its {boot.awaited} has not answered yet")
        if (boot := boots.get(guest.name)) and (guest.run_state, guest.nodes) == (run_state.RUNNING, (boot.node,))
        else guest
        for guest in status.guests
    )
    return status.replace(guests=tuple(guests))
