"""The checks of a start without the start: validate-all at level 20, which kvmha adopt calls on each node.

Invariant: nothing is changed, claimed or promoted, for the guest may run on another node meanwhile. What may be
different at the next start, such as the free memory, is a warning on standard error.

The meta attribute ``kvmha_awaited`` has the folders, a line each, that the cluster fills on this node only before a
start. Nothing below them is looked at. Standard input then has the definition as another node reads it.
"""

from __future__ import annotations

import sys

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests import start_checks
from kvmha.policy.networks.vlan_bridges import find_needed
from kvmha.resources.virtual_domain import validation
from kvmha.resources.virtual_domain.definition import parse_file, read_for_start
from kvmha.resources.virtual_domain.disks import disk_record, node_disks
from kvmha.resources.virtual_domain.starting import node_memory, peer_check
from kvmha.storage.disks import find_disks, find_drbd_minor
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt import LibvirtUnreachable
from kvmha.tools.linux import mountinfo
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition
    from kvmha.tools.domain.disks import Disk


class DryStart:
    """The checks of one guest on this node."""

    def __init__(self, agent: VirtualDomain) -> None:
        self._agent = agent
        self._host = agent.host
        self._mounts = mountinfo.read(agent.host)
        self._awaited = tuple(self._resolve(folder) for folder in agent.env.meta.get("kvmha_awaited", "").splitlines())

    def run(self) -> None:
        """Raise OcfError with the reason for which a start here would be refused. Raises LibvirtError."""
        validation.check_node(self._agent, self._is_awaited)
        definition = self._read_definition()
        if definition is None:
            self._agent.report.warn(f"start not checked: no node that answers has {self._agent.source} now")
            return
        self._check_domain(definition)
        try:
            self._check_disks(definition.xml)
            for warning in self._find_warnings(definition):
                self._agent.report.warn(warning)
        except DomainXmlError as error:
            raise OcfError(codes.ERR_INSTALLED, f"{self._agent.source}: {error}") from None

    def _resolve(self, path: str) -> str:
        """Return a path without symbolic links, and with a slash at its end."""
        real, _mount = self._agent.use_disk(path, lambda: mountinfo.resolve_path(self._host, path, self._mounts))
        return real.rstrip("/") + "/"

    def _is_awaited(self, path: str) -> bool:
        return self._resolve(path).startswith(self._awaited)

    def _read_definition(self) -> Definition | None:
        path = self._agent.param("config")
        if not path or not self._is_awaited(path):
            return read_for_start(self._agent)
        xml = sys.stdin.buffer.read()
        return parse_file(path, xml) if xml else None

    def _check_domain(self, definition: Definition) -> None:
        try:
            validation.check_domain(self._agent.libvirt(), definition)
        except LibvirtUnreachable as error:
            # libvirt itself may be what the cluster starts first.
            if not self._is_awaited("/"):
                raise
            self._agent.report.warn(f"start not checked: {error}")

    def _check_disks(self, xml: str) -> None:
        disks = tuple(disk for disk in find_disks(self._host, xml) if disk.path and not self._comes_later(disk))
        errors = [start_checks.disk_error(disk) for disk in node_disks.gather_disks(self._agent, disks)]
        if any(errors):
            raise OcfError(codes.ERR_GENERIC, "; ".join(filter(None, errors)))

    def _comes_later(self, disk: Disk) -> bool:
        """Tell whether a disk is mounted, activated or promoted only for a start."""
        if disk.image.volume and self._agent.param("start_resources"):
            return True
        return self._is_awaited(disk.path) or find_drbd_minor(self._host, disk) is not None

    def _find_warnings(self, definition: Definition) -> Iterator[str]:
        if qemu_process.find_processes(self._host, definition.guest):
            return
        links = self._host.list_names("/sys/class/net")
        for name in parse_start_needs(definition.xml).links:
            if links and find_needed(name, links) not in links:
                yield f"a start would fail now: no such bridge: {name}"
        for path in disk_record.list_own_disks(self._agent, definition):
            yield f"disk {path} is not shared: no start here once the guest has been started on another node"
        if self._agent.param("memory_check"):
            for need in node_memory.gather_memory(self._host, parse_memory(definition.xml)):
                if error := start_checks.memory_error(need, definition.guest.name, peer_check.own_name(self._agent)):
                    yield f"a start would be refused now: {error} (memory_check=false allows it)"
