"""Revert a drill's fault, by its runner or after the runner's death. Doing it twice is harmless."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.cluster.downtime.drill_records import (
    COMMANDS,
    ENDURED,
    FAILS_FENCING,
    FAILS_FENCING_THERE,
    FAILS_GUEST,
    FENCED,
    LEFT,
    POWER,
    DrillSpec,
)
from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.fence_trials import PowerUnknown
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.drill import catalogue
from kvmha.features.drill.catalogue import DRAIN, ROLLING_REBOOT
from kvmha.features.drill.faults import node_fault
from kvmha.features.drill.faults.node_fault import REVERT
from kvmha.features.drill.faults.storage import ADJUST
from kvmha.host import CommandError, Host
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Nothing
from kvmha.remedy import about, advise
from kvmha.tools.pacemaker import crm_attribute, crm_mon
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves
from kvmha.tools.systemd import systemctl

CLUSTER_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 2.0

MARGIN_S = 20.0
"""How long after its timer a node that was cut off is given to be reached again."""

UP_STATES = (*systemctl.BOOTED_STATES, *systemctl.BOOTING_STATES)
"""The states of a node that is not on its way down."""


def revert_fault(access: NodeAccess, spec: DrillSpec) -> tuple[str, ...]:
    """Revert a drill's fault; return what was reverted. Raises CommandError, UserError, OSError."""
    drill = catalogue.find_drill(spec.drill)
    if drill.made_by == POWER:
        return _switch_on(access, spec.node, spec.level)
    if drill.made_by == COMMANDS or drill.hunts:
        remove_orphaned_moves(access.host, spec.guests or (spec.guest,), timeout=spec.limit_s)
    if drill.name == DRAIN:
        return _leave_standby(access, spec.node)
    if drill.name == ROLLING_REBOOT:
        return _revert_on_each(spec, lambda node: _recover_shutdown(access, spec, node) + _leave_standby(access, node))
    if drill.made_by == COMMANDS:
        return ()
    if drill.leads_to == LEFT:
        return _recover_shutdown(access, spec, spec.node)
    is_fenced = drill.leads_to in (FENCED, ENDURED)
    # Its fence devices have to be reached again before it can be switched on by them.
    undone = _revert_on_each(
        spec, lambda node: _revert_on_node(access, spec, node, is_fenced=is_fenced), last=spec.node
    )
    if undone and drill.name in node_fault.OUTLIVE_BOOT:
        # Had the node booted meanwhile, the others would have met it as it was, and given the connection up again.
        _revert_on_each(spec, lambda node: _adjust_drbd(access, node))
    return undone


def clean_up_failures(access: NodeAccess, spec: DrillSpec) -> None:
    """Clean up the failures that a drill has caused in the cluster's status. Raises CommandError, UserError."""
    fails = catalogue.find_drill(spec.drill).fails
    names: tuple[str, ...] = (spec.guest,) if fails == FAILS_GUEST else ()
    where: tuple[str, ...] = ()
    if fails in (FAILS_FENCING, FAILS_FENCING_THERE):
        facts = fence_trials.gather_facts(access.host)
        targets = (spec.node,) if fails == FAILS_FENCING else facts.member_names
        where = ("--node", spec.node) if fails == FAILS_FENCING_THERE else ()
        names = tuple(device.id for node in targets for level in facts.fencing_of(node) for device in level)
    clean_up_resources(access.host, names, *where)


def clean_up_resources(host: Host, names: tuple[str, ...], *where: str) -> None:
    """Clean up the failures of resources; ``where`` are options of crm_resource. Raises CommandError."""
    for name in dict.fromkeys(names):
        host.run("crm_resource", "--cleanup", "--resource", name, *where, timeout=CLUSTER_TIMEOUT_S, ok=None)


def _revert_on_each(
    spec: DrillSpec, revert_on_node: Callable[[str], tuple[str, ...]], *, last: str = ""
) -> tuple[str, ...]:
    """Revert the fault on every node, even if it fails on one; raise the first error."""
    reverted: list[str] = []
    failed: list[Exception] = []
    for node in sorted(spec.targets, key=lambda node: node == last):
        try:
            reverted += revert_on_node(node)
        except (CommandError, UserError, OSError) as error:
            failed.append(error)
    if failed:
        raise failed[0]
    return tuple(reverted)


def _switch_on(access: NodeAccess, node: str, level: int = 0) -> tuple[str, ...]:
    facts = fence_trials.gather_facts(access.host)
    devices = fence_trials.select_devices(facts, node, access.here, level)
    try:
        was_off = fence_trials.restore_power(access.host, facts, devices, node)
    except PowerUnknown:
        if _answers(access, node):
            return ()
        raise
    return (f"{node} was switched on",) if was_off else ()


