"""What crm_mon reports of nodes, resources and their histories, under the names that crm_mon has for it."""

from __future__ import annotations

import time
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.record import Record

NODE_FLAGS = (
    "online",
    "standby",
    "standby_onfail",
    "maintenance",
    "pending",
    "unclean",
    "shutdown",
    "expected_up",
    "is_dc",
)
RESOURCE_FLAGS = ("active", "orphaned", "blocked", "failed", "failure_ignored")

NEW_NAMES = {"orphaned": "removed"}
"""Pacemaker 3.0.2 calls removed what was called orphaned before."""


class NodeRow(Record):
    """A node, with a value for each of NODE_FLAGS."""

    name: str
    kind: str
    flags: dict[str, bool]


class ResourceRow(Record):
    """A resource on one node, or one that runs nowhere, with a value for each of RESOURCE_FLAGS."""

    name: str
    agent: str
    node: str
    role: str
    is_managed: bool
    group: str
    clone: str
    flags: dict[str, bool]


class HistoryRow(Record):
    """The failures of a resource on a node."""

    node: str
    resource: str
    fail_count: float
    migration_threshold: float


class Report(Record):
    """One answer of crm_mon."""

    nodes: tuple[NodeRow, ...]
    resources: tuple[ResourceRow, ...]
    histories: tuple[HistoryRow, ...]
    attributes: tuple[tuple[str, str, str], ...]
    """Node, name and value."""
    last_change: float | None
    """When the configuration was written, in seconds since the epoch."""
    is_fencing_on: bool
    is_in_maintenance: bool


def parse(xml: str) -> Report:
    """Read crm_mon's XML. Raises ValueError if it cannot be parsed, as while the cluster starts."""
    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError as error:
        raise ValueError(f"crm_mon: cannot parse its answer: {error}") from None
    options = root.find("summary/cluster_options")
    option_values = {} if options is None else options.attrib
    change = root.find("summary/last_change")
    return Report(
        nodes=tuple(
            NodeRow(name=node.get("name", ""), kind=node.get("type", ""), flags=_flags(node, NODE_FLAGS))
            for node in root.iterfind("nodes/node")
        ),
        resources=tuple(row for part in root.iterfind("resources") for row in _rows(part, "", "")),
        histories=tuple(
            HistoryRow(
                node=node.get("name", ""),
                resource=history.get("id", ""),
                fail_count=_number(history.get("fail-count", "0")),
                migration_threshold=_number(history.get("migration-threshold", "0")),
            )
            for node in root.iterfind("node_history/node")
            for history in node.iterfind("resource_history")
        ),
        attributes=tuple(
            (node.get("name", ""), attribute.get("name", ""), attribute.get("value", ""))
            for node in root.iterfind("node_attributes/node")
            for attribute in node.iterfind("attribute")
        ),
        last_change=None if change is None else _parse_time(change.get("time", "")),
        # Pacemaker 3.0.2 calls fencing what was called stonith before.
        is_fencing_on="false" not in (option_values.get("stonith-enabled"), option_values.get("fencing-enabled")),
        is_in_maintenance=option_values.get("maintenance-mode") == "true",
    )


def _rows(parent: Element, group: str, clone: str) -> list[ResourceRow]:
    rows = []
    for child in parent:
        if child.tag == "resource":
            # A primitive that is active on several nodes is one element with several nodes.
            nodes = [node.get("name", "") for node in child.iterfind("node")]
            rows += [_row(child, node, group, clone) for node in nodes or [""]]
        else:
            name = child.get("id", "")
            rows += _rows(
                child, name if child.tag == "group" else group, name if child.tag in ("clone", "bundle") else clone
            )
    return rows


def _row(resource: Element, node: str, group: str, clone: str) -> ResourceRow:
    return ResourceRow(
        name=resource.get("id", ""),
        agent=resource.get("resource_agent", ""),
        node=node,
        role=resource.get("role", ""),
        is_managed=resource.get("managed") != "false",
        group=group,
        clone=clone,
        flags=_flags(resource, RESOURCE_FLAGS),
    )


def _flags(element: Element, names: tuple[str, ...]) -> dict[str, bool]:
    return {name: "true" in (element.get(name), element.get(NEW_NAMES.get(name, name))) for name in names}


def _parse_time(text: str) -> float | None:
    """Read a time as ctime(3) writes it, in this node's time zone."""
    try:
        return time.mktime(time.strptime(text))
    except ValueError:
        return None


def _number(text: str) -> float:
    """Return a number of failures; INFINITY, and a million, are infinite for Pacemaker."""
    if not text.isdigit():
        return float("inf") if text.lstrip("+") == "INFINITY" else 0.0
    return float("inf") if int(text) >= 1_000_000 else float(text)
