"""Faults of a guest's storage that a restart does not end: it is full, or no other node is known to read it."""

from __future__ import annotations

import contextlib
from functools import partial

from kvmha.host import CommandError, CommandTimeout
from kvmha.nodes.access import NodeAccess
from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import LOST_EVERYWHERE
from kvmha.record import Record
from kvmha.resources.virtual_domain import guest_alert
from kvmha.resources.virtual_domain.starting import peer_check
from kvmha.storage import disk_probe, full_storage
from kvmha.storage.disks import find_written_disks
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.pacemaker import crm_mon

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.disks import WrittenDisk
    from kvmha.tools.domain.disks import Image
    from kvmha.tools.pacemaker.crm_mon import NodeStatus

# The kinds of faults, and of their alerts.
FULL = "storage-full"
LOST = "storage-lost"

FULL_POOL_FILE = "full-ceph-pools"
"""For each pool of Ceph, when this node has last ``alerted`` that it is full."""

ALERT_INTERVAL_S = 3600.0
"""Seconds between two alerts for one fault."""

ANSWER_S = 6.0
"""Seconds for one question to a storage, the cluster or another node."""


class OtherNodes(Record):
    """What the other nodes meet on some disks."""

    is_readable: bool
    """One that may run guests has read them all."""
    is_lost: bool
    """Each has answered, and has lost one of them."""

    def describe(self, fault: str) -> str:
        """Return the words that follow "its storage", for a fault of this node that no other is known to lack."""
        return f"{LOST_EVERYWHERE}: {fault}" if self.is_lost else f"is not known to work on another node: {fault}"


def answer_s(agent: VirtualDomain) -> float:
    """Return the seconds for the next question."""
    return max(min(ANSWER_S, agent.time_left() / 3), 0.2)


def read_disks(agent: VirtualDomain, xml: str) -> Sequence[WrittenDisk]:
    """Return the written disks of a status file or a definition. Raises CommandTimeout if their folders hang."""
    try:
        return agent.use_disk("its storage", lambda: find_written_disks(agent.host, xml))
    except DomainXmlError:
        return ()


def find_lack_of_room(agent: VirtualDomain, disks: Iterable[WrittenDisk]) -> str:
    """Return which storage of these disks is full, or nothing."""
    lacks = (full_storage.find_lack_of_room(agent.host, disk, timeout=answer_s(agent)) for disk in disks)
    return next(filter(None, lacks), "")


def list_other_nodes(agent: VirtualDomain) -> list[NodeStatus] | None:
    """Return the other online nodes; None if the cluster does not tell."""
    try:
        status = crm_mon.query(agent.host, timeout=answer_s(agent))
    except CommandError:
        return None
    if status is None:
        return None
    here = peer_check.own_name(agent)
    return [node for node in status.nodes if node.is_online and not node.is_guest and node.name != here]


def read_elsewhere(agent: VirtualDomain, disks: Sequence[WrittenDisk]) -> OtherNodes:
    """Have the other nodes read these disks. One that cannot be asked proves nothing."""
    others = list_other_nodes(agent)
    if others is None:
        return OtherNodes(is_readable=False, is_lost=False)
    access = NodeAccess(agent.host, peer_check.own_name(agent), is_shared=False)
    limit = answer_s(agent)
    images = [each.disk.image for each in disks]
    calls = [partial(_try_read_all, access.host_of(node.name), images, limit) for node in others]
    answers = agent.host.call_in_parallel(calls, what="the nodes", timeout=1.5 * limit + min(1.5, limit / 2))
    readers = [node for node, answer in zip(others, answers) if answer == ""]
    return OtherNodes(
        is_readable=any(not node.is_standby and not node.is_maintenance for node in readers),
        is_lost=all(isinstance(answer, str) and disk_probe.is_loss(answer) for answer in answers),
    )


def _try_read_all(host: Host, images: Sequence[Image], seconds: float) -> str:
    return next(filter(None, (disk_probe.try_read_there(host, image, seconds) for image in images)), "")


def find_shared_fault(agent: VirtualDomain, status_xml: str) -> str:
    """Return such a fault of a guest that runs, or nothing: by its error_policy it gets the errors, or it waits."""
    try:
        disks = read_disks(agent, status_xml)
    except CommandTimeout as silence:
        return str(silence)
    if lack := find_lack_of_room(agent, disks):
        return f"its storage {lack}"
    for each in disks:
        image = each.disk.image
        error = ""
        with contextlib.suppress(CommandError):
            error = disk_probe.try_read(agent.host, image, answer_s(agent))
        # storage_watch tells slow from silent where it can, and a server of NBD may serve only one client.
        if disk_probe.is_loss(error) and (error != disk_probe.SILENT or image.protocol == "iscsi"):
            others = read_elsewhere(agent, [each])
            return "" if others.is_readable else f"its storage {others.describe(f'{image.label} {error}')}"
    return ""


def report_full_pool(agent: VirtualDomain, status_xml: str, target: str) -> str:
    """Return that the pool of an RBD disk is full, and send an alert; nothing if it has room."""
    host = agent.host
    disks = []
    with contextlib.suppress(CommandTimeout):
        disks = [each for each in read_disks(agent, status_xml) if each.disk.target == target]
    lack = find_lack_of_room(agent, disks)
    pool = "".join(each.disk.image.name.partition("/")[0] for each in disks)
    alerted_at = float(state_file.read(host, FULL_POOL_FILE, pool).get("alerted", "-inf"))
    if lack and host.now() - alerted_at >= ALERT_INTERVAL_S:
        with contextlib.suppress(OSError):
            state_file.write(host, FULL_POOL_FILE, pool, {"alerted": f"{host.now():.1f}"})
        sentence = f"{agent.env.instance}: {lack} (the writes of all its guests wait until there is free space)"
        guest_alert.send(agent, FULL, sentence)
    return lack
