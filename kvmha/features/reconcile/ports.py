"""Put the ports of this node's guests back on their bridges, and tell people. No guest is moved or restarted for it."""

from __future__ import annotations

from collections.abc import Callable

from kvmha import alert
from kvmha.actions.guest_config.guest_resource import list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError
from kvmha.problem import Problem
from kvmha.tools.network import guest_ports, rtnetlink
from kvmha.tools.network.guest_ports import GuestPort
from kvmha.tools.qemu import qemu_process

SECOND_LOOK_S = 1.0
"""Seconds between two looks at a port: libvirt writes its status file only after it has moved or removed one."""


def put_ports_back(live: LiveCluster, say: Callable[[str], None]) -> dict[str, str]:
    """Return the guests that had a detached port, each with why it still has; empty if it is back. Raises OSError."""
    host = live.host
    ports = _list_ports(live)
    if not ports:
        return {}
    try:
        guest_ports.note_vlans(host, (port for _guest, port in ports))
    except (CommandError, OSError) as error:
        say(f"the VLANs of the guests' ports are not noted: {error}")
    first = _find_detached(live, ports)
    if not first:
        return {}
    host.sleep(SECOND_LOOK_S)
    errors = {guest: "" for guest, _port, _reason in first}
    mended: dict[str, list[str]] = {}
    for guest, port, reason in (each for each in _find_detached(live, _list_ports(live)) if each in first):
        try:
            obstacle = guest_ports.put_back(host, port)
        except CommandError as error:
            obstacle = str(error)
        if obstacle:
            errors[guest] = f"{reason}, and {obstacle}"
        else:
            mended.setdefault(guest, []).append(reason)
    # Only now: an alert takes time, and a guest may be the mail server.
    for guest, reasons in mended.items():
        what = f"{', '.join(reasons)} on {live.here}"
        message = f"{what} (a restart of the network does that), and is put back"
        if all(reason.endswith(guest_ports.IS_DOWN) for reason in reasons):
            message = f"{what}, and is set up again (a link stays down after virsh domif-setlink)"
        problem = Problem(code="network-port", subject=guest, said=message)
        say(str(problem))
        alert.tell(host, problem)
    return errors


def _list_ports(live: LiveCluster) -> list[tuple[str, GuestPort]]:
    host = live.host
    ports = []
    for guest in list_guests_on(live, live.here):
        if guest.identity.label and qemu_process.read_status(host, guest.identity) is not None:
            identity = guest.identity if guest.identity.name else qemu_process.complete_identity(host, guest.identity)
            status_xml = qemu_process.read_status_xml(host, identity)
            if qemu_process.parse_operation(status_xml) not in ("start", "migration in"):
                ports += [(guest.name, port) for port in guest_ports.parse_ports(status_xml)]
    return ports


def _find_detached(live: LiveCluster, ports: list[tuple[str, GuestPort]]) -> list[tuple[str, GuestPort, str]]:
    links = rtnetlink.links()
    judged = ((guest, port, guest_ports.why_detached(live.host, port, links)) for guest, port in ports)
    return [(guest, port, reason) for guest, port, reason in judged if reason]
