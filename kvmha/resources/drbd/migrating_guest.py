"""Where the guest of a replica is in its migration, by libvirt's status file; and the end of a QEMU without it.

libvirt is not asked: it may be waiting for a QEMU that waits for the replica. It saves the phase ``finish3`` before it
tells the target's QEMU to run (qemuMigrationDstFinish), and the state ``running`` only afterwards.
"""

from __future__ import annotations

from kvmha.host import SIGCONT, SIGKILL, SIGSTOP
from kvmha.resources.drbd import openers
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Literal

    from kvmha.host import Host
    from kvmha.ocf.agent import Agent
    from kvmha.policy.drbd.replica import Replica

    Place = Literal["here", "absent", "sent", "in transit", "unknown"]
    """See ``decide_peer_fencing``."""

END_LIMIT = 2.0
"""Seconds for a process that was killed to close its files."""


def locate(host: Host, replica: Replica) -> Place:
    """Return where the guest is."""
    places = set(find_qemus(host, replica).values())
    if not places:
        return "absent"
    return places.pop() if len(places) == 1 else "unknown"


def find_qemus(host: Host, replica: Replica) -> dict[int, Place]:
    """Return where the guest of each QEMU is that has one of the devices open."""
    pids = qemu_process.find_all_processes(host)
    return {pid: _read_place(host, pid) for pid in pids if openers.is_open_in(host, pid, replica)}


def _read_place(host: Host, pid: int) -> Place:
    guest = qemu_process.guest_of_process(host, pid)
    text = qemu_process.read_status_xml(host, guest) if guest else ""
    status = qemu_process.parse_status(text)
    if status is None or status.pid != pid or "</domstatus>" not in text:
        return "unknown"
    operation = qemu_process.parse_operation(text)
    phase = qemu_process.parse_job_attribute(text, "phase")
    if status.reason.startswith("post-copy"):
        return "in transit"
    if operation == "migration in":
        return "absent" if phase == "prepare" and status.state == "paused" else "in transit"
    if status.state != "paused":
        return "here"
    if operation == "migration out":
        return "sent" if phase in ("perform3_done", "confirm3") else "here"
    # The job has ended with its client.
    return "sent" if status.reason == "migration" else "here"


def end_qemus(agent: Agent, replica: Replica, place: Place) -> None:
    """End the replica's QEMUs whose guest is at that place. Raises OSError."""
    for pid, found_place in find_qemus(agent.host, replica).items():
        if found_place == place:
            agent.report.log(f"{replica.resource}: ending the QEMU of a migration (pid {pid})", warning=True)
            _end_qemu(agent, replica, pid, place)


def _end_qemu(agent: Agent, replica: Replica, pid: int, place: Place) -> None:
    """Kill a QEMU, which is stopped for the last check: libvirt may tell it to run at any moment."""
    host = agent.host

    def has_device() -> bool:
        return openers.is_open_in(host, pid, replica)

    def is_unchanged() -> bool:
        return _read_place(host, pid) == place

    host.kill(pid, SIGSTOP, still=has_device, wait=0.0)
    try:
        host.kill(pid, SIGKILL, still=is_unchanged, wait=min(END_LIMIT, agent.time_left()))
    finally:
        host.kill(pid, SIGCONT, still=has_device, wait=0.0)
