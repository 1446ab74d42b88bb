"""What libvirt knows of its node and a migration needs: versions, free memory, machine types, networks."""

from __future__ import annotations

from kvmha.policy.guests.guest import PROOF_UUID
from kvmha.tools.libvirt.connection import CALL_LIMIT, Connection
from kvmha.tools.libvirt.states import MIGRATION_OPERATIONS, guest_state, is_waiting_for_memory

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ALL_CELLS = -1
"""Instead of the number of a NUMA cell, of which a node may have several."""

PROBE_LIMIT = 8.0
"""Seconds for one question: QEMU may have to be asked for its abilities first."""


class NodeQueries(Connection):
    """Questions about a node."""

    def versions(self, limit: float = CALL_LIMIT) -> tuple[int, int]:
        """Return libvirt's version and QEMU's, as libvirt writes them: 9.0.0 is 9000000."""
        return self._call(
            lambda _libvirt, connection: (connection.getLibVersion(), connection.getVersion()), limit=limit
        )

    def hostname(self, limit: float = CALL_LIMIT) -> str:
        """Return the name that the node has for itself."""
        return self._call(lambda _libvirt, connection: str(connection.getHostname()), limit=limit)

    def count_cpus(self) -> int:
        """Return how many processors of the node are online, counting threads."""
        return self._call(lambda _libvirt, connection: int(connection.getInfo()[2]))

    def free_memory_mib(self) -> float | None:
        """Return the memory that another guest could have, in MiB: free, and what the kernel only caches.

        A guest that was started only to prove its backup ends when another one comes, and its memory counts as free.
        """

        def query(libvirt: Any, connection: Any) -> float | None:
            stats = connection.getMemoryStats(libvirt.VIR_NODE_MEMORY_STATS_ALL_CELLS, 0)
            if "free" not in stats:
                return None
            free_kib = sum(stats.get(name, 0) for name in ("free", "buffers", "cached"))
            return float((free_kib + _proofs_kib(libvirt, connection)) / 1024)

        return self._call(query)

    def free_pages_mib(self, sizes: tuple[int, ...]) -> dict[int, float]:
        """Return the free huge pages in MiB, by their size in KiB; a size that the node does not have is 0."""

        def query(libvirt: Any, connection: Any) -> dict[int, float]:
            mib_by_size = {}
            for size in sizes:
                try:
                    cells = connection.getFreePages([size], ALL_CELLS, 1, 0)
                except libvirt.libvirtError:
                    mib_by_size[size] = 0.0
                    continue
                mib_by_size[size] = sum(next(iter(cell.values())) for cell in cells.values()) * size / 1024
            return mib_by_size

        return self._call(query)

    def missing_machine_type(self, definition: str) -> str:
        """Return the guest's machine type if the node's QEMU does not have it, else nothing."""
        arch, machine, kind = _machine_of(definition)

        def query(libvirt: Any, connection: Any) -> str:
            try:
                connection.getDomainCapabilities(None, arch, machine, kind, 0)
            except libvirt.libvirtError as error:
                if error.get_error_code() == libvirt.VIR_ERR_INVALID_ARG:
                    return machine
                raise
            return ""

        return self._call(query, limit=PROBE_LIMIT) if machine else ""

    def exact_machine_type(self, definition: str) -> str:
        """Return the versioned machine type that the node's QEMU takes for the definition's; nothing if it has none."""
        from xml.etree import ElementTree

        arch, machine, kind = _machine_of(definition)

        def query(_libvirt: Any, connection: Any) -> str:
            return str(connection.getDomainCapabilities(None, arch or None, machine or None, kind, 0))

        return ElementTree.fromstring(self._call(query, limit=PROBE_LIMIT)).findtext("machine") or ""

    def active_networks(self) -> tuple[str, ...]:
        """Return the names of libvirt's networks that are active."""

        def query(libvirt: Any, connection: Any) -> tuple[str, ...]:
            networks = connection.listAllNetworks(libvirt.VIR_CONNECT_LIST_NETWORKS_ACTIVE)
            return tuple(sorted(network.name() for network in networks))

        return self._call(query)

    def links(self) -> tuple[str, ...] | None:
        """Return the names of the node's bridges and other interfaces; None where libvirt does not know them.

        It reads them again each time, where its list of node devices is that of udev, which a container does not have.
        It lists no taps, which the bridges of an Open vSwitch in user space are: this node's are taken to be there.
        """
        own = self._host.list_names("/sys/class/net")
        taps = {name for name in own if self._host.exists(f"/sys/class/net/{name}/tun_flags")}

        def query(libvirt: Any, connection: Any) -> tuple[str, ...] | None:
            try:
                names = {interface.name() for interface in connection.listAllInterfaces(0)}
            except libvirt.libvirtError:
                return None
            return tuple(sorted(names | taps)) if "lo" in names else None

        return self._call(query)

    def count_migrations(self) -> int:
        """Return how many guests come to the node or leave it at the moment."""

        def is_moving(libvirt: Any, domain: Any) -> bool:
            try:
                try:
                    return domain.jobStats().get("operation") in MIGRATION_OPERATIONS
                except libvirt.libvirtError:
                    # Of a guest that comes libvirt tells them on its source only.
                    return is_waiting_for_memory(guest_state(*domain.state()))
            except libvirt.libvirtError:
                # It ended in between.
                return False

        def query(libvirt: Any, connection: Any) -> int:
            domains = connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
            return sum(is_moving(libvirt, domain) for domain in domains)

        return self._call(query)


def _proofs_kib(libvirt: Any, connection: Any) -> int:
    """Return what guests that were started from their backups, to prove these, hold of the node's memory."""
    domains = connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
    proofs = [domain for domain in domains if domain.UUIDString().lower().startswith(PROOF_UUID)]
    if not proofs:
        return 0
    flags = libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT
    answers = connection.domainListGetStats(proofs, libvirt.VIR_DOMAIN_STATS_BALLOON, flags)
    return sum(statistics.get("balloon.rss", 0) for _domain, statistics in answers)


def _machine_of(definition: str) -> tuple[str, str, str]:
    """Return architecture, machine type and kind of virtualisation of a definition."""
    from kvmha.tools.domain import parse_tree

    domain = parse_tree(definition)
    system = domain.find("os/type")
    if system is None:
        return "", "", ""
    return system.get("arch", ""), system.get("machine", ""), domain.get("type", "")
