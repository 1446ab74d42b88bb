"""Plan an update: what each node would install, where its guests would go, and what keeps it from being run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from kvmha.cluster.state import cluster_source, preconditions, service_targets
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.drain import plan_drain
from kvmha.features.update import node_packages
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.drills import drill_gates
from kvmha.policy.maintenance import package_updates
from kvmha.policy.maintenance.update_plan import DEFAULT_BOOT_S, NodeUpdatePlan, order_nodes
from kvmha.problem import Problem
from kvmha.remedy import without_subject
from kvmha.tools.network.service_clients import ProbeTarget

ALL_NODES_TIMEOUT_S = 2 * node_packages.REFRESH_TIMEOUT_S


def plan_update(access: NodeAccess, nodes: Sequence[str], *, is_dry_run: bool = False) -> tuple[NodeUpdatePlan, ...]:
    """Return the plan of each node, in the order in which they would be updated. Raises CommandError, UserError.

    The nodes fetch their lists of packages. A dry run records no decision.
    """
    ordered = order_nodes(nodes, access.here)
    calls = [partial(plan_packages, access, node) for node in ordered]
    answers = access.host.call_in_parallel(calls, what="the package managers", timeout=ALL_NODES_TIMEOUT_S)
    context = MigrationContext(access.host, is_dry_run=is_dry_run)
    plans = []
    for node, answer in zip(ordered, answers):
        if isinstance(answer, (UserError, CommandError)):
            plans.append(NodeUpdatePlan(node=node, problems=(without_subject(node, answer),)))
        elif isinstance(answer, BaseException):
            raise answer
        else:
            plans.append(answer if answer.is_up_to_date else _add_drain(context, answer))
    return tuple(plans)


def plan_packages(access: NodeAccess, node: str) -> NodeUpdatePlan:
    """Return what a node would install, and whether it would reboot. Raises CommandError, UserError."""
    manager = node_packages.find_manager(access, node)
    node_packages.fetch_lists(access, node, manager)
    updates = node_packages.query_updates(access, node, manager)
    shortage = node_packages.find_boot_shortage(access, node, manager, updates)
    return NodeUpdatePlan(
        node=node,
        updates=updates,
        left_out=node_packages.query_left_out(access, node, manager, updates),
        needs_reboot=manager.is_reboot_needed(updates) or node_packages.is_reboot_pending(access, node),
        boot_s=node_packages.query_boot_s(access, node) or DEFAULT_BOOT_S,
        problems=(shortage,) if shortage else (),
    )


def compare_packages(access: NodeAccess) -> tuple[str, ...]:
    """Return a sentence on each package of which the nodes have different versions, and on each that does not tell."""
    installed = {}
    silent = []
    for node in query_nodes(access.host):
        try:
            installed[node] = node_packages.query_installed(access, node, node_packages.find_manager(access, node))
        except (CommandError, UserError) as error:
            silent.append(f"not known of {node}: {without_subject(node, error)}")
    return (*silent, *package_updates.find_differences(installed))


def find_rejoin_problem(access: NodeAccess) -> str:
    """Return which nodes' Pacemaker is too old to join the others; nothing if none is. Raises CommandError."""
    return package_updates.find_rejoin_problem(
        {node: node_packages.query_feature_set(access, node) for node in query_nodes(access.host)}
    )


def _add_drain(context: MigrationContext, plan: NodeUpdatePlan) -> NodeUpdatePlan:
    """Return a node's plan with where its guests would go."""
    try:
        drain = plan_drain(context, plan.node)
    except UserError as error:
        return plan.replace(problems=(*plan.problems, without_subject(plan.node, error)))
    return plan.replace(moves=drain.plan.items, drain_s=drain.plan.seconds, problems=(*plan.problems, *drain.refusals))


def check_gates(access: NodeAccess) -> tuple[Problem, ...]:
    """Return the gates of an update: those of drills that take a node away, for every node. Raises CommandError,
    UserError.
    """
    # The window of drills does not apply to updates; the required backups do.
    wanted = preconditions.read_preconditions(access.host).replace(window="")
    snapshot = cluster_source.gather_live_snapshot(access.host)
    surroundings = preconditions.gather_surroundings(access, wanted, snapshot)
    gates = drill_gates.join_gates(
        drill_gates.check_gates(snapshot, surroundings, target=member.name, takes_node=True)
        for member in snapshot.members
    )
    # A node is always updated from another one.
    return tuple(gate for gate in gates if gate.code != drill_gates.PLACE)


def find_quorum_problem(host: Host, node: str) -> str:
    """Return why the cluster cannot do without a node now; empty if it can. Raises CommandError, UserError."""
    gate = drill_gates.check_quorum(cluster_source.gather_live_snapshot(host), node)
    return "" if gate.is_well else gate.said


def find_failure(host: Host) -> str:
    """Return which operation has failed and was not cleaned up; empty if none has. Raises CommandError, UserError."""
    return next(iter(drill_gates.find_failures(cluster_source.gather_live_snapshot(host))), "")


def find_disk_problem(host: Host) -> str:
    """Return which DRBD resources are not up to date on two nodes; empty if all are. Raises CommandError, UserError."""
    gate = drill_gates.check_disks(cluster_source.gather_live_snapshot(host))
    return "" if gate.is_well else gate.said


def choose_nodes(host: Host, node: str | None) -> tuple[str, ...]:
    """Return the node that was named, or all nodes. Raises UserError for one that does not exist, CommandError."""
    nodes = query_nodes(host)
    if node is not None and node not in nodes:
        raise no_such("node", node, nodes, option="--node")
    return nodes if node is None else (node,)


def query_nodes(host: Host) -> tuple[str, ...]:
    """Return the names of the nodes that run corosync. Raises UserError if no cluster answers, CommandError."""
    status = LiveCluster(host).require_status()
    return tuple(member.name for member in status.nodes if not member.is_guest and member.kind != "remote")


def find_services(host: Host, watched: Iterable[ProbeTarget]) -> tuple[ProbeTarget, ...]:
    """Return the services and addresses that are queried during an update. Raises CommandError, UserError."""
    live = LiveCluster(host).records
    described, _problems = cluster_source.read_applied_description(live)
    addresses = service_targets.find_addresses(live, cluster_source.gather_live_snapshot(host))
    return service_targets.find_targets(described, addresses, watched)
