"""Rules about time values that Pacemaker or a fence agent cannot parse."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import set_operation, set_property
from kvmha.cluster.check.rule import CIB, ERROR, WARNING, Rule, required_cib
from kvmha.cluster.facts import Facts
from kvmha.policy import timing
from kvmha.problem import FAILOVER, Problem
from kvmha.tools.pacemaker.cib import operation_timeout_ms, parse_interval_ms, parse_timeout_ms

AREA = "properties"

PROPERTIES = (
    "stonith-timeout",
    "priority-fencing-delay",
    "transition-delay",
    "dc-deadtime",
    "shutdown-escalation",
    "cluster-recheck-interval",
    "cluster-delay",
    "election-timeout",
    "join-integration-timeout",
    "join-finalization-timeout",
    "shutdown-lock-limit",
    "node-pending-timeout",
)
"""Properties that are times and have a default (Pacemaker Explained, cluster options)."""

OF_GUESTS = ("start", "stop", "migrate_to", "migrate_from")
"""Operations of guests, whose missing timeouts have a rule of their own."""


def _check_time_unreadable(facts: Facts) -> Iterator[Problem]:
    for name in PROPERTIES:
        text = facts.property_(name)
        if text and parse_interval_ms(text) is None:
            yield Problem(
                subject=name,
                said=f"not a valid time: {text}; Pacemaker uses its default",
                chain=f"{name}={text}; expected a number and a unit, such as 90s",
                yaml=f"properties: {{{name}: 90s}}",
                commands=(set_property(facts, name, ""),),
            )
    guests = {guest.id for guest in facts.guests}
    for resource in required_cib(facts).primitives():
        for op in resource.operations:
            if op.timeout and not parse_timeout_ms(op.timeout) and not (resource.id in guests and op.name in OF_GUESTS):
                meant = (parse_interval_ms(op.timeout) or operation_timeout_ms(op.timeout)) // 1000
                yield Problem(
                    subject=resource.id,
                    said=f"not a valid timeout: {op.timeout}; Pacemaker gives {op.name} 20 s",
                    chain=f"{op.name} timeout={op.timeout}; expected a number and a unit, such as {meant}s",
                    commands=set_operation(facts, resource, op.name, {"timeout": f"{meant}s"}, op),
                )


def _check_fencing_option_unit(facts: Facts) -> Iterator[Problem]:
    for device in facts.fence_devices:
        if device.agent.startswith("fence_"):
            for name in timing.AGENT_NUMBERS:
                text = device.params.get(name, "")
                if text and not text.strip().lstrip("+-").isdecimal():
                    meant = (parse_timeout_ms(text) or 0) // 1000
                    yield Problem(
                        subject=device.id,
                        said=f"{device.agent} exits at once and fences nothing: {name} must be a whole "
                        "number without a "
                        "unit",
                        chain=f"{name}={text}; expected {meant}",
                        yaml=f"nodes: fencing: options: {{{name}: {meant}}}",
                        commands=(f"pcs stonith update {device.id} {name}={meant}",),
                    )


RULES = (
    Rule(
        id="time-unreadable",
        severity=WARNING,
        area=AREA,
        needs=(CIB,),
        find=_check_time_unreadable,
        looks_at="Times in properties and operations that Pacemaker cannot parse.",
        why="Pacemaker uses its default instead: a timeout of PT2M becomes 20 s.",
    ),
    Rule(
        id="fencing-option-unit",
        severity=ERROR,
        blocks=(FAILOVER,),
        area="fencing",
        needs=(CIB,),
        find=_check_fencing_option_unit,
        looks_at="Numbers among the options of fence agents.",
        why="An agent that gets 5s instead of 5 fails at once.",
    ),
)
