"""The whole cluster as a snapshot: from a CIB, live or saved, and what else is at hand.

Pacemaker's own scheduler says what the status section means (crm_simulate without a simulation), so a saved CIB is
read as the live one is. corosync.conf and a description add what a CIB does not hold.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from kvmha.cluster.description import primary_role
from kvmha.cluster.facts import Facts, add_description, facts_from_files
from kvmha.cluster.facts.fence_levels import list_levels
from kvmha.cluster.facts.from_files import ring_facts
from kvmha.cluster.facts.quorum_settings import quorum_settings
from kvmha.cluster.facts.records import definition_path
from kvmha.cluster.state import durations, fence_trials
from kvmha.cluster.state.constraints import ConstraintReader
from kvmha.cluster.state.dependencies import Dependencies
from kvmha.cluster.state.missing_files import add_missing_files
from kvmha.cluster.state.node_facts import add_copied_definitions, name_kept_definitions, read_definition
from kvmha.cluster.state.resources import (
    CPU_NAMES,
    MEMORY_NAMES,
    build_resources,
    first_value,
    integer_values,
    replica_scores,
)
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.policy.cluster import cluster_snapshot
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.cluster.holds import EFFECTS, Hold
from kvmha.policy.fencing.fencing_levels import WATCHDOG
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.policy.recovery import server_rooms
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib as cib_reader
from kvmha.tools.pacemaker import crm_mon, crm_simulate
from kvmha.tools.pacemaker.cib import Cib, Element, is_true, node_status
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions
from kvmha.tools.pacemaker.cib.node_status import OperationResult
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription


def gather_snapshot(
    host: Host,
    cib: str,
    *,
    conf: str | None = None,
    wanted: ClusterDescription | None = None,
    nodes: tuple[NodeFacts, ...] = (),
    source: str = "live",
    at: float | None = None,
    folder: str = "",
    scheduler_status: str = "",
    configured: FactsCache | None = None,
    starts: tuple[OperationResult, ...] = (),
) -> ClusterSnapshot:
    """Return the cluster that a CIB shows; ``folder`` is for drafts (crm_simulate).

    ``configured`` is handed over from one CIB to the next of the same cluster. ``starts`` are those of start_times.

    ``scheduler_status`` is how the scheduler reads it, as XML with the part cluster_status or revised_cluster_status;
    empty to ask it.

    Raises UserError if it is not a CIB, CommandError, CorosyncConfError.
    """
    document = cib_reader.load(cib, source)
    read = functools.partial(read_facts, host, cib, conf=conf, wanted=wanted, nodes=nodes, source=source)
    facts = (configured or FactsCache()).facts(document.root, read)
    text = scheduler_status or crm_simulate.query_state(host, cib, folder=folder)
    part = "cluster_status" if "<cluster_status>" in text else "revised_cluster_status"
    status = crm_mon.parse_part(text, part, is_quorate=False)
    return build_snapshot(facts, document.root, status, source=source, at=at, starts=starts)


def read_facts(
    host: Host,
    cib: str,
    *,
    conf: str | None,
    wanted: ClusterDescription | None,
    nodes: tuple[NodeFacts, ...],
    source: str,
) -> Facts:
    """Return the facts of a cluster with what its description adds. Raises UserError, CorosyncConfError."""
    facts = facts_from_files(conf=conf, cib=cib, nodes=nodes, source=source, cib_source=source, now=host.wall_clock())
    return facts if wanted is None else add_description(facts, wanted)


def with_own_votes(host: Host, snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the running cluster with the votes of this node's corosync.conf, if it has server rooms.

    Placement needs them for nothing else. Where the file cannot be read, one vote for each node is assumed.
    """
    if not server_rooms.find_rooms(snapshot).nodes:
        return snapshot
    try:
        ring = ring_facts(corosync_conf.parse(host.read(corosync_conf.PATH)))
    except (OSError, corosync_conf.CorosyncConfError):
        return snapshot
    return snapshot.replace(quorum=quorum_settings(ring))


def gather_definitions(
    host: Host, cib: str, source: str = "the CIB", folder: str | None = None, *, judges: bool = False
) -> tuple[NodeFacts, ...]:
    """Return what those definitions of a CIB's guests say that this node can read, at their places or in a folder.

    With ``judges`` libvirt is asked whether it takes each. Raises UserError if it is not a CIB.
    """
    guests = params_by_definition(facts_from_files(cib=cib, cib_source=source))
    try:
        kept = name_kept_definitions(cib_definitions.read(cib_reader.load(cib, source).root))
    except DefinitionsError:
        kept = {}
    kept = add_copied_definitions(host, kept, guests, cib)
    definitions = tuple(
        read_definition(
            host, f"{folder}/{path.rpartition('/')[2]}" if folder and path not in kept else path, kept
        ).replace(path=path)
        for path in guests
    )
    if not definitions:
        return ()
    if folder:
        return (NodeFacts(node="", definitions=definitions),)
    return (
        NodeFacts(node=own_name(host), definitions=add_missing_files(host, definitions, guests, kept, judges=judges)),
    )


def params_by_definition(facts: Facts) -> dict[str, Mapping[str, str]]:
    """Return the parameters of the guests' resources by the paths of their definitions."""
    params = [guest.resource.params for guest in facts.guests]
    return {path: each for each in params if (path := definition_path(each))}


class FactsCache:
    """The facts of a configuration, for CIBs that follow each other and differ in their state alone."""

    def __init__(self) -> None:
        self._kept: tuple[str, Facts] | None = None

    def facts(self, root: Element, read: Callable[[], Facts]) -> Facts:
        """Return the facts of a CIB; they are read again only if the configuration has changed."""
        text = cib_reader.format_tree(root.findall("configuration")[0])
        kept = self._kept
        if kept is None or text != kept[0]:
            # As one value: several simulations may ask at the same time.
            self._kept = kept = (text, read())
        return kept[1]


