"""Say whether a guest can migrate to a node: gather what that is decided from, decide, and keep the decision."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.description import primary_role
from kvmha.cluster.state import node_bridges, node_report
from kvmha.cluster.state.missing_needs import ObjectsView, find_missing
from kvmha.cluster.state.update_record import find_updated_node
from kvmha.errors import UserError
from kvmha.features.migration import disks, path_check, placement_check
from kvmha.features.migration.context import MigrationContext
from kvmha.host import CommandError, Host
from kvmha.policy.cluster import manual_bans
from kvmha.policy.guests.guest_uses import ON_NODE, REMEDIES, SAME_ON_NODE
from kvmha.policy.hosts.processors import CpuComparison
from kvmha.policy.migration import migration_devices
from kvmha.policy.migration_preflight import (
    LESS,
    MORE,
    SAME,
    ClusterNode,
    LibvirtNode,
    MigratingGuest,
    Preflight,
    PreflightContext,
    SchedulerPlacement,
    judge_migration,
)
from kvmha.policy.networks import cut_networks
from kvmha.remedy import about
from kvmha.resources.virtual_domain.migration import migration_parameters, target_definition
from kvmha.store import decision_journal
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain import devices as domain_devices
from kvmha.tools.domain import needs as domain_needs
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.exclusive_use import other_uses
from kvmha.tools.domain.memory import GuestMemory, parse_memory
from kvmha.tools.domain.processor import has_unlisted_ht
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt import LibvirtError, MigrationBlockers, hook
from kvmha.tools.linux import meminfo
from kvmha.tools.pacemaker.cib import node_status

T = TypeVar("T")

VERDICTS = {
    migration_devices.LIVE: "can migrate live",
    migration_devices.COLD: "can migrate only with downtime (shutdown and start)",
    migration_devices.REFUSED: "cannot migrate",
}

DEFAULT_HUGE_PAGE_KIB = 2048
"""The size of huge pages where nobody names one, on a node that has none itself."""


def choose_target(
    context: MigrationContext, guest: GuestResource, target: str | None = None
) -> tuple[PreflightContext, Preflight]:
    """Return the preflight of the named target, or of the best one, and what it was decided from.

    Raises UserError for a guest that does not run on exactly one node.
    """
    source = guest.source
    targets = [target] if target else [node for node in context.nodes if node != source]
    if not targets:
        raise UserError(about(guest.name, "no other node to migrate to"))
    views = [gather_preflight(context, guest, node) for node in targets]
    candidates = [(view, judge_migration(view)) for view in views]
    rank = migration_devices.VERDICTS.index
    best = min(
        candidates,
        key=lambda each: (
            rank(each[1].verdict),
            bool(each[1].touched),
            -(each[0].there.free_mib or 0.0),
            each[0].target,
        ),
    )
    if not context.is_dry_run:
        record_preflight(context.host, *best, [candidate[1] for candidate in candidates if candidate is not best])
    return best


def record_preflight(
    host: Host, view: PreflightContext, preflight: Preflight, others: Sequence[Preflight] = (), *, verb: str = "migrate"
) -> None:
    """Write a preflight to the journal, with those of the other nodes; ``verb`` is the command that it was made for."""
    obstacles = [reason.said for reason in preflight.reasons if reason.level != migration_devices.ALLOWS]
    decision_journal.record(
        host,
        "preflight",
        {"view": view},
        preflight,
        subject=f"{verb} {view.guest.name} {view.target}",
        summary="; ".join((VERDICTS[preflight.verdict], *obstacles)),
        guests=(view.guest.name,),
        alternatives=others,
    )


def gather_preflight(context: MigrationContext, guest: GuestResource, target: str) -> PreflightContext:
    """Return all that the decision on a migration is made from. Raises UserError."""
    primary_role.refuse_retired(context.records)
    source = guest.nodes[0] if len(guest.nodes) == 1 else ""
    xml, state = guest.read_definition()
    local_files = disks.disks_on_local_file_systems(context, xml) if source == context.here else {}
    view = PreflightContext(
        guest=_gather_guest(context, guest, source, xml, state),
        target=target,
        places=_gather_nodes(context, guest),
        is_quorate=context.status.is_quorate,
        here=_gather_libvirt(context, guest, source, ""),
        # Nobody waits for the answers of a node that is off, again for each guest.
        there=LibvirtNode(silence="offline"),
        drbd=disks.gather_drbd_disks(context, guest.name, _block_devices(xml), source=source, target=target),
        doubts=disks.list_doubts(context, guest.name),
        local_files=local_files,
        own_disks=() if context.copies_disks else disks.find_own_disks(context, guest, xml, target),
        cut_nodes=_find_cut_nodes(context, xml),
    )
    node = context.status.node(target)
    if node is None or not node.is_online:
        return view
    libvirt = _gather_libvirt(context, guest, target, xml)
    return view.replace(
        there=libvirt,
        stp_delays_s=_none_on_error(lambda: _find_stp_delays(context.host, xml, target)) or {},
        missing_hook=hook.PATH if guest.holds_disks and _lacks_hook(context, target) else "",
        definition_error=_definition_error(guest, target) if not libvirt.silence else "",
        absent_files=disks.missing_files(context, xml, target, except_for=local_files),
        obstacles=(_none_on_error(lambda: _find_obstacles(guest, target, xml)) or ()) if not libvirt.silence else (),
        placing=placement_check.predict_placement(context, guest, target) if source else SchedulerPlacement(),
        path=path_check.gather_path(
            context.host,
            guest,
            target,
            here=context.here,
            is_reachable=not libvirt.silence and context.here != target,
            measures=context.measures_path,
        ),
    )


def _gather_guest(context: MigrationContext, guest: GuestResource, source: str, xml: str, state: str) -> MigratingGuest:
    huge_pages_mib = _huge_pages_mib(context.host, xml)
    blockers = _none_on_error(lambda: guest.libvirt(source).migration_blockers(guest.identity)) if source else None
    # What libvirt does not tell, the migration itself will.
    blockers = blockers or MigrationBlockers()
    status = context.status.resource(guest.name)
    return MigratingGuest(
        name=guest.name,
        nodes=guest.nodes,
        mode=guest.param("migration_mode"),
        is_movable=guest.is_movable,
        is_managed=guest.is_managed,
        state=state,
        remark=_monitor_remark(context, guest, source),
        is_moving=blockers.is_moving or (status is not None and status.pending == "Migrating"),
        snapshots=blockers.snapshots,
        busy_disks=blockers.busy_disks,
        job=blockers.job,
        keeps_backup=guest.param("backup_on_move") == "refuse",
        memory_mib=_parse_memory(xml).ordinary_kib / 1024 + sum(huge_pages_mib.values()) or None,
        huge_pages_mib=huge_pages_mib,
        devices=domain_devices.parse(xml) if xml else (),
        keeps_running=True,
        transport=guest.param("migration_transport"),
        limit_s=max(guest.timeout_s - migration_parameters.RESERVE_S, 1.0),
        has_unlisted_ht=bool(xml) and has_unlisted_ht(xml),
    )


def _lacks_hook(context: MigrationContext, node: str) -> bool:
    """Tell whether a node is known to lack kvmha's hook; if that is not known, the migration fails without harm."""
    if node == context.here:
        return not hook.is_installed(context.host)
    report = node_report.query_reports(context.host, (node,)).get(node)
    return report is not None and report.facts.has_libvirt_hook is False


