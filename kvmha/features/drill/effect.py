"""Wait until a drill has had its expected effect; drills of planned work run kvmha's own commands meanwhile."""

from __future__ import annotations

from kvmha.cluster.downtime.drill_records import (
    COMMANDS,
    ENDURED,
    FENCED,
    KEPT,
    LEFT,
    PARTED,
    RESTARTED,
    SURVIVED,
    UNDISTURBED,
)
from kvmha.cluster.state import fence_trials
from kvmha.features.drill import cluster_watch, evaluation, inject
from kvmha.features.drill.catalogue import DRAIN, MIGRATE, MIGRATE_ALL, SHUTDOWN
from kvmha.features.drill.context import DrillContext
from kvmha.features.drill.faults.daemons import KILL_TIME
from kvmha.host import CommandError
from kvmha.nodes.calls import Nothing

POWER_INTERVAL_S = 3.0
KILL_QUERY_INTERVAL_S = 2.0
KILL_QUERY_TIMEOUT_S = 15.0


def wait_for_effect(context: DrillContext) -> None:
    """Wait until the drill has had its expected effect. Raises DrillStopped, CommandError, UserError, OSError."""
    leads_to = context.drill.leads_to
    if context.drill.made_by == COMMANDS:
        run_operations(context)
        return
    if context.drill.hunts:
        _wait_agent_killed(context)
    if leads_to in (UNDISTURBED, SURVIVED):
        context.observe_for(_remaining_duration(context))
    elif leads_to == RESTARTED:
        context.wait_until("the guest did not restart", lambda: _is_guest_restarted(context))
    elif leads_to == KEPT:
        context.wait_until("the guest does not run on exactly one node", lambda: _is_guest_running(context))
    elif leads_to == FENCED:
        context.wait_until(f"{context.spec.node} was not fenced", lambda: was_fenced(context))
        _wait_replaced(context)
    elif leads_to == ENDURED:
        _wait_endured(context)
    elif leads_to == LEFT:
        _wait_node_left(context)
    elif leads_to == PARTED:
        context.wait_until("the cluster still has quorum", lambda: _lacks_quorum(context))
        context.report("no node has quorum")
        context.observe_for(_remaining_duration(context))


def _remaining_duration(context: DrillContext) -> float:
    """Return how much of the fault's time is left: the first node's timer has run since the drill began."""
    passed = context.host.wall_clock() - (context.struck_at or context.host.wall_clock())
    return max(context.spec.hold_s - passed, 0.0)


def was_fenced(context: DrillContext) -> bool:
    """Tell whether the target was fenced since the drill began."""
    status = context.watcher.status
    if status is None:
        return False
    fencings = evaluation.successful_fencings(status) - context.baseline.fencings
    return any(target == context.spec.node for target, _ in fencings)


def accept_late_fencings(context: DrillContext) -> None:
    """Report the fencings that the end of a partition may bring, and count them as no disturbance."""
    status = context.watcher.status
    baseline = context.baseline
    if context.drill.leads_to != PARTED or status is None or context.struck_at is None:
        return
    late = evaluation.find_fencings_after_partition(baseline, status, context.struck_at + context.spec.hold_s)
    for name, when in sorted(late):
        context.report(f"{name} was fenced at {when}, after the partition had ended")
    context.baseline = baseline.replace(fencings=baseline.fencings | late)


def find_silent_client(context: DrillContext) -> str:
    """Return which client's target answered before the fault and does not now, as a message; empty if none."""
    now = context.host.wall_clock()
    clients = context.clients
    for target in clients.targets:
        answered = clients.answers[target.name]
        if answered and answered[0] < (context.struck_at or now) and not clients.is_answering(target.name, now=now):
            return f"{target.name} does not answer"
    return ""


def find_outdated_disks(context: DrillContext) -> str:
    """Return which DRBD resources were up to date before the fault and are not now, as a message; empty if none."""
    outdated = sorted(context.watcher.outdated_disks() - context.baseline.behind)
    return f"not all DRBD replicas of {', '.join(outdated)} are up to date" if outdated else ""


def has_left_cluster(context: DrillContext, node: str) -> bool:
    """Tell whether a node has left the cluster cleanly."""
    member = context.watcher.status.node(node) if context.watcher.status is not None else None
    return member is not None and not member.is_online and not member.is_unclean


def _wait_replaced(context: DrillContext) -> None:
    context.report(f"{context.spec.node} is fenced")
    context.watcher.forget_node(context.spec.node)
    context.wait_until("its guests do not run elsewhere", lambda: _all_recovered(context))
    context.report("all its guests run again")


def _wait_endured(context: DrillContext) -> None:
    """Observe for the fault's time; a lost target has to be fenced, and its guests recovered."""
    end = context.host.now() + context.spec.hold_s
    while context.host.now() < end and not was_fenced(context):
        context.tick()
    node = context.watcher.status.node(context.spec.node) if context.watcher.status is not None else None
    if not was_fenced(context) and (node is None or not node.is_online or node.is_unclean):
        context.wait_until(f"{context.spec.node} is neither online nor fenced", lambda: was_fenced(context))
    if was_fenced(context):
        _wait_replaced(context)


def _wait_node_left(context: DrillContext) -> None:
    node = context.spec.node
    context.wait_until(
        f"{node} did not leave the cluster", lambda: has_left_cluster(context, node) or was_fenced(context)
    )
    context.watcher.forget_node(node)
    context.report(f"{node} has left the cluster")
    context.wait_until("its guests do not run elsewhere", lambda: _all_recovered(context))
    if context.drill.name != SHUTDOWN:
        return
    facts = fence_trials.gather_facts(context.host)

    def is_off() -> bool:
        context.observe_for(POWER_INTERVAL_S)
        return fence_trials.switch_power(context.host, facts, node, context.access.here, "status") == "off"

    context.wait_until(f"{node} did not power off", is_off)
    context.report(f"{node} is off")


