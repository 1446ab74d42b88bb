"""Plan the shutdown of the whole cluster and begin it; and end its hold after the next boot.

Every node shuts itself down in a service of its own (``node_shutdown``), and all agree through the cluster. So no
node leads, the command may be called anywhere and any number of times, and its end does not end the shutdown.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from functools import partial

from kvmha.actions.command_frame.frame import record_task
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.cluster_source import read_applied_description
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UNCHANGED, UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import previous_release
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Nothing, query_protocol
from kvmha.nodes.members import read_node_names
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.maintenance.shutdown import Wave, can_drain, predict_seconds, stop_waves
from kvmha.record import Record, plain
from kvmha.remedy import about
from kvmha.store.attributes import SHUTTING_DOWN
from kvmha.store.files import SHUTDOWN_REQUEST
from kvmha.tools import nut
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_attribute, crm_mon
from kvmha.tools.pacemaker.cib import Element, guest_order, shutdown_hold, ups_drain
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.systemd import systemctl

UNIT = "kvmha-shutdown"
"""The service in which a node shuts down. There is one of a name, which makes a second call harmless."""

QUERY_TIMEOUT_S = 10.0

BOOT_INTERVAL_S = 2.0


class ShutdownRequest(Record):
    """What a node's service is asked for."""

    is_ups: bool = False
    """upsmon has called: nothing is refused, and the nodes come back with the mains."""
    drains: bool = False
    """Only this node goes, and its guests move."""
    ends_standby: bool = False
    """The node was in use before the drain, and is to be after its boot."""
    battery_s: float | None = None
    """How long the battery lasts if the UPS does not tell."""
    others: tuple[str, ...] = ()
    """The nodes on which this one starts the service."""


SHUT_DOWN = Call("cluster-shutdown", ShutdownRequest, Nothing)


class ShutdownPlan(Record):
    """What a shutdown would do now."""

    cluster: str
    nodes: tuple[str, ...]
    waves: tuple[Wave, ...]
    seconds: float
    """Until the nodes are off, if every guest uses all of its time."""
    ups: str = ""
    warning_s: float | None = None
    """How long that UPS lasts after its warning."""
    notes: tuple[str, ...] = ()
    request: ShutdownRequest


def shut_down(host: Host, approve: Callable[[ShutdownPlan], None], *, is_ups: bool, is_dry_run: bool) -> ShutdownPlan:
    """Plan the shutdown, and begin it unless ``approve`` raises an error. Raises UserError, CommandError."""
    with record_task(host, "cluster shutdown", details="--ups" if is_ups else "", is_dry_run=is_dry_run):
        plan = plan_shutdown(host, ShutdownRequest(is_ups=is_ups))
        approve(plan)
        if not is_dry_run:
            start_shutdown(host, plan)
    return plan


def plan_shutdown(host: Host, request: ShutdownRequest) -> ShutdownPlan:
    """Return the plan, and change nothing. Raises UserError, unless upsmon asks, if a node would be left running."""
    access = NodeAccess(host)
    # Asked twice: without an answer, a node that could be drained would stop the guests of all nodes.
    status = query_status(host) or query_status(host)
    live = None if status is None else query_configuration(host) or query_configuration(host)
    if live is None or status is None:
        return _plan_without_cluster(access, request)
    online = [node.name for node in status.nodes if node.is_online and node.kind == "member"]
    nodes = tuple(online) if request.is_ups else read_node_names(host)
    if not request.is_ups:
        _refuse_unreachable(access, [name for name in online if name != access.here])
    description = read_applied_description(live)[0]
    power = description.power if description else None
    ups = nut.read_monitored(host)[0]
    state = nut.query_state(host, ups) if ups and not request.is_ups else None
    warning_s = float(power.warning_time) if power and power.warning_time else None
    request = request.replace(battery_s=warning_s if request.is_ups else None)
    if request.is_ups and description and status.is_quorate and not is_under_way(host, status):
        usable = [node.name for node in status.nodes if node.is_online and not (node.is_standby or node.is_maintenance)]
        by_node = description.ups_by_node
        states = {name: nut.query_state(host, name) for name in set(by_node.values()) - {by_node.get(access.here)}}
        if can_drain(access.here, by_node, states, online):
            nodes = (access.here,)
            request = request.replace(drains=True, ends_standby=access.here in usable)
    running = [resource for resource in status.resources if set(resource.nodes) & set(nodes) & set(online)]
    waves = plan_waves(live, {resource.name for resource in running})
    unmanaged = [resource.name for resource in running if resource.agent in GUEST_AGENTS and not resource.is_managed]
    notes = []
    if unmanaged:
        notes.append(f"{', '.join(unmanaged)}: not managed; is shut down too, and starts only once it is managed again")
    if not status.is_quorate:
        notes.append("no quorum: each node stops its own guests")
    return ShutdownPlan(
        cluster=_read_cluster_name(access),
        nodes=nodes,
        waves=waves,
        ups=ups,
        notes=tuple(notes),
        seconds=predict_seconds(waves),
        warning_s=(state and state.warning_s) or warning_s,
        request=request,
    )


def _plan_without_cluster(access: NodeAccess, request: ShutdownRequest) -> ShutdownPlan:
    """Return the plan for a node on which Pacemaker has stopped, perhaps in a shutdown that was killed."""
    host = access.host
    name = _read_cluster_name(access)
    if not request.is_ups and not SHUTDOWN_REQUEST.exists(host):
        raise UserError(f"{crm_mon.NO_CLUSTER} (run it as root on a node where the cluster runs)")
    nodes = (access.here,) if request.is_ups else read_node_names(host)
    return ShutdownPlan(
        cluster=name, nodes=nodes, waves=(), seconds=predict_seconds(()), notes=(crm_mon.NO_CLUSTER,), request=request
    )


