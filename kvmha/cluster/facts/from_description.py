"""The facts of a cluster.yaml: its rendered files, read by the same parsers, and what only the description has."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cluster.description.backup_settings import list_site_files
from kvmha.cluster.description.node_offers import node_attributes
from kvmha.cluster.facts.from_files import facts_from_files, sbd_facts
from kvmha.cluster.facts.records import DESCRIPTION, Facts, GuestFacts, Sbd
from kvmha.cluster.facts.servers import list_described_servers
from kvmha.policy.disks.pools import list_ports
from kvmha.tools.drbd import drbd_conf
from kvmha.tools.fencing import sbd
from kvmha.tools.pacemaker import booth_conf

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription, Guest


DRBD_FILES = (".res", ".conf")


def facts_from_description(description: ClusterDescription) -> Facts:
    """Return the facts of a description. Raises what rendering and parsing raise."""
    # The templates are of no use to whoever reads a running cluster, and take long to import.
    from kvmha.cluster.description import render

    files = render.render(description)
    facts = facts_from_files(conf=files["corosync.conf"], cib=files["cib.xml"], source=DESCRIPTION)
    return add_description(facts, description).replace(
        drbd=drbd_conf.parse(_drbd_text(files)),
        booth=booth_conf.parse(files.get("booth/booth.conf", "")),
        sbd=_sbd_facts(description, files),
        uses_sbd=description.sbd is not None,
    )


def _drbd_text(files: dict[str, str]) -> str:
    """Return the rendered configuration of DRBD as one text."""
    return "\n".join(text for name, text in files.items() if name.startswith("drbd/") and name.endswith(DRBD_FILES))


def add_description(facts: Facts, description: ClusterDescription) -> Facts:
    """Return facts with what only the description has: sizes and behaviour of guests, and their recovery limits."""
    described_guests = {guest.name: guest for guest in description.guests}
    memory = {node.name: node.memory for node in description.nodes if node.memory is not None}
    return facts.replace(
        guests=tuple(
            _add_described_guest(guest, described_guests[guest.id]) if guest.id in described_guests else guest
            for guest in facts.guests
        ),
        bandwidth_mib_s=float(description.migration.bandwidth),
        node_memory={**facts.node_memory, **memory},
        node_offers={node.name: node_attributes(node, description) for node in description.nodes},
        site_files=list_site_files(description),
        described_servers=list_described_servers(description),
        pool_ports={pool.name: list_ports(pool.ports) for pool in description.pools if pool.ports},
        ups_warnings_s=dict.fromkeys(description.ups_by_node.values(), description.power.warning_time)
        if description.power
        else {},
    )


def _add_described_guest(guest: GuestFacts, described: Guest) -> GuestFacts:
    # A definition that the cluster keeps may have changed since; the resource has its size.
    sizes = (described.memory, guest.memory_mib) if described.config else (guest.memory_mib, described.memory)
    return guest.replace(
        memory_mib=sizes[0] or sizes[1],
        dirty_mib_s=None if described.dirty_rate is None else float(described.dirty_rate),
        shutdown_s=float(described.shutdown_time),
        downtime_ms=described.downtime_limit,
        recovery_limit_s=None if described.recovery_limit is None else float(described.recovery_limit),
        boot_s=None if described.boot_time is None else float(described.boot_time),
    )


def _sbd_facts(description: ClusterDescription, files: dict[str, str]) -> Sbd | None:
    """Return sbd's settings as they are rendered for the nodes, and its times as they will be written to its disks."""
    if description.sbd is None:
        return None
    header = {"watchdog": description.sbd.watchdog_timeout}
    header.update({} if description.sbd.msgwait is None else {"msgwait": description.sbd.msgwait})
    return sbd_facts(sbd.parse_settings(files["sbd/sbd"]), header).replace(module=description.sbd.module or "")