def _find_cut_nodes(context: MigrationContext, xml: str) -> dict[str, str]:
    reports = cut_networks.parse_node_reports(node_status.transient_attributes(context.document.root))
    return cut_networks.find_cut_nodes(reports, domain_needs.parse(xml).networks) if reports and xml else {}


def _find_stp_delays(host: Host, xml: str, target: str) -> dict[str, int]:
    networks = domain_needs.parse(xml).networks if xml else ()
    bridges = node_bridges.query(host).get(target, ()) if networks else ()
    return {bridge.name: bridge.stp_delay_s for bridge in bridges if bridge.network in networks and bridge.stp_delay_s}


def _monitor_remark(context: MigrationContext, guest: GuestResource, source: str) -> str:
    """Return what the guest's monitor says of it although it runs."""
    reasons = [
        failure.reason
        for failure in node_status.failed_operations(context.document.root)
        if (failure.resource, failure.node) == (guest.name, source) and failure.rc in node_status.DEGRADED
    ]
    return reasons[-1] if reasons else ""


def _gather_nodes(context: MigrationContext, guest: GuestResource) -> tuple[ClusterNode, ...]:
    banned = {
        location.id: location.node
        for location in context.records.locations
        if location.resource == guest.name and location.node and location.score.lower() == "-infinity"
    }
    return tuple(
        ClusterNode(
            name=node.name,
            is_online=node.is_online,
            is_standby=node.is_standby,
            is_unclean=node.is_unclean,
            is_maintenance=node.is_maintenance,
            is_updated=node.is_standby and node.name == find_updated_node(context.records),
            is_banned=node.name in banned.values(),
            has_manual_ban=manual_bans.format_id(guest.name, node.name) in banned,
        )
        for node in context.status.nodes
        if not node.is_guest
    )


