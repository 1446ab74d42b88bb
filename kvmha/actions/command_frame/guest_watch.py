"""Watch a guest of the cluster: wait until it runs, wait until it is stopped, and tell whether it has run meanwhile.

Nothing here changes the cluster, or keeps it from starting or stopping the guest. All functions raise CommandError if
the cluster does not answer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kvmha.cluster.state import cluster_source, stopped_resources
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import REDUCED, ClusterSnapshot, Resource
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import promotion_constraints
from kvmha.tools.pacemaker.cib import Element, node_status, target_role
from kvmha.tools.pacemaker.cib.node_status import OperationResult
from kvmha.tools.pacemaker.crm_mon import ResourceStatus

POLL_S = 0.2
LONGEST_PAUSE_S = 1.0

CALM_S = 10.0
"""Seconds without any action of the cluster after which it is asked why a guest does not run."""

RUNS = (0, *REDUCED)
"""What the agent answers for a guest that runs."""


class Start(Record):
    """What has come of a guest's start."""

    node: str = ""
    """Where it runs; empty if it does not."""
    error: str = ""
    """Why it does not run."""


def wait_for_start(host: Host, guest: str, *, timeout: float, may_be_stopped: bool = False) -> Start:
    """Wait until the cluster is idle, so that what depends on the guest runs too, and return where the guest runs.

    With ``may_be_stopped`` it is no error if the configuration keeps it stopped.
    """
    # Only a good end is taken from the quick look: what a failure needs may still be on its way.
    live = LiveCluster(host)
    if live.wait_for_rest():
        seen = live.status.resource(guest)
        resource = live.records.resource(guest)
        if seen is not None and resource is not None and not seen.is_failed and not seen.pending:
            if seen.nodes:
                return Start(node=seen.nodes[0])
            if may_be_stopped and target_role.is_stopped(live.records, resource):
                return Start()
    if may_be_stopped:
        down = stopped_resources.wait_for_stopped(host, timeout=timeout)
        reason = next((resource.said for resource in down if resource.name == guest), "")
    else:
        reason = stopped_resources.wait_for_resource(host, guest, timeout=timeout)
    seen = live.refresh_status().resource(guest)
    if seen is None or not seen.nodes:
        return Start(error=reason or ("" if may_be_stopped else _describe_failure(guest)))
    return Start(error=reason or _describe_failure(guest)) if seen.is_failed else Start(node=seen.nodes[0])


def _describe_failure(guest: str) -> str:
    return with_remedy("it has failed", advise(f"kvmha log --guest {guest}", "shows why"))


def _poll(host: Host, timeout: float) -> Iterator[None]:
    """Yield once for each look; a slow node keeps half of its time for the guest."""
    for _ in host.poll(timeout, POLL_S):
        began = host.now()
        yield
        host.sleep(min(host.now() - began, LONGEST_PAUSE_S))


def wait_until_running(host: Host, guest: str, *, timeout: float) -> Start:
    """Return a guest's node as soon as it runs, without waiting for what else the cluster does."""
    calm_since = host.now()
    for _ in _poll(host, timeout):
        status = LiveCluster(host).status
        seen = status.resource(guest)
        if seen is not None and len(seen.nodes) == 1 and not seen.pending and not seen.is_failed:
            return Start(node=seen.nodes[0])
        if any(resource.pending for resource in status.resources):
            calm_since = host.now()
        elif host.now() - calm_since > CALM_S:
            if reason := stopped_resources.wait_for_resource(host, guest, timeout=timeout):
                return Start(error=reason)
            calm_since = host.now()
    return Start(error=with_remedy(f"not started within {timeout:.0f} s", "see " + advise("kvmha status")))


