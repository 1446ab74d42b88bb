"""Choose the address to which a guest's memory is sent: where no parameter gives it, that of the target's libvirt.

libvirt would take the name that the target has for itself. The source may not know that name, or know another machine
by it: Debian's installer writes ``127.0.1.1 n2.example.org n2`` into /etc/hosts. Disks that are copied go there too.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.tools.libvirt import LibvirtError, migration_uri, qemu_conf
from kvmha.tools.libvirt.connection import with_detour
from kvmha.tools.network import network_path

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import Libvirt, Migration

LIMIT = 3.0
"""Seconds for each question that this takes."""

CONF_SIZE = 256 * 1024


def choose_memory_uri(agent: VirtualDomain, target: str, peer: Libvirt) -> str:
    """Return the URI for a guest's memory; empty if a parameter gives it, or if libvirt chooses better."""
    if migration_parameters.configured_memory_uri(agent, target) or migration_parameters.is_tunnelled(agent):
        return ""
    if _configured_address(peer):
        return ""
    host = migration_parameters.memory_host(agent, target)
    transport = migration_uri.transport_of(migration_parameters.peer_uri(agent, target))
    if transport not in ("tcp", "tls") and not _resolves(agent, host):
        return ""
    if migration_parameters.is_encrypted(agent) and transport != "tls" and _resolves(agent, peer.hostname()):
        # QEMU's certificate vouches for that name, and perhaps for no other.
        return ""
    return migration_uri.migrate_uri(host, agent.param("migrateport"))


def avoid_dead_link(agent: VirtualDomain, request: Migration, peer: Libvirt) -> Migration:
    """Return a migration that takes another link where the usual one is dead. Raises LibvirtError."""
    target_uri = with_detour(agent.host, request.target_uri)
    usual = request.migrate_uri
    if target_uri != request.target_uri and not usual and not migration_parameters.is_tunnelled(agent):
        usual = migration_uri.migrate_uri(_configured_address(peer) or peer.hostname(), None)
    memory_uri = with_detour(agent.host, usual)
    if memory_uri == usual:
        return request.replace(target_uri=target_uri)
    name = migration_uri.host_of(usual)
    agent.report.log(f"migrating to {memory_uri}, as the link to {name} is dead", warning=True)
    # QEMU checks the certificate for the same name as always.
    checked = {"tls.destination": name} if migration_parameters.is_encrypted(agent) else {}
    return request.replace(target_uri=target_uri, migrate_uri=memory_uri, parameters={**checked, **request.parameters})


def _configured_address(peer: Libvirt) -> str:
    """Return the migration address in the target's qemu.conf; empty if it has none."""
    try:
        return qemu_conf.migration_address(peer.read_file_tail(qemu_conf.PATH, CONF_SIZE, limit=LIMIT))
    except LibvirtError:
        return ""


def _resolves(agent: VirtualDomain, name: str) -> bool:
    """Tell whether this node resolves a name, and to the address of another machine."""
    if not name:
        return False
    try:
        address = network_path.parse_lookup(agent.host.run(*network_path.lookup_argv(name), timeout=LIMIT).out)
    except CommandError:
        return False
    return bool(address) and not network_path.is_loopback(address)
