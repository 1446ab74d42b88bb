"""Rules about the properties and defaults of the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import APPLY, set_meta, set_property
from kvmha.cluster.check.rule import (
    CIB,
    ERROR,
    NODES,
    NOTE,
    RING,
    WARNING,
    Rule,
    find_unknown_nodes,
    in_area,
    known_nodes,
    not_known,
    required_cib,
)
from kvmha.cluster.facts import Facts
from kvmha.policy import timing
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.policy.values.formats import format_exact_seconds
from kvmha.problem import Problem
from kvmha.remedy import advise_step
from kvmha.tools.pacemaker.cib import is_true, parse_interval_ms

# Pacemaker's defaults of shutdown-escalation and dc-deadtime.
DEFAULT_ESCALATION_S = 1200.0
DEFAULT_DC_DEADTIME_S = 20.0

THRESHOLD = {"migration-threshold": "3", "failure-timeout": "600s"}
UNLIMITED = ("", "0", "INFINITY")
"""Values of migration-threshold with which a resource never leaves a node after failures."""

BUSY_LOAD = 1.0
"""The load per processor that is normal on a host of guests; Pacemaker's default limit is 80 %."""

SCHEDULER_PAUSE_S = 1.0
"""How long the coordinator sleeps if updates of the CIB are pending when it is about to call the scheduler
(do_pe_invoke_callback in Pacemaker's controld_schedulerd.c)."""


def _check_maintenance_mode(facts: Facts) -> Iterator[Problem]:
    """Check maintenance-mode; a resource that was degraded before is cleaned up first, or its monitor stays off.

    Pacemaker takes the last failure that it keeps for a monitor that still runs (seen with 2.1.5 and 3.0.0).
    """
    if facts.is_on("maintenance-mode", default=False):
        names = sorted({remark.resource for remark in facts.remarks})
        guests = {guest.id for guest in facts.guests}
        clear = [f"kvmha guest start {n}" if n in guests else f"crm_resource --cleanup --resource {n}" for n in names]
        yield Problem(
            subject="maintenance-mode",
            said="on: the cluster monitors and recovers nothing",
            chain="maintenance-mode=true",
            by_hand=(
                *(advise_step(command, "first, or its monitor stays off") for command in clear),
                advise_step(set_property(facts, "maintenance-mode", "false"), condition="when the work is done"),
            ),
        )


def _check_stop_all(facts: Facts) -> Iterator[Problem]:
    if facts.is_on("stop-all-resources", default=False):
        yield Problem(
            subject="stop-all-resources",
            said="on: no guest runs",
            chain="stop-all-resources=true",
            commands=(set_property(facts, "stop-all-resources", "false"),),
        )


def _check_no_probes(facts: Facts) -> Iterator[Problem]:
    if not facts.is_on("enable-startup-probes", default=True):
        yield Problem(
            subject="enable-startup-probes",
            said="off: a guest that already runs on a joining node is not seen, and starts a second time",
            chain="enable-startup-probes=false",
            commands=(set_property(facts, "enable-startup-probes", "true"),),
        )


def _check_migration_limit(facts: Facts) -> Iterator[Problem]:
    limit = facts.property_("migration-limit", "-1")
    movable = [guest for guest in facts.guests if guest.can_migrate]
    if limit.startswith("-") and len(movable) > 1:
        yield Problem(
            subject="migration-limit",
            said=f"no limit: all {len(movable)} guests of a node migrate at once, share the network, and may time "
            "out together",
            chain=f"migration-limit {limit}; {len(movable)} guests with allow-migrate",
            yaml="migration: {limit: 2}",
            commands=(set_property(facts, "migration-limit", "2"),),
        )


def _check_start_fatal(facts: Facts) -> Iterator[Problem]:
    if facts.is_on("start-failure-is-fatal", default=True) and facts.guests:
        # Without a threshold a failed start would then be retried on that node for ever.
        limits = [
            command
            for guest in facts.guests
            if guest.resource.meta.get("migration-threshold", "") in UNLIMITED
            for command in set_meta(facts, guest.resource, THRESHOLD)
        ]
        yield Problem(
            subject="start-failure-is-fatal",
            said="one failed start, such as during a restart of libvirtd, bans a guest from a node until an "
            "administrator cleans up",
            chain="start-failure-is-fatal=true (the default)",
            yaml="the templates set this option; " + APPLY,
            commands=(*dict.fromkeys(limits), set_property(facts, "start-failure-is-fatal", "false")),
        )


