"""The commands of pcs or crmsh that create one part of a configuration."""

from __future__ import annotations

from types import ModuleType

from kvmha.record import Record
from kvmha.tools.pacemaker.cib.records import Alert, Colocation, FencingLevel, Location, Node, Order, Resource, Ticket


def creation_argvs(record: Record, tool: ModuleType, *parent: Resource | None) -> list[tuple[str, ...]] | None:
    """Return the commands that create a part of the configuration, or describe a node; None if the tool has none."""
    if isinstance(record, Node):
        return list(tool.node(record.name, record.attributes, record.utilization))
    argvs = getattr(tool, CREATION_FUNCTIONS[type(record)])(record, *parent)
    return None if argvs is None else list(argvs)


CREATION_FUNCTIONS: dict[type[Record], str] = {
    Location: "location",
    Colocation: "colocation",
    Order: "order",
    Ticket: "ticket",
    FencingLevel: "level",
    Alert: "alert",
    Resource: "create",
}