def _answers(access: NodeAccess, node: str) -> bool:
    """Tell whether a node runs a command, and so has power."""
    try:
        access.run(node, "true", timeout=LOGIN_TIMEOUT_S + MARGIN_S)
    except CommandError:
        return False
    return True


def _switch_on_fenced(access: NodeAccess, node: str) -> tuple[str, ...]:
    """Switch a node on that its fencing has left off (stonith-action, pcmk_reboot_action); most boot by themselves."""
    try:
        return _switch_on(access, node)
    except UserError:
        # Its own watchdog did it: there is no device.
        return ()


def _recover_shutdown(access: NodeAccess, spec: DrillSpec, node: str) -> tuple[str, ...]:
    """Switch a node on that went off; one that is on its way down is waited for, since it would be off afterwards. One
    that is up may have been told a moment ago to go down, and is told that it need not.
    """
    reverted: tuple[str, ...] | None = None
    state = ""
    for _ in access.host.poll(spec.limit_s, POLL_INTERVAL_S):
        # The shutdown may have begun just before its revert: so the node is checked once more, at once.
        for _check in range(2):
            switched_on = _switch_on(access, node)
            if switched_on:
                return switched_on
            state = _query_system_state(access, node)
            if state not in UP_STATES:
                break
            if reverted is not None:
                return reverted
            try:
                reverted = _request_revert(access, node)
            except CommandError:
                break
    raise UserError(about(node, f"powered on, but does not boot: {state or 'no answer'} (check its console)"))


def _query_system_state(access: NodeAccess, node: str) -> str:
    """Return the state of a node's systemd, or why the node does not answer."""
    try:
        return access.run(node, *systemctl.SYSTEM_STATE, timeout=LOGIN_TIMEOUT_S, ok=None).out.strip()
    except CommandError as error:
        return str(error)


def _request_revert(access: NodeAccess, node: str) -> tuple[str, ...]:
    """Have a node revert its own fault, and return the fault's name. Raises CommandError."""
    return REVERT.call(access, node, Nothing(), timeout=LOGIN_TIMEOUT_S).undone


def _leave_standby(access: NodeAccess, name: str) -> tuple[str, ...]:
    argv = crm_attribute.standby_argv(name, is_on=False)
    status = LiveCluster(access.host).find_status()
    member = status.node(name) if status is not None else None
    is_standby = member is None or member.is_standby
    if is_standby:
        access.host.run(*argv, timeout=CLUSTER_TIMEOUT_S)
        status = LiveCluster(access.host).find_status()
    _check_majority(status, name)
    return (f"{name} has left standby",) if is_standby else ()


def check_revert(host: Host, spec: DrillSpec) -> None:
    """Raise CommandError if it is known beforehand that ``revert_fault`` would fail."""
    if spec.drill == DRAIN:
        _check_majority(LiveCluster(host).find_status(), spec.node)


def _check_majority(status: crm_mon.ClusterStatus | None, name: str) -> None:
    # A node that is cut off reads and changes only its own copy, which is lost when it is fenced.
    if status is not None and not status.has_majority:
        raise CommandError((f"{name}:",), "may still be in standby: the node that runs the drill has no majority")


def _revert_on_node(access: NodeAccess, spec: DrillSpec, node: str, *, is_fenced: bool) -> tuple[str, ...]:
    """Have the node undo it; one that is cut off does so by its timer, and one that was fenced has forgotten it."""
    host = access.host
    # Where a boot does not revert it, wait for a node that is booting.
    timeout_s = spec.limit_s if spec.drill in node_fault.OUTLIVE_BOOT else spec.hold_s + node_fault.GRACE_S + MARGIN_S
    reason = ""
    for _ in host.poll(timeout_s, POLL_INTERVAL_S):
        try:
            return _request_revert(access, node)
        except CommandError as error:
            reason = str(error)
        if is_fenced and _was_lost(host, node):
            return _switch_on_fenced(access, node)
    message = about(node, f"cannot request the revert of {spec.drill}: {reason}")
    raise UserError(
        message, f"a timer on {node} reverts the fault", "run " + advise("kvmha drill abort") + " later to check"
    )


def _adjust_drbd(access: NodeAccess, node: str) -> tuple[str, ...]:
    access.run(node, "sh", "-c", ADJUST, timeout=LOGIN_TIMEOUT_S)
    return ()


def _was_lost(host: Host, node: str) -> bool:
    """Tell whether the cluster has lost the node, which then reboots."""
    status = LiveCluster(host).try_status()
    member = status.node(node) if status is not None else None
    return member is not None and not member.is_online and not member.is_unclean
