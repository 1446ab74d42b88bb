"""The commands of pcs or crmsh that create one part of a configuration."""

from __future__ import annotations

from collections.abc import Mapping
from types import ModuleType

from kvmha.record import Record
from kvmha.tools.pacemaker.cib.records import (
    Alert,
    Colocation,
    FencingLevel,
    Location,
    Node,
    Order,
    Resource,
    Rule,
    Ticket,
)


def creation_argvs(record: Record, tool: ModuleType, *parent: Resource | None) -> list[tuple[str, ...]] | None:
    """Return the commands that create a part of the configuration, or describe a node; None if the tool has none."""
    if isinstance(record, Node):
        return list(tool.node(record.name, record.attributes, record.utilization))
    argvs = getattr(tool, CREATION_FUNCTIONS[type(record)])(record, *parent)
    return None if argvs is None else list(argvs)


def format_pairs(values: Mapping[str, str]) -> list[str]:
    """Return ``name=value`` for each value."""
    return [f"{name}={value}" for name, value in values.items()]


def format_expressions(rule: Rule) -> list[str] | None:
    """Return the condition of a rule as both tools take it; None if it asks for more than node attributes."""
    words: list[str] = []
    for expression in rule.expressions:
        if isinstance(expression, Rule) or expression.kind != "expression":
            return None
        operation, attribute, value = (
            expression.attributes.get(key, "") for key in ("operation", "attribute", "value")
        )
        words += [rule.join] if words else []
        words += (operation, attribute) if operation in ("defined", "not_defined") else (attribute, operation, value)
    return words


CREATION_FUNCTIONS: dict[type[Record], str] = {
    Location: "location",
    Colocation: "colocation",
    Order: "order",
    Ticket: "ticket",
    FencingLevel: "level",
    Alert: "alert",
    Resource: "create",
}