def build_snapshot(
    facts: Facts,
    root: Element,
    status: ClusterStatus | None,
    *,
    source: str,
    at: float | None,
    starts: tuple[OperationResult, ...] = (),
) -> ClusterSnapshot:
    """Put a snapshot together; ``status`` is how the scheduler reads the status, None where it shows nothing.

    Of ``root``, the whole document, only the state is read; ``facts`` have the configuration.
    """
    cib = facts.cib
    assert cib is not None
    passing = node_status.transient_attributes(root)
    ran = node_status.operation_results(root)
    names = tuple(node.name for node in cib.nodes)
    attributes = {
        name: {**facts.node_offers.get(name, {}), **node.attributes, **passing.get(name, {})}
        for node in cib.nodes
        for name in [node.name or node.id]
    }
    if status is not None:
        for node in status.nodes:
            attributes.setdefault(node.name, passing.get(node.name, {}))
    reading = ConstraintReader(cib, attributes)
    preferences = reading.preferences()
    pairings = reading.pairings()
    dc = root.get("dc-uuid", "")
    quorum_word = root.get("have-quorum")
    retired = (about(name, primary_role.RETIRED) for name in primary_role.list_retired(cib))
    return ClusterSnapshot(
        source=source,
        at=at,
        cluster=cib.properties.get("cluster-name", facts.ring.cluster if facts.ring is not None else ""),
        dc=next((node.name for node in cib.nodes if node.id == dc), dc),
        is_quorate=is_true(quorum_word) if quorum_word is not None else None,
        nodes=_nodes(facts, cib, status, attributes, ran, names),
        resources=build_resources(
            facts, cib, status, durations.with_timed_starts(ran, starts), Dependencies(cib, facts.ties, root)
        ),
        preferences=preferences,
        pairings=pairings,
        own_constraints=tuple(_summarise_hold(hold) for hold in cib.holds if hold.kind in EFFECTS),
        replicas=replica_scores(cib, attributes),
        failures=tuple(
            cluster_snapshot.FailedOperation(
                resource=failure.resource,
                node=failure.node,
                operation=failure.operation,
                rc=failure.rc,
                reason=failure.reason,
                at=float(failure.at),
            )
            for failure in node_status.failed_operations(root)
        ),
        properties=_properties(facts, cib),
        totem=facts.ring.totem if facts.ring is not None else None,
        quorum=None if facts.ring is None else quorum_settings(facts.ring, {node.id: node.name for node in cib.nodes}),
        fence_paths=fence_trials.fence_paths(facts),
        fence_trials=fence_trials.recorded_trials(facts),
        unread=(*(f"{element.place}: unknown element, ignored" for element in cib.unknown), *reading.unread, *retired),
    )


def _properties(facts: Facts, cib: Cib) -> dict[str, str]:
    """Return the properties of the cluster, the times that decisions need in milliseconds, as Pacemaker reads them."""
    times = {name: facts.seconds(name, 0.0) for name in ("priority-fencing-delay", "transition-delay")}
    times["stonith-watchdog-timeout"] = facts.watchdog_wait_s
    return {**cib.properties, **{name: f"{time * 1000:.0f}ms" for name, time in times.items() if time}}


# ----------------------------------------------------------------------- nodes


def _nodes(
    facts: Facts,
    cib: Cib,
    shown: ClusterStatus | None,
    attributes: Mapping[str, Mapping[str, str]],
    ran: tuple[OperationResult, ...],
    names: tuple[str, ...],
) -> tuple[cluster_snapshot.Node, ...]:
    configured = {node.name: node for node in cib.nodes}
    live = {node.name: node for node in shown.nodes} if shown is not None else {}
    nodes = []
    query_times = durations.fence_query_times(facts, ran)
    online = {name for name in facts.member_names if name in live and live[name].is_online}
    for name in dict.fromkeys((*names, *live)):
        node = configured.get(name)
        status = live.get(name)
        utilization = integer_values(node.utilization if node is not None else {})
        counted = {name: value for name, value in utilization.items() if value < cluster_snapshot.UNCOUNTED}
        is_remote = status is not None and (status.is_guest or status.kind == "remote")
        users = online - {name} or set(facts.member_names) - {name}
        levels = list_levels(facts, name, users=users, query_times=query_times)
        watchdog_level = next((level.number for level in levels if level.has_watchdog), 0)
        nodes.append(
            cluster_snapshot.Node(
                name=name,
                kind=cluster_snapshot.REMOTE
                if is_remote or (node is not None and node.kind == "remote")
                else cluster_snapshot.MEMBER,
                is_online=status is not None and status.is_online,
                is_unclean=status is not None and status.is_unclean,
                is_standby=status is not None and status.is_standby,
                is_maintenance=status is not None and status.is_maintenance,
                is_pending=status is not None and status.is_pending,
                attributes=attributes.get(name, {}),
                utilization=utilization,
                memory_mib=facts.node_memory.get(name) or first_value(counted, MEMORY_NAMES),
                cpus=first_value(counted, CPU_NAMES),
                fencing=tuple(device for level in levels for device in level.devices if device.name != WATCHDOG),
                has_watchdog_fencing=bool(watchdog_level),
                watchdog_level=watchdog_level,
            )
        )
    return tuple(sorted(nodes, key=lambda each: each.name))


def _summarise_hold(hold: Hold) -> Hold:
    """Return a hold without what only its constraints need."""
    return Hold(**{name: getattr(hold, name) for name in Hold._fields})