def _check_threshold_missing(facts: Facts) -> Iterator[Problem]:
    if facts.is_on("start-failure-is-fatal", default=True):
        return
    for guest in facts.guests:
        text = guest.resource.meta.get("migration-threshold", "")
        if text in UNLIMITED:
            yield Problem(
                subject=guest.id,
                said="a failed start is retried on the same node for ever, and never on another one",
                chain=f"start-failure-is-fatal=false; migration-threshold {text or 'not set'}",
                yaml="resource_defaults: {migration-threshold: 3, failure-timeout: 600s}",
                commands=set_meta(facts, guest.resource, THRESHOLD),
            )


def _check_failure_timeout(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        meta = guest.resource.meta
        if meta.get("migration-threshold", "0") not in UNLIMITED and not parse_interval_ms(
            meta.get("failure-timeout", "")
        ):
            yield Problem(
                subject=guest.id,
                said="failures never expire: the fail count grows over months, and the guest leaves a healthy node",
                chain=f"migration-threshold {meta['migration-threshold']}; failure-timeout 0",
                yaml="resource_defaults: {failure-timeout: 600s}",
                commands=set_meta(facts, guest.resource, {"failure-timeout": "600s"}),
            )


def _check_stickiness(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        own = parse_score(guest.resource.meta.get("resource-stickiness", "0")) or 0
        preferences = [
            (parse_score(location.score) or 0, location.node)
            for location in required_cib(facts).locations
            if location.resource == guest.id and location.node
        ]
        best, node = max(preferences, default=(0, ""))
        if own <= best or own <= 0:
            why = f"score {best} for {node}" if node else "no preference"
            yield Problem(
                subject=guest.id,
                said="moves by itself when a node comes back, and every move is a risk",
                chain=f"resource-stickiness {own}; {why}",
                yaml="resource_defaults: {resource-stickiness: 1000}",
                commands=set_meta(facts, guest.resource, {"resource-stickiness": str(max(1000, best + 1))})
                if best < INFINITY
                else (),
                by_hand=() if best < INFINITY else (f"give the guest's preference for {node} a score below 1000",),
            )


def _check_node_standby(facts: Facts) -> Iterator[Problem]:
    for node in required_cib(facts).nodes:
        for name in ("standby", "maintenance"):
            if is_true(node.attributes.get(name, "false")):
                yield Problem(
                    subject=node.name,
                    said="takes no guests when another node fails",
                    chain=f"{name}={node.attributes[name]}",
                    by_hand=(advise_step(f"pcs node un{name} {node.name}", condition="when the work there is done"),),
                )


def _check_cib_unread(facts: Facts) -> Iterator[Problem]:
    cib = required_cib(facts)
    for part in cib.unknown:
        yield not_known(part.place, "unknown element of the CIB")
    for block in (*cib.property_sets, *cib.resource_default_sets, *cib.operation_default_sets):
        if block.rule is not None:
            yield not_known(block.id, "values with a rule are not checked")
    for resource in cib.walk():
        if resource.conditional:
            yield not_known(resource.id, "values with a rule are not checked")


def _check_load_threshold(facts: Facts) -> Iterator[Problem]:
    text = facts.property_("load-threshold", "80%").rstrip("%")
    if text.isdigit() and int(text) <= BUSY_LOAD * 100 and facts.guests:
        yield Problem(
            subject="load-threshold",
            said="on busy hosts, recovery runs one action at a time",
            chain=f"load-threshold {text} %; a load of {2 * int(text) / 100:g} per processor leaves one action per "
            "node",
            yaml="the templates set this option; " + APPLY,
            commands=(set_property(facts, "load-threshold", "1000%"),),
        )


def _check_transition_delay(facts: Facts) -> Iterator[Problem]:
    delay = facts.seconds("transition-delay", 0.0)
    if facts.guests and not timing.TRANSITION_DELAY_MS / 1000 <= delay < SCHEDULER_PAUSE_S:
        late = "most recoveries start a second late" if not delay else "some recoveries start a second late"
        yield Problem(
            subject="transition-delay",
            said=late if delay < SCHEDULER_PAUSE_S else "every recovery starts later than necessary",
            chain=f"transition-delay {format_exact_seconds(delay)}; Pacemaker sleeps for "
            f"{format_exact_seconds(SCHEDULER_PAUSE_S)} if it decides while the loss of a node is still being recorded",
            yaml="the templates set this option; " + APPLY,
            commands=(set_property(facts, "transition-delay", f"{timing.TRANSITION_DELAY_MS}ms", force=True),),
        )


def _check_dc_deadtime(facts: Facts) -> Iterator[Problem]:
    ring = facts.ring
    limit = facts.seconds("dc-deadtime", DEFAULT_DC_DEADTIME_S)
    if ring is not None and limit * 1000 <= ring.totem.lost_ms:
        wanted = int(ring.totem.lost_ms / 1000 * 2) + 1
        yield Problem(
            subject="dc-deadtime",
            said="too short: a booting node stops waiting before corosync has found the other nodes, and fences them",
            chain=f"dc-deadtime {format_exact_seconds(limit)} <= {ring.totem.lost_chain}",
            yaml=f"properties: {{dc-deadtime: {wanted}s}}",
            commands=(set_property(facts, "dc-deadtime", f"{wanted}s"),),
        )


def _check_shutdown_lock(facts: Facts) -> Iterator[Problem]:
    if facts.is_on("shutdown-lock", default=False):
        yield Problem(
            subject="shutdown-lock",
            said="on: guests of a node that is shut down stay down until that node is back",
            chain="shutdown-lock=true",
            yaml="properties: leave shutdown-lock out",
            commands=(set_property(facts, "shutdown-lock", "false"),),
        )


def _check_recheck_off(facts: Facts) -> Iterator[Problem]:
    text = facts.property_("cluster-recheck-interval", "")
    if text and parse_interval_ms(text) == 0:
        yield Problem(
            subject="cluster-recheck-interval",
            said="off: rules by date and expiring failures take effect only at the next cluster event",
            chain="cluster-recheck-interval 0",
            yaml="properties: leave cluster-recheck-interval out",
            commands=(set_property(facts, "cluster-recheck-interval", ""),),
        )


def _check_shutdown_escalation(facts: Facts) -> Iterator[Problem]:
    limit = facts.seconds("shutdown-escalation", DEFAULT_ESCALATION_S)
    needed, chain = _shutdown_time(facts)
    if needed > limit:
        yield Problem(
            subject="shutdown-escalation",
            said="too short: the shutdown of a node times out, and the node is fenced with its remaining guests",
            chain=f"{chain} > shutdown-escalation {format_exact_seconds(limit)}",
            yaml=f"properties: {{shutdown-escalation: {_round_up_to_minutes(needed)}min}}",
            commands=(set_property(facts, "shutdown-escalation", f"{_round_up_to_minutes(needed)}min"),),
        )


def _check_pacemaker_stop_limit(facts: Facts) -> Iterator[Problem]:
    needed, chain = _shutdown_time(facts)
    yield from find_unknown_nodes(facts, "units")
    for node in known_nodes(facts, "units"):
        unit = node.unit("pacemaker.service")
        if unit and unit.stop_timeout_s is not None and unit.stop_timeout_s < needed:
            yield Problem(
                subject=node.node,
                said="at a reboot systemd kills Pacemaker while guests still migrate or shut down",
                chain=f"{chain} > TimeoutStopSec of pacemaker.service {format_exact_seconds(unit.stop_timeout_s)}",
                by_hand=(
                    advise_step(
                        "systemctl edit pacemaker.service",
                        f"TimeoutStopSec={_round_up_to_minutes(needed)}min",
                        node=node.node,
                    ),
                ),
            )


def _shutdown_time(facts: Facts) -> tuple[float, str]:
    """Return how long a node with all guests may take to get rid of them, and the calculation."""
    times_s = []
    for guest in facts.guests:
        leave = facts.timeout_s(guest.resource, "migrate_to")[0] if guest.can_migrate else 0.0
        times_s.append(leave + facts.timeout_s(guest.resource, "stop")[0])
    if not times_s:
        return 0.0, "no guests"
    limit = facts.property_("migration-limit", "-1")
    lanes = int(limit) if limit.isdigit() and int(limit) else len(times_s)
    rounds = -(-len(times_s) // lanes)
    needed = rounds * max(times_s)
    return (
        needed,
        f"{len(times_s)} guests, {lanes} at a time: {rounds} x (migrate_to + stop) {max(times_s):g} s = {needed:g} s",
    )


def _round_up_to_minutes(number: float) -> int:
    return int(-(-number // 60)) + 1


RULES = in_area(
    "properties",
    Rule(
        id="maintenance-mode",
        severity=WARNING,
        needs=(CIB,),
        find=_check_maintenance_mode,
        looks_at="maintenance-mode.",
        why="This property is easily left on.",
    ),
    Rule(
        id="stop-all",
        severity=ERROR,
        point="management",
        needs=(CIB,),
        find=_check_stop_all,
        looks_at="stop-all-resources.",
        why="This property is easily left on.",
    ),
    Rule(
        id="no-probes",
        severity=ERROR,
        needs=(CIB,),
        find=_check_no_probes,
        looks_at="enable-startup-probes.",
        why="Only a probe shows what already runs.",
    ),
    Rule(
        id="migration-limit",
        severity=WARNING,
        needs=(CIB,),
        find=_check_migration_limit,
        looks_at="migration-limit.",
        why="The default is no limit; guests that share a link converge late, or not at all.",
    ),
    Rule(
        id="start-fatal",
        severity=WARNING,
        needs=(CIB,),
        find=_check_start_fatal,
        looks_at="start-failure-is-fatal.",
        why="A temporary failure should not ban a node.",
    ),
    Rule(
        id="threshold-missing",
        severity=ERROR,
        needs=(CIB,),
        find=_check_threshold_missing,
        looks_at="migration-threshold of each guest, where failed starts are retried.",
        why="A guest that cannot start on one node may start on another.",
    ),
    Rule(
        id="failure-timeout",
        severity=NOTE,
        needs=(CIB,),
        find=_check_failure_timeout,
        looks_at="failure-timeout of each guest with a migration-threshold.",
        why="Old failures count until an administrator cleans up.",
    ),
    Rule(
        id="stickiness",
        severity=WARNING,
        needs=(CIB,),
        find=_check_stickiness,
        looks_at="resource-stickiness of each guest against its preferences for nodes.",
        why="An administrator should choose when to move back.",
    ),
    Rule(
        id="load-threshold",
        severity=WARNING,
        needs=(CIB,),
        find=_check_load_threshold,
        looks_at="load-threshold.",
        why="Pacemaker throttles its actions by the load of the hosts, recovery included.",
    ),
    Rule(
        id="transition-delay",
        severity=NOTE,
        needs=(CIB,),
        find=_check_transition_delay,
        looks_at="transition-delay.",
        why="A short delay spares Pacemaker a pause of 1 s.",
    ),
    Rule(
        id="dc-deadtime",
        severity=ERROR,
        needs=(RING, CIB),
        find=_check_dc_deadtime,
        looks_at="dc-deadtime against token and consensus.",
        why="A node must wait for messages of the other nodes before it acts alone.",
    ),
    Rule(
        id="shutdown-lock",
        severity=WARNING,
        needs=(CIB,),
        find=_check_shutdown_lock,
        looks_at="shutdown-lock.",
        why="shutdown-lock disables failover for nodes that are shut down.",
    ),
    Rule(
        id="node-standby",
        severity=NOTE,
        needs=(CIB,),
        find=_check_node_standby,
        looks_at="standby and maintenance of the nodes.",
        why="These attributes are easily left on.",
    ),
    Rule(
        id="cib-unread",
        severity=NOTE,
        needs=(CIB,),
        find=_check_cib_unread,
        looks_at="Parts of the CIB that this check does not understand; reports only where there are any.",
        why="An unchecked part may be wrong.",
    ),
    Rule(
        id="recheck-off",
        severity=WARNING,
        needs=(CIB,),
        find=_check_recheck_off,
        looks_at="cluster-recheck-interval.",
        why="Some rules depend on the date, and only this recheck evaluates them.",
    ),
    Rule(
        id="shutdown-escalation",
        severity=WARNING,
        needs=(CIB,),
        find=_check_shutdown_escalation,
        looks_at="shutdown-escalation against the time that a node needs to move or stop all guests.",
        why="A planned reboot must not end in fencing.",
    ),
    Rule(
        id="pacemaker-stop-limit",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_pacemaker_stop_limit,
        looks_at="TimeoutStopSec of pacemaker.service against the time that a node needs to move or stop all guests.",
        why="systemd kills a service that takes longer.",
    ),
)