def _lacks_quorum(context: DrillContext) -> bool:
    status = context.watcher.status
    return status is not None and not status.is_quorate


def _wait_agent_killed(context: DrillContext) -> None:
    """Wait until the agent was killed; the fault begins then."""
    spec = context.spec
    (node,) = spec.targets
    argv = migrate_argv(spec.guest, context.inputs.elsewhere)
    is_move = "migrate" in context.drill.name
    if is_move:
        context.report(" ".join(argv))
        context.start_command(*argv)
    last_query = [context.host.now()]

    def met() -> bool:
        if was_fenced(context):
            # The node could not tell in time; the fencing proves that the agent was killed.
            return True
        if context.host.now() - last_query[0] < KILL_QUERY_INTERVAL_S:
            return False
        last_query[0] = context.host.now()
        at = _query_kill_time(context, node)
        context.struck_at = at if at is not None else context.struck_at
        return at is not None

    context.wait_until(f"no agent of {spec.guest} was killed", met)
    context.report("the agent was killed")
    if is_move:
        # The result of the migration does not matter here, only that the command ends.
        context.wait_for_command(*argv)


def _query_kill_time(context: DrillContext, node: str) -> float | None:
    try:
        killed_at = KILL_TIME.call(context.access, node, Nothing(), timeout=KILL_QUERY_TIMEOUT_S).at
    except CommandError:
        return None
    return killed_at - context.offsets.get(node, 0.0) if killed_at is not None else None


def _all_recovered(context: DrillContext) -> bool:
    """Tell whether all guests run again, and not by an old status on the target."""
    status = context.watcher.status
    inputs = context.inputs
    if status is None:
        return False
    # It was gone, or nobody would ask; one that boots at once may have its guests before anybody else does.
    target = status.node(context.spec.node)
    is_back = target is not None and target.is_online and not target.is_unclean and not target.is_pending
    # Where it should run nobody is asked: what should stay down, does.
    down = {fate.name for fate in inputs.expected.fates if not fate.nodes}
    for resource in context.baseline.status.resources:
        name = resource.name
        is_ours = name in inputs.uuids or name in inputs.known.addresses.values()
        if not is_ours or not resource.nodes or name in down:
            continue
        now = status.resource(name)
        if now is None or not now.nodes or now.pending:
            return False
        if now.nodes == (context.spec.node,) and not is_back:
            return False
    return not find_silent_client(context)


def _is_guest_restarted(context: DrillContext) -> bool:
    since = context.struck_at or 0
    guest = context.spec.guest
    started = [at for (name, _), at in context.watcher.processes.items() if name == guest and at > since]
    return bool(started) and _is_guest_running(context)


def _is_guest_running(context: DrillContext) -> bool:
    status = context.watcher.status
    now = status.resource(context.spec.guest) if status is not None else None
    return (
        now is not None
        and len(now.nodes) == 1
        and not now.pending
        and not now.is_failed
        and not find_silent_client(context)
    )


# ------------------------------------------------------------------ planned work


def run_operations(context: DrillContext) -> None:
    """Run the commands of a drill of planned work. Raises DrillStopped, CommandError, UserError, OSError."""
    spec = context.spec
    if context.drill.name == DRAIN:
        context.run_command("kvmha", "drain", spec.node)
        context.run_command("kvmha", "undrain", spec.node)
    elif context.drill.name == MIGRATE:
        context.run_command(*migrate_argv(spec.guest, context.inputs.elsewhere))
        context.run_command(*migrate_argv(spec.guest, spec.node))
    elif context.drill.name == MIGRATE_ALL:
        for guest in spec.guests:
            _migrate_and_return(context, guest)
    else:
        for node in spec.targets:
            _reboot_node(context, node)


def migrate_argv(guest: str, node: str) -> tuple[str, ...]:
    """Return the command that migrates a guest."""
    return ("kvmha", "migrate", guest, node)


def _migrate_and_return(context: DrillContext, guest: str) -> None:
    resource = context.watcher.status.resource(guest) if context.watcher.status is not None else None
    if resource is None or len(resource.nodes) != 1:
        context.report(f"{guest}: not migrated, because it does not run on exactly one node")
        return
    (home,) = resource.nodes
    target = next((node for node in context.inputs.nodes if node != home), home)
    context.run_command(*migrate_argv(guest, target))
    context.run_command(*migrate_argv(guest, home))


def _reboot_node(context: DrillContext, node: str) -> None:
    """Drain a node, reboot it, and return it to service."""
    context.run_command("kvmha", "drain", node)
    inject.inject_on_node(context, node)
    context.wait_until(f"{node} did not leave the cluster", lambda: not _is_online(context, node))
    context.watcher.forget_node(node)
    context.report(f"{node} has left the cluster")
    context.wait_until(f"{node} is not back", lambda: _is_online(context, node))
    context.report(f"{node} is back")
    context.run_command("kvmha", "undrain", node)
    context.wait_until(
        "the cluster has not recovered",
        lambda: not cluster_watch.find_recovery_obstacle(context.baseline.status, context.watcher.status),
    )


def _is_online(context: DrillContext, node: str) -> bool:
    status = context.watcher.status.node(node) if context.watcher.status is not None else None
    return status is not None and status.is_online and not status.is_pending
