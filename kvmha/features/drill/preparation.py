"""Prepare a drill: its target, the prediction, the gates, and the services to watch."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.downtime import write_check
from kvmha.cluster.downtime.drill_records import NODE, Drill, DrillSpec, Prediction
from kvmha.cluster.state import cluster_source, node_report, preconditions, service_targets
from kvmha.cluster.state.cluster_source import ClusterFiles, Source
from kvmha.cluster.state.guest_identity import read_guest_identity
from kvmha.errors import UserError, no_such
from kvmha.features.drill import catalogue, drill_spec
from kvmha.features.drill.cluster_watch import ClusterNames
from kvmha.features.drill.context import DrillInputs
from kvmha.features.drill.request import DrillRequest
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drills import drill_gates
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.tools.network import service_clients
from kvmha.tools.pacemaker import cib as cib_reader
from kvmha.tools.pacemaker import crm_simulate


class Prepared(Record):
    """A drill that is ready to run, if its gates are open."""

    drill: Drill
    order: DrillSpec
    snapshot: ClusterSnapshot
    inputs: DrillInputs
    gates: tuple[Problem, ...]


def prepare_drill(request: DrillRequest, host: Host) -> Prepared:
    """Read the cluster, and return all that the drill needs. Raises UserError, CommandError."""
    drill = catalogue.find_drill(request.drill)
    wanted = preconditions.override(
        preconditions.read_preconditions(host),
        prefix="--",
        window=request.window,
        backup_command=request.backup_command,
        backup_file=request.backup_file,
        backup_age=request.backup_age,
    )
    access = NodeAccess(host)
    with crm_simulate.temporary_folder() as folder:
        files = ClusterFiles(description=request.description)
        source = cluster_source.load(files, host, folder, remedy="run it on a node of the cluster")
        snapshot = source.read(source.text, "").replace(at=host.wall_clock())
        snapshot = _with_pending(snapshot, source)
        undeclared = [node.name for node in snapshot.members if node.memory_mib is None]
        snapshot = node_report.with_reported_memory(snapshot, node_report.query_reports(host, undeclared))
        check_own_name(access.here, [node.name for node in snapshot.members])
        spec = drill_spec.make_spec(request, drill, snapshot, host, access.here)
        expected = drill_spec.predict(host, source, drill, spec, folder)
    surroundings = preconditions.gather_surroundings(access, wanted, snapshot)
    surroundings = surroundings.replace(tests_fencing=drill.name in catalogue.FENCING_TESTS)
    # In a drill of one node, faults on other nodes take none of them away.
    targets = (spec.node,) if drill.aim == NODE else spec.targets
    gates = drill_gates.join_gates(
        drill_gates.check_gates(
            snapshot, surroundings, target=target, takes_node=drill.takes_node, may_harm=drill.is_destructive
        )
        for target in targets
    )
    inputs = _gather_inputs(request, host, source, snapshot, spec, expected)
    gates = (*gates, drill_spec.check_targets(access, drill, spec, inputs))
    return Prepared(drill=drill, order=spec, snapshot=snapshot, inputs=inputs, gates=gates)


def check_own_name(here: str, names: list[str]) -> None:
    """Raise UserError where the cluster does not know this host: it might take itself away."""
    if here not in names:
        raise UserError(f"this host is called {here}, and the nodes are {', '.join(names)} (run the drill on a node)")


def _with_pending(snapshot: ClusterSnapshot, source: Source) -> ClusterSnapshot:
    """Return the snapshot with the pending operations, which only crm_mon knows."""
    live_resources = source.status.resources if source.status is not None else ()
    pending = {resource.name.partition(":")[0]: resource.pending for resource in live_resources if resource.pending}
    return snapshot.replace(
        resources=tuple(
            resource.replace(pending=pending.get(resource.name, resource.pending)) for resource in snapshot.resources
        )
    )


def _gather_inputs(
    request: DrillRequest,
    host: Host,
    source: Source,
    snapshot: ClusterSnapshot,
    spec: DrillSpec,
    expected: Prediction,
) -> DrillInputs:
    cib = cib_reader.parse(source.text)
    if request.description:
        described: ClusterDescription | None = cluster_yaml.read(host, request.description)
    else:
        described, _problems = cluster_source.read_applied_description(cib)
    guests: dict[str, str] = {}
    names: dict[str, str] = {}
    for guest in snapshot.guests:
        uuid, name = read_guest_identity(host, cib, guest.name)
        guests[guest.name] = uuid
        names[name or guest.name] = guest.name
    addresses = service_targets.find_addresses(cib, snapshot)
    watched = [service_clients.parse_target(text) for text in request.watch]
    written = tuple(write_check.parse_service(text) for text in request.writes)
    for option, targets in (("--watch", watched), ("--writes", written)):
        _check_names(option, (resource.name for resource in targets), (*guests, *addresses.values()))
    return DrillInputs(
        nodes=tuple(node.name for node in snapshot.members),
        cluster=snapshot.cluster,
        known=ClusterNames(
            guests={uuid: name for name, uuid in guests.items() if uuid},
            names=names,
            addresses={address: name for address, name in addresses.items() if address},
        ),
        uuids=guests,
        targets=service_targets.find_targets(described, addresses, watched),
        expected=expected,
        gates=(),
        elsewhere=drill_spec.find_other_node(spec.node, snapshot),
        disks={disk: guest.name for guest in snapshot.guests for disk in guest.disks},
        writes=written,
    )


def _check_names(option: str, names: Iterable[str], known_names: tuple[str, ...]) -> None:
    for name in names:
        if name not in known_names:
            raise no_such("resource", name, known_names, option=option)