def _read_cluster_name(access: NodeAccess) -> str:
    """Return the name in corosync.conf, which a configuration that was loaded whole may lack; else this node's."""
    try:
        return corosync_conf.read(access.host).section("totem").value("cluster_name") or access.here
    except (OSError, corosync_conf.CorosyncConfError):
        return access.here


def _refuse_unreachable(access: NodeAccess, nodes: list[str]) -> None:
    def check(node: str) -> None:
        try:
            query_protocol(access, node)
        except CommandError as error:
            remedy = "check that root can log in there by ssh, and that kvmha is installed there"
            raise UserError(about(node, f"cannot be shut down from here: {error}"), remedy, UNCHANGED) from None

    run_parallel(*(partial(check, node) for node in nodes))


def plan_waves(live: cib.Cib, names: Collection[str] | None = None) -> tuple[Wave, ...]:
    """Return the waves of all guests, or of those among these resources."""
    timeouts_s = {}
    for guest in live.primitives():
        if live.effective(guest).agent in GUEST_AGENTS and (names is None or guest.id in names):
            stop = live.operation(guest, "stop")
            text = stop.timeout if stop is not None else live.operation_defaults.get("timeout", "")
            timeouts_s[guest.id] = cib.operation_timeout_ms(text) / 1000
    return stop_waves(guest_order.read_after(live), timeouts_s)


def start_shutdown(host: Host, plan: ShutdownPlan) -> None:
    """Start this node's service, which starts those of the others, and return at once. Raises CommandError."""
    access = NodeAccess(host)
    host.run(*service_argv(plan.request.replace(others=tuple(set(plan.nodes) - {access.here}))), timeout=60.0)
    # A service that was running already may have been asked for other nodes.
    tell_others(access, plan.request.replace(others=plan.nodes))


def tell_others(access: NodeAccess, request: ShutdownRequest) -> dict[str, int]:
    """Start the service on the other nodes, and wait for none, as one may be dead; return the processes by node."""
    argv = service_argv(request.replace(others=()))
    nodes = sorted(set(request.others) - {access.here})
    return {node: access.host.start(*access.argv(node, *argv), log="/dev/null") for node in nodes}


def service_argv(request: ShutdownRequest) -> tuple[str, ...]:
    """Return the command that starts a node's service unless it runs."""
    leave = " ".join(crm_attribute.Attribute.named(SHUTTING_DOWN.place).write_argv(""))
    settings = (
        "--description=Shut this node down with its cluster",
        "--property=Restart=on-abnormal",
        f"--property=ExecStopPost=-/usr/bin/timeout 5 {leave}",
    )
    # A UPS leaves no time to ask a node for its release, and both take these words.
    command = previous_release.format_command(SHUT_DOWN.name, plain(request))
    script = f'"$@" 2> /dev/null || systemctl --quiet is-active {UNIT}.service || "$@"'
    return ("sh", "-c", script, "sh", *systemctl.transient_argv(UNIT, *settings, *command))


def query_status(host: Host) -> ClusterStatus | None:
    """Return what the cluster says; None if it does not answer."""
    return LiveCluster(host, timeout=QUERY_TIMEOUT_S).try_status()


def query_configuration(host: Host) -> cib.Cib | None:
    """Return the cluster's configuration; None if it does not answer."""
    try:
        return LiveCluster(host, timeout=QUERY_TIMEOUT_S).records
    except (CommandError, UserError):
        return None


def is_under_way(host: Host, status: ClusterStatus) -> bool:
    """Tell whether members are shutting the whole cluster down: they say so, and keep the hold from expiring."""
    if not any(node.is_online and SHUTTING_DOWN.place in node.attributes for node in status.nodes):
        return False
    try:
        return shutdown_hold.read_end(LiveCluster(host, timeout=QUERY_TIMEOUT_S).root) > host.wall_clock()
    except (CommandError, UserError):
        return True


def end_shutdown(root: Element, nodes: Collection[str]) -> None:
    """Remove the hold from a configuration, and what the drains of these nodes have left."""
    shutdown_hold.release(root)
    for node in nodes:
        ups_drain.end_standby(root, node)
        ups_drain.end_cold_moves_of(root, node)


def finish_after_boot(host: Host, say: Callable[[str], None]) -> None:
    """Remove the hold as soon as there is quorum; a node that is back too early, as after a fencing, goes off again.

    Without quorum nothing is written: this node's configuration may be older than that of the others, and would win.
    """
    if not SHUTDOWN_REQUEST.exists(host):
        return
    request = SHUTDOWN_REQUEST.read(host, ShutdownRequest) or ShutdownRequest()
    here = NodeAccess(host).here
    for _ in host.poll(math.inf, BOOT_INTERVAL_S):
        status = query_status(host)
        member = status.node(here) if status is not None else None
        if host.run(*systemctl.is_active_argv(f"{UNIT}.service"), timeout=60.0, ok=None).rc == 0:
            return
        if status is None or not status.is_quorate or member is None or not member.is_online:
            continue
        try:
            if is_under_way(host, status):
                say("the cluster is still shutting down, so this node shuts down again")
                host.run(*service_argv(request.replace(drains=False, others=())), timeout=60.0)
                return
            LiveCluster(host).edit(partial(end_shutdown, nodes=(here,)))
            # An earlier version has noted this in the mark alone.
            if request.ends_standby:
                host.run(*crm_attribute.standby_argv(here, is_on=False), timeout=60.0)
        except CommandError as error:
            say(f"cannot let the guests start after the shutdown yet, trying again: {error}")
            continue
        SHUTDOWN_REQUEST.remove(host)
        say("the shutdown is over: the guests may start")
        return
