"""Values of cluster.yaml that could be applied, and would mean something else than their writer does.

Earlier releases took them, so only a text that is yet to be applied is refused for them.
"""

from __future__ import annotations

from typing import Any

from kvmha.cluster.description.validation import Errors, list_groups


def find_errors(values: dict[str, Any]) -> Errors:
    """Yield place and message of each such value among those of the reader."""
    for rule in (_room_errors, _user_errors, _site_host_errors):
        yield from rule(values)


def _room_errors(values: dict[str, Any]) -> Errors:
    spelled: dict[str, str] = {}
    for place, node in list_groups(values, "nodes"):
        room = node.get("room") or ""
        if (first := spelled.setdefault(room.lower(), room)) != room:
            yield f"{place}.room", f"{room} would be another server room than {first} (spell both alike)"


def _user_errors(values: dict[str, Any]) -> Errors:
    for place, pool in list_groups(values, "pools"):
        if (user := pool.get("user") or "").startswith("client."):
            yield f"{place}.user", f"Ceph would look for client.{user} (expected {user.removeprefix('client.')})"


def _site_host_errors(values: dict[str, Any]) -> Errors:
    """n1.lyon.example is another host than n1; a name without a domain is looked up in this site's."""
    own = {
        word.lower(): node["name"]
        for _place, node in list_groups(values, "nodes")
        if node.get("name")
        for word in (
            node["name"],
            node["name"].partition(".")[0],
            *node.get("addresses", ()),
            node.get("migration_address"),
        )
        if word
    }
    for number, host in enumerate((values.get("site") or {}).get("hosts") or ()):
        if host and host.lower() in own:
            expected = "a host of the other site, by its address if it has the same name"
            yield f"site.hosts[{number}]", f"{host} is this cluster's node {own[host.lower()]} (expected {expected})"
