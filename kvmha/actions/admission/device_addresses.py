"""Keep the addresses and controllers of a guest in its definition, as libvirt does for a domain that it keeps.

A device has the address that the definition gives it; else the one that it had, or runs with; else libvirt's choice.
libvirt tells that only of a defined domain, so it has a stand-in for a moment. Where it does not answer, or refuses the
definition, the checks of the command say so, and ``watch`` adds the addresses once the guest runs.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.remedy import advise, with_remedy
from kvmha.store.files import STAND_IN_LOCK
from kvmha.tools.domain import addresses, disk_order, editor, parse_identity, stand_in
from kvmha.tools.qemu import qemu_process

LOCK_WAIT_S = 30.0

STAND_IN_FILE = f"/etc/libvirt/qemu/{stand_in.NAME}.xml"


def keep(host: Host, xml: str, known: str) -> str:
    """Return a definition that has its UUID with all addresses; ``known`` is the guest's earlier one, if any.

    An unchanged definition stays as it is, also without addresses.
    """
    if editor.is_same(xml, known):
        return xml
    xml = addresses.drop_stale(xml, known)
    if addresses.is_complete(xml):
        return xml
    xml = addresses.inherit(xml, known)
    if editor.is_same(xml, known) or addresses.is_complete(xml):
        return xml
    guest = parse_identity(xml.encode())
    running = read_running(host, guest) or (_query_running(host, guest) if known else "")
    if known and not addresses.is_complete(known):
        # First the guest as it is without the change.
        known = _let_libvirt_choose(host, record(host, known, running), running)
        xml = addresses.inherit(xml, known)
    xml = addresses.inherit(xml, running)
    xml = _let_libvirt_choose(host, disk_order.place_new_disks(xml, running) if known else xml, running)
    return _with_free_port(host, xml, running) if known and addresses.has_free_port(known) else xml


def record(host: Host, xml: str, running: str) -> str:
    """Return a definition that was stored without addresses with those that its guest runs with."""
    recorded = addresses.inherit(xml, running)
    # libvirt has left one port free at each start, as it does only in a definition that names none.
    return recorded if addresses.ROOT_PORT in xml else _with_free_port(host, recorded, running)


def _with_free_port(host: Host, xml: str, running: str) -> str:
    """Return a definition with one more PCIe root port if it has some, and none for the next disk that is plugged."""
    is_full = addresses.ROOT_PORT in xml and addresses.is_complete(xml) and not addresses.has_free_port(xml)
    return _let_libvirt_choose(host, addresses.add_port(xml), running) if is_full else xml


def read_running(host: Host, guest: GuestIdentity) -> str:
    """Return what a guest runs with on this node; nothing if it does not."""
    xml = qemu_process.parse_definition(qemu_process.read_status_xml(host, guest))
    return xml if xml and parse_identity(xml.encode()).uuid == guest.uuid else ""


def _query_running(host: Host, guest: GuestIdentity) -> str:
    """Return what a guest of the cluster runs with; nothing if it is stopped, or if that cannot be asked."""
    with contextlib.suppress(CommandError):
        status = LiveCluster(host, timeout=libvirt_access.LIBVIRT_TIMEOUT_S).find_status()
        if status is not None:
            for resource in LiveCluster(host).records.primitives():
                seen = status.resource(resource.id) if resource.params.get("domain") == guest.name else None
                if seen is not None and seen.nodes:
                    uri = libvirt_access.node_uri(host, resource.params, seen.nodes[0])
                    return libvirt_access.connect(host, uri).live_definition(guest) or ""
    return ""


def _let_libvirt_choose(host: Host, xml: str, running: str) -> str:
    """Return a definition with libvirt's choice for what it lacks; as it is if there is no answer."""
    if addresses.is_complete(xml):
        return xml
    with contextlib.suppress(CommandError, OSError), _hold_stand_in(host):
        libvirt = libvirt_access.domains_at(host)
        libvirt.define(stand_in.make_stand_in(xml, running))
        try:
            answer = libvirt.kept_domain(stand_in.NAME)
            xml = addresses.inherit(xml, answer.xml if answer is not None else "")
        finally:
            libvirt.undefine(stand_in.NAME)
    return xml


def remove_stand_in(host: Host) -> None:
    """Remove the stand-in that a killed command has left. Raises CommandError."""
    if host.exists(STAND_IN_FILE):
        with _hold_stand_in(host):
            libvirt_access.domains_at(host).undefine(stand_in.NAME)


@contextlib.contextmanager
def _hold_stand_in(host: Host) -> Iterator[None]:
    """Be the only command of this node that has a stand-in. Raises CommandError."""
    lock = host.lock(STAND_IN_LOCK.path, timeout=LOCK_WAIT_S)
    if lock is None:
        raise CommandError(
            (STAND_IN_LOCK.path,),
            with_remedy(f"is locked by another command for {LOCK_WAIT_S:.0f} s", "see " + advise("kvmha tasks")),
        )
    try:
        yield
    finally:
        host.unlock(lock)
