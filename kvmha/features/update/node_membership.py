"""Take an empty node out of the cluster, and bring it back as it was: its network, its links, and its fencing."""

from __future__ import annotations

import ipaddress

from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.drill.fence_proof import TRY_PATHS, TrialRequest
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.package_updates import INSTALL_UNIT
from kvmha.policy.maintenance.update_run import NodeNetwork, UpdateRun, find_network_loss
from kvmha.remedy import about, advise
from kvmha.tools.corosync import corosync_cfgtool, corosync_quorumtool
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker.crm_mon import NodeStatus
from kvmha.tools.systemd import systemctl

QUERY_TIMEOUT_S = 30.0

SERVICE_TIMEOUT_S = 300.0
"""Seconds for corosync and Pacemaker to start or to stop; with sbd a start waits for longer than the watchdog."""

JOIN_LIMIT_S = 180.0
"""Seconds for a node to be a member again, with its network."""

FENCING_LIMIT_S = 300.0

INTERVAL_S = 3.0

REJOIN_UNIT = "kvmha-update-join"
"""The timer that brings a node back if nobody else does."""

REJOIN_AFTER = "10min"

# What needs corosync was stopped with it, and does not start by itself: a quorum device would have no vote. An
# installation that was killed has left the mask by which no package starts the cluster.
START = f"""\
systemctl stop {REJOIN_UNIT}.timer 2> /dev/null
systemctl --runtime unmask pacemaker corosync 2> /dev/null
systemctl start pacemaker || exit
for unit in $(systemctl show --property=RequiredBy --value corosync); do
    if systemctl --quiet is-enabled "$unit"; then systemctl start "$unit" || exit; fi
done
"""

# After the packages, whoever runs the update may be about to reboot the node.
REJOIN = f"""\
while systemctl --quiet is-active {INSTALL_UNIT}.service; do sleep 5; done
sleep 60
{START}"""


def query_member(access: NodeAccess, node: str) -> NodeStatus | None:
    """Return a node as the cluster sees it; None if the cluster does not answer, or does not know it."""
    status = LiveCluster(access.host).try_status()
    return status.node(node) if status is not None else None


def is_in_use(access: NodeAccess, node: str) -> bool:
    """Tell whether guests can run on a node."""
    member = query_member(access, node)
    return member is not None and _is_in_use(member)


def _is_in_use(member: NodeStatus) -> bool:
    return member.is_online and not member.is_standby


def describe_safe_state(access: NodeAccess, run: UpdateRun) -> str:
    """Return in what state a run that has stopped leaves the cluster."""
    node = run.next_node
    if node is None:
        return "every node is updated"
    status = LiveCluster(access.host).try_status()
    in_use = [member.name for member in status.nodes if _is_in_use(member)] if status is not None else None
    if in_use == []:
        return "no node is in use, and no guest runs: " + advise(f"kvmha undrain {node.node}", "lets them start there")
    return update_run.describe_safe_state(node, is_in_use=node.node in (in_use or ()))


def query_network(access: NodeAccess, node: str) -> NodeNetwork:
    """Return the network of a node that is a member of the cluster. Raises CommandError, ValueError."""
    text = access.run(node, *ip_address.ARGV, timeout=QUERY_TIMEOUT_S).out
    connected = ip_address.parse_connected(text)
    addresses = [item for item in ip_address.parse(text) if not ipaddress.ip_address(item.address).is_link_local]
    links = corosync_cfgtool.parse(access.run(node, *corosync_cfgtool.ARGV, timeout=QUERY_TIMEOUT_S).out)
    votes = corosync_quorumtool.parse(
        access.run(
            node, *corosync_quorumtool.ARGV, timeout=QUERY_TIMEOUT_S, ok=(0, corosync_quorumtool.NOT_QUORATE)
        ).out
    )
    return NodeNetwork(
        connected=connected,
        addressed=tuple(name for name in connected if any(item.interface == name for item in addresses)),
        links=tuple(link.number for link in links if not link.is_faulty),
        votes=votes.total or 0,
    )


def leave_cluster(access: NodeAccess, node: str) -> None:
    """Stop the cluster on a node: whatever happens to its daemons then cannot have it fenced. Raises CommandError.

    If the node that runs the update dies, the others may need this one's vote, and none of them can tell it to return.
    """
    settings = (f"--on-active={REJOIN_AFTER}", "--description=Return to the cluster")
    timer = systemctl.transient_argv(REJOIN_UNIT, *settings)
    units = (f"{REJOIN_UNIT}.timer", f"{REJOIN_UNIT}.service")
    access.run(node, *systemctl.stop_argv(*units), timeout=QUERY_TIMEOUT_S, ok=None)
    access.run(node, *timer, "sh", "-c", REJOIN, timeout=QUERY_TIMEOUT_S, ok=None)
    access.run(node, *systemctl.stop_argv("pacemaker", "corosync"), timeout=SERVICE_TIMEOUT_S)


def join_cluster(access: NodeAccess, node: str, before: NodeNetwork) -> None:
    """Start the cluster on a node, and wait until it is a member with the network that it had. Raises UserError."""
    host = access.host
    try:
        access.run(node, "sh", "-c", START, timeout=SERVICE_TIMEOUT_S)
    except CommandError as error:
        raise UserError(about(node, f"the cluster does not start there: {error}")) from None
    problem = ""
    for _ in host.poll(JOIN_LIMIT_S, INTERVAL_S):
        problem = _find_problem(access, node, before)
        if not problem:
            return
    raise UserError(about(node, f"{problem} {JOIN_LIMIT_S / 60:.0f} minutes after the start of the cluster there"))


def _find_problem(access: NodeAccess, node: str, before: NodeNetwork) -> str:
    member = query_member(access, node)
    if member is None or not member.is_online or member.is_pending or member.is_unclean:
        return "not a member of the cluster"
    try:
        return find_network_loss(before, query_network(access, node))
    except (CommandError, ValueError) as error:
        return f"its network is not known: {error}"


def prove_fencing(access: NodeAccess, node: str, others: tuple[str, ...]) -> None:
    """Try all fence devices from a node, and those for it from the other nodes. Raises UserError, CommandError."""
    for prover in (node, *others):
        request = TrialRequest(count=1, target="" if prover == node else node)
        TRY_PATHS.call(access, prover, request, timeout=FENCING_LIMIT_S)
    facts = fence_trials.gather_facts(access.host)
    paths = [path for path in fence_trials.fence_paths(facts) if node in (path.node, path.target)]
    now = access.host.wall_clock()
    judged = fencing_proof.judge_paths(paths, fence_trials.recorded_trials(facts), now=now)
    is_proven, message = fencing_proof.summarize_proofs(judged, now=now)
    if not is_proven:
        raise UserError(about(node, f"fencing does not work: {message}"), advise("kvmha fence prove", "shows more"))