def _gather_libvirt(context: MigrationContext, guest: GuestResource, node: str, xml: str) -> LibvirtNode:
    """Query the libvirt of a node; with the guest's definition also how the guest would fit there."""
    if not node:
        return LibvirtNode(silence="the guest is not running")
    libvirt = guest.libvirt(node)
    try:
        version, qemu = libvirt.versions()
    except LibvirtError as error:
        return LibvirtNode(silence=str(error))
    page_sizes = tuple(_huge_pages_mib(context.host, xml))
    is_compared = xml and len(guest.nodes) == 1
    changes = _none_on_error(lambda: libvirt.compare_cpu(xml, guest.libvirt(guest.source))) if is_compared else None

    def has_copy() -> bool:
        copy = libvirt.domain(guest.identity)
        if copy is None and guest.identity.name and guest.identity.uuid:
            copy = libvirt.domain(guest.identity.replace(uuid=""))
        return copy is not None and copy.is_active

    return LibvirtNode(
        version=version,
        qemu_version=qemu,
        free_mib=_none_on_error(libvirt.free_memory_mib),
        free_pages_mib=_none_on_error(lambda: libvirt.free_pages_mib(page_sizes)) or {},
        cpu=None if changes is None else LESS if changes.lacks else MORE if changes.adds else SAME,
        cpu_changes=changes or CpuComparison(),
        machine_missing=(_none_on_error(lambda: libvirt.missing_machine_type(xml)) or "") if xml else "",
        has_copy=_none_on_error(has_copy),
        bridges=_none_on_error(libvirt.links),
        networks=_none_on_error(libvirt.active_networks),
        moves=_none_on_error(libvirt.count_migrations),
        steal_percent=context.steal_percent(node),
    )


def _find_obstacles(guest: GuestResource, target: str, xml: str) -> tuple[str, ...]:
    """Return the objects that the target's libvirt lacks, and the ports and devices that its guests have taken."""
    libvirt = guest.libvirt(target)
    xml = xml or "<domain/>"
    # Networks have a reason of their own.
    needs = parse_start_needs(xml).replace(networks=())
    missing = find_missing(needs, ObjectsView(libvirt, starts_resources=guest.param("start_resources")))
    wanted = [used for used in other_uses(xml) if used.use == ON_NODE]
    running = libvirt.running_definitions() if wanted else {}
    taken = (
        f"has given {used.label} to {name} ({REMEDIES[SAME_ON_NODE]})"
        for name, other in sorted(running.items())
        for used in other_uses(other, is_running=True)
        if used in wanted and name != guest.identity.name
    )
    return (*(f"has no {name}" for name in missing), *taken)


def _definition_error(guest: GuestResource, target: str) -> str:
    """Return why a target could not start a guest again; empty where that cannot be asked."""
    if not guest.identity.name or not guest.identity.uuid:
        return ""
    query = partial(
        target_definition.definition_error,
        guest,
        guest.identity,
        guest.libvirt(target),
        is_persistent=guest.is_persistent,
    )
    return _none_on_error(query) or ""


def _huge_pages_mib(host: Host, xml: str) -> dict[int, float]:
    """Return the MiB that a guest takes of each pool of huge pages; of the default one where it names no size."""
    mib_by_size: dict[int, float] = {}
    for size, kib in _parse_memory(xml).huge_pages.items():
        page_kib = size or meminfo.default_page_kib(host) or DEFAULT_HUGE_PAGE_KIB
        mib_by_size[page_kib] = mib_by_size.get(page_kib, 0.0) + kib / 1024
    return mib_by_size


def _block_devices(xml: str) -> list[str]:
    return [disk.path for disk in parse_disks(xml or "<domain/>") if disk.image.kind == "block" and disk.is_written]


def _parse_memory(xml: str) -> GuestMemory:
    try:
        return parse_memory(xml)
    except DomainXmlError:
        return GuestMemory()


def _none_on_error(query: Callable[[], T]) -> T | None:
    """Return a query's answer, None if libvirt gives none: the decision then knows that it is not known."""
    try:
        return query()
    except CommandError:
        return None