def wait_until_stopped(
    host: Host,
    guest: str,
    *,
    timeout: float,
    for_disks: bool = False,
    on_poll: Callable[[Resource | ResourceStatus], object] = lambda _seen: None,
    until: Callable[[Resource | ResourceStatus], bool] = lambda _seen: False,
) -> str:
    """Wait while the cluster stops a guest, and return why it is not stopped; nothing if it is.

    With ``for_disks`` it counts as stopped only if ``obstacle`` finds no node that may write to its disks.
    ``on_poll`` gets the guest at each look, also at the last one. The wait ends early if the cluster will not stop it,
    and as if the guest were stopped once ``until`` holds.
    """
    reason = ""
    for _ in _poll(host, timeout):
        seen: Resource | ResourceStatus | None
        if for_disks:
            snapshot = gather_snapshot(host, guest)
            seen = snapshot.resource(guest)
            reason = obstacle(snapshot, guest)
            may_act = snapshot.is_quorate is True
        else:
            # Without quorum the cluster stops all guests.
            seen = LiveCluster(host).status.resource(guest)
            may_act = True
            reason = _describe_activity(seen) if seen is not None else ""
        if seen is not None:
            on_poll(seen)
            reason = "" if until(seen) else reason
        if not reason or seen is None or seen.is_blocked or not seen.is_managed or not may_act:
            break
    return reason


def gather_snapshot(host: Host, guest: str) -> ClusterSnapshot:
    """Return the running cluster; a lost node that may run the guest is unclean, also with fencing off.

    That is the rule by which the guest's start is refused: with fencing on, the scheduler itself marks such a node.
    Raises UserError too.
    """
    snapshot = cluster_source.gather_live_snapshot(host)
    if snapshot.is_fencing_on or all(node.is_online for node in snapshot.nodes):
        return snapshot
    live = LiveCluster(host)
    absent = promotion_constraints.parse_absent_nodes(live.text, guest)
    # Guests that are nodes run no guests.
    absent += tuple(resource.meta.get("remote-node", "") for resource in live.records.primitives())
    nodes = (
        node if node.is_online or node.name in absent else node.replace(is_unclean=True) for node in snapshot.nodes
    )
    return snapshot.replace(nodes=tuple(nodes))


def obstacle(snapshot: ClusterSnapshot, guest: str) -> str:
    """Return why another node may write to a guest's disks; nothing if none can."""
    resource = snapshot.resource(guest)
    if snapshot.is_quorate is not True:
        return "no quorum"
    lost = sorted(node.name for node in snapshot.nodes if node.is_unclean)
    if lost:
        remedy = advise(f"kvmha cluster start --without {lost[0]}", condition=f"if {lost[0]} is dead:")
        return with_remedy(f"it is not known what runs on {', '.join(lost)}", remedy)
    joining = sorted(node.name for node in snapshot.nodes if node.is_pending)
    if joining:
        return f"it is not known what runs on {', '.join(joining)}"
    return _describe_activity(resource) if resource is not None else "the cluster has no such resource"


def _describe_activity(resource: Resource | ResourceStatus) -> str:
    if resource.nodes:
        return f"it runs on {', '.join(resource.nodes)}"
    return f"{resource.pending.lower()} is under way" if resource.pending else ""


class RunWatch:
    """Tells whether the cluster has started, stopped or moved a guest since it had the CIB ``root``, or begins to.

    Pacemaker keeps only the last action of each node, so a stop counts too: it may stand in the place of a start.
    ``stops_on`` is a node on which the guest runs and is about to be stopped; only failures count there.
    """

    def __init__(self, root: Element, guest: str, *, stops_on: str = "") -> None:
        self._guest = guest
        self._stops_on = stops_on
        self._known = self._read_actions(root)

    def has_run(self, root: Element) -> bool:
        """Tell by a later CIB; within a transaction the answer holds for what is written."""
        actions = self._read_actions(root)
        is_pending = any(rc == node_status.PENDING and node != self._stops_on for node, *_, rc in actions)
        return not actions <= self._known or is_pending

    def _read_actions(self, root: Element) -> set[tuple[str, str, int, int]]:
        return {
            (result.node, result.operation, result.call, result.rc)
            for result in node_status.operation_results(root)
            if result.resource == self._guest and self._counts(result)
        }

    def _counts(self, result: OperationResult) -> bool:
        if result.node == self._stops_on:
            return result.rc not in RUNS
        return result.shows_run
