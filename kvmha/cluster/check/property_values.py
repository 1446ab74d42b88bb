"""Rules about properties and defaults that Pacemaker does not understand, and ignores."""

from __future__ import annotations

import difflib
from collections.abc import Iterator

from kvmha.cluster.check.remedies import set_property
from kvmha.cluster.check.rule import CIB, ERROR, WARNING, Rule, in_area, required_cib
from kvmha.cluster.check.time_values import PROPERTIES as TIMES
from kvmha.cluster.facts import Facts
from kvmha.policy.values.formats import format_list
from kvmha.problem import Problem
from kvmha.tools.pacemaker.cib import is_true

# As the metadata of the daemons of Pacemaker 2.1.5 and 3.0.0 have them.
BOOLEANS = (
    "symmetric-cluster",
    "maintenance-mode",
    "start-failure-is-fatal",
    "enable-startup-probes",
    "shutdown-lock",
    "stonith-enabled",
    "have-watchdog",
    "concurrent-fencing",
    "startup-fencing",
    "stop-all-resources",
    "stop-orphan-resources",
    "stop-orphan-actions",
    "enable-acl",
)
NUMBERS = (
    "batch-limit",
    "migration-limit",
    "pe-error-series-max",
    "pe-warn-series-max",
    "pe-input-series-max",
    "node-action-limit",
    "stonith-max-attempts",
    "cluster-ipc-limit",
)
CHOICES = {
    "no-quorum-policy": ("stop", "freeze", "ignore", "demote", "fence", "suicide"),
    "stonith-action": ("reboot", "off", "poweroff"),
    "node-health-strategy": ("none", "migrate-on-red", "only-green", "progressive", "custom"),
    "placement-strategy": ("default", "utilization", "minimal", "balanced"),
    "fence-reaction": ("stop", "panic"),
}
PROPERTIES = (
    *BOOLEANS,
    *NUMBERS,
    *CHOICES,
    *TIMES,
    "stonith-watchdog-timeout",
    "load-threshold",
    "cluster-name",
    "node-health-base",
    "node-health-green",
    "node-health-yellow",
    "node-health-red",
)
META_ATTRIBUTES = (
    "priority",
    "critical",
    "target-role",
    "is-managed",
    "maintenance",
    "resource-stickiness",
    "requires",
    "migration-threshold",
    "failure-timeout",
    "multiple-active",
    "allow-migrate",
    "allow-unhealthy-nodes",
)

LIKENESS = 0.9
"""From which on a name is taken for a misspelling; people and programs keep values of their own there too."""


def _expected(name: str, value: str) -> str:
    """Return what a property takes, unless that is what it has."""
    if name in BOOLEANS and is_true(value, True) != is_true(value, False):
        return "true or false"
    if name in NUMBERS and not (value.strip().lstrip("+-")[:1].isdecimal() or value.endswith("INFINITY")):
        return "a whole number"
    return format_list(CHOICES[name], "or") if name in CHOICES and value not in CHOICES[name] else ""


def _has_underscores(name: str) -> bool:
    return "_" in name and name.replace("_", "-") in PROPERTIES


def _check_values(facts: Facts) -> Iterator[Problem]:
    for name, value in required_cib(facts).properties.items():
        expected = _expected(name, value) if value != "#default" else ""
        if _has_underscores(name):
            yield Problem(
                subject=name,
                said="written with underscores: Pacemaker ignores such a name, or refuses the whole configuration",
                chain=f"{name}={value}",
                yaml=f"properties: {name.replace('_', '-')} in its place",
                commands=(set_property(facts, name, "", force=True),),
            )
        elif expected:
            yield Problem(
                subject=name,
                said=f"not a valid value: {value}; Pacemaker uses its default",
                chain=f"{name}={value}; expected {expected}",
                yaml=f"properties: {name}: {expected}",
                commands=(set_property(facts, name, ""),),
            )


def _check_names(facts: Facts) -> Iterator[Problem]:
    cib = required_cib(facts)
    for field, names, known, command in (
        ("properties", cib.properties, PROPERTIES, "pcs property set --force"),
        ("resource_defaults", cib.resource_defaults, META_ATTRIBUTES, "pcs resource defaults update"),
    ):
        for name in (name for name in names if name not in known and not _has_underscores(name)):
            for meant in difflib.get_close_matches(name.lower().replace("_", "-"), known, n=1, cutoff=LIKENESS):
                yield Problem(
                    subject=name,
                    said=f"Pacemaker does not know this name, and ignores it (did you mean {meant}?)",
                    chain=f"{name}={names[name]}",
                    yaml=f"{field}: {meant} in its place",
                    commands=(f"{command} {name}=",),
                )


RULES = in_area(
    "properties",
    Rule(
        id="property-invalid",
        severity=ERROR,
        needs=(CIB,),
        find=_check_values,
        looks_at="The values of properties that are booleans, numbers, or one of several words; names with _.",
        why="Pacemaker logs a value that it cannot read, and goes on with its default.",
    ),
    Rule(
        id="name-misspelt",
        severity=WARNING,
        needs=(CIB,),
        find=_check_names,
        looks_at="Names of properties and resource defaults that are nearly those of Pacemaker.",
        why="Pacemaker stores any name without a warning.",
    ),
)
