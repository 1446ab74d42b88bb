"""Validation of the pools of cluster.yaml, on the reader's values as in ``kvmha.cluster.description.validation``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvmha.policy.disks.pools import list_ports
from kvmha.policy.values.formats import format_list

FIELDS_BY_KIND = {"drbd": ("ports", "nodes", "diskless", "device", "devices"), "folder": (), "rbd": ("user",)}
"""The fields that only one kind of pool has; the first of them is required."""

OWN_PORTS = {2224: "pcsd", 16509: "libvirt", 16514: "libvirt", 22: "ssh"}

MIGRATION_PORTS = range(49152, 49216)


def find_errors(values: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield place and message where a pool is not of one kind, lacks what that needs, or shares a port."""
    taken = {**dict.fromkeys(MIGRATION_PORTS, "migrations"), **OWN_PORTS}
    for number, pool in enumerate(values.get("pools") or ()):
        place = f"pools[{number}]"
        # A field that is not valid by itself is absent.
        kinds = [kind for kind in FIELDS_BY_KIND if pool.get(kind, True)]
        if len(kinds) != 1:
            yield place, f"{format_list(kinds) or 'no kind'} given (expected one of drbd, folder and rbd)"
            continue
        for kind, fields in FIELDS_BY_KIND.items():
            if kind != kinds[0]:
                yield from ((f"{place}.{name}", f"only for {kind} (leave it out)") for name in fields if pool.get(name))
            elif fields and not pool.get(fields[0], True):
                example = "7800-7899" if kind == "drbd" else "kvmha"
                yield f"{place}.{fields[0]}", f"missing (expected with {kind}, such as {example})"
        ports = list_ports(pool["ports"]) if pool.get("ports") else ()
        shared = next((port for port in ports if port in taken), None)
        if shared is not None:
            yield f"{place}.ports", f"port {shared} is used by {taken[shared]} (expected ports of its own)"
        taken.update(dict.fromkeys(ports, place))
        if kinds == ["drbd"] and pool.get("drbd"):
            yield from _device_errors(values, pool, place)


def _device_errors(values: dict[str, Any], pool: dict[str, Any], place: str) -> Iterator[tuple[str, str]]:
    """Yield where a pool's device is none, is of no node, or is meant for something else too."""
    nodes = [node["name"] for node in values.get("nodes") or () if node.get("name")]
    others = [each for each in values["pools"] if each is not pool]
    taken = {each.get(field): "a DRBD resource" for each in values.get("drbd") or () for field in ("disk", "metadata")}
    taken.update(dict.fromkeys((values.get("sbd") or {}).get("devices") or (), "sbd"))
    by_node = pool.get("devices") or {}
    keys = {node: [key for key in dict.fromkeys((node, node.partition(".")[0])) if key in by_node] for node in nodes}
    for key in (key for key in by_node if not any(key in own for own in keys.values())):
        yield f"{place}.devices.{key}", f"no such node: {key} (nodes: {', '.join(nodes)})"
    for own in (own for own in keys.values() if len(own) > 1):
        yield f"{place}.devices.{own[1]}", f"the same node as {own[0]} (leave one of them out)"
    paths = {node: path for node in nodes if (path := _find_device(pool, node))}
    errors = {}
    for node, path in paths.items():
        where = f"{place}.devices.{keys[node][0]}" if keys[node] else f"{place}.device"
        user = taken.get(path) or next((each.get("name") for each in others if _find_device(each, node) == path), "")
        if not path.startswith("/dev/") or not path.isprintable():
            errors[where] = f"not a device: {path!r} (expected a path such as /dev/disk/by-id/...)"
        elif user:
            errors[where] = f"{path} is used by {user} too (expected a device of its own)"
    yield from errors.items()
    group = pool["drbd"].partition("/")[0]
    if paths and any((each.get("drbd") or "").partition("/")[0] == group for each in others):
        yield f"{place}.drbd", f"another pool is in {group} (expected a volume group of its own for a device)"


def _find_device(pool: dict[str, Any], node: str) -> str:
    by_node = pool.get("devices") or {}
    return str(by_node.get(node) or by_node.get(node.partition(".")[0]) or pool.get("device") or "")
