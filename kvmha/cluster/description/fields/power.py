"""Fields of cluster.yaml about the nodes' UPS, and their validation across fields."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from kvmha.cluster.description import parsers
from kvmha.cluster.description.fields.keys import NODE_NAME
from kvmha.cluster.description.yaml_reader import Field, number_field
from kvmha.policy.maintenance.shutdown import split_ups

EXPECTED_UPS = "NAME@HOST or NAME@HOST:PORT, with a host that all nodes reach"


def _parse_ups(text: str) -> str:
    parsers.host(split_ups(text)[0])
    return text


POWER = (
    Field(
        name="ups",
        parse=_parse_ups,
        help="The UPS of all nodes, as NUT calls it. A node that is its host is upsmon's primary.",
        expects=EXPECTED_UPS,
    ),
    Field(
        name="nodes",
        shape="options",
        key=NODE_NAME,
        default={},
        help="By node, the UPS of a node that has another one.",
        expects="nodes with their UPS, such as {n1: ups@n1, n2: ups@n2}",
    ),
    Field(
        name="login",
        shape="options",
        default={},
        help="The user and password in the servers' upsd.users. Without them upsmon only reads the UPS, and its "
        "server does not know of the nodes.",
        expects="user and password",
    ),
    number_field(
        "warning_time",
        "seconds",
        1,
        86_400,
        help="How long the battery lasts after its warning, for a UPS that does not report it, and for a check "
        "without the cluster.",
    ),
)


def find_errors(values: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield place and message of every contradiction."""
    power = values.get("power")
    if not power or not {"ups", "nodes", "login"} <= power.keys():
        return
    names = [node.get("name") or "" for node in values.get("nodes") or ()]
    for name, ups in power["nodes"].items():
        if name not in names:
            yield f"power.nodes.{name}", f"no such node: {name} (nodes: {', '.join(names)})"
        with contextlib.suppress(ValueError):
            _parse_ups(ups)
            continue
        yield f"power.nodes.{name}", f"not valid (expected {EXPECTED_UPS})"
    lacking = [name for name in names if name not in power["nodes"]]
    if lacking and not power["ups"]:
        yield "power", f"no UPS for {', '.join(lacking)} (expected ups, or nodes with all of them)"
    if power["login"] and set(power["login"]) != {"user", "password"}:
        yield "power.login", "not valid (expected user and password)"
    elif not all(value.isascii() and not set(value) & set(' "#=\\') for value in power["login"].values()):
        # upsmon sends both without quotes, and upsd parses them as it does a file (seen with 2.8.0).
        yield "power.login", 'upsmon cannot send it (expected ASCII without a space and " # = \\)'
