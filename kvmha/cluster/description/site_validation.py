"""Validation across the fields of the section ``site``, in a cluster.yaml or in the site.yaml of a single machine."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvmha.cluster.description import parsers
from kvmha.policy.cluster.secret_names import hide_addresses

Errors = Iterator[tuple[str, str]]

OF_STANDBY = ("guests", "pool", "folder", "networks", "services", "unencrypted")


def find_errors(values: dict[str, Any]) -> Errors:
    """Yield place and message of every contradiction in a cluster.yaml."""
    site = values.get("site")
    if not site:
        return
    yield from _common_errors(values, values.get("cluster"))
    pools = [pool.get("name") for pool in values.get("pools") or ()]
    if site.get("of") and site.get("folder"):
        yield "site.folder", "only for a single machine (name a pool with site.pool)"
    elif site.get("of") and not pools:
        yield "site.of", "the cluster has no pool for the site replicas (add pools)"
    elif site.get("of") and site.get("pool") not in (None, *pools):
        yield "site.pool", f"no such pool: {site['pool']} (pools: {', '.join(filter(None, pools))})"


def find_machine_errors(values: dict[str, Any]) -> Errors:
    """Yield the same for a site.yaml."""
    site = values.get("site")
    if not site:
        return
    if site.get("standby"):
        yield "site.standby", "only for a cluster (a single machine is a standby site: name the cluster with site.of)"
        return
    yield from _common_errors(values, values.get("name"))
    if site.get("pool"):
        yield "site.pool", "only for a cluster (name a folder with site.folder)"
    elif site.get("folder", "") is None:
        yield (
            "site",
            "folder is missing (expected where the site replicas' disks go, such as /var/lib/libvirt/images/site)",
        )


def _common_errors(values: dict[str, Any], own_name: str | None) -> Errors:
    site = values["site"]
    backup = values.get("backup", {})
    roles = [name for name in ("of", "standby") if site.get(name, "") is not None]
    if len(roles) != 1:
        problem = "has both site.of and site.standby" if roles else "has neither site.of nor site.standby"
        yield "site", f"{problem} (expected site.of at the standby site, and site.standby at the home site)"
        return
    (role,) = roles
    if own_name and site.get(role) == own_name:
        yield f"site.{role}", f"the name of this site: {own_name} (expected the name of the other site)"
    if backup is None:
        yield "site", "needs the section backup (each site keeps the backups in a repository of its own)"
    # This site writes to both, and removes old backups there.
    if backup and site.get("repository"):
        for name in ("repository", "offsite"):
            if site["repository"].rstrip("/") == (backup.get(name) or "").rstrip("/"):
                yield "site.repository", f"the same as backup.{name} (expected that of the other site)"
    if role == "of" and site.get("repository", "") is None:
        yield "site", "repository is missing (expected the other site's backup.repository)"
    if role == "standby" and site.get("hosts") == ():
        yield "site", "hosts is missing (expected the hosts of the standby site)"
    if role == "standby":
        for name in OF_STANDBY:
            if site.get(name):
                yield f"site.{name}", "only for the standby site (leave it out)"
    for name, parse, expected in (
        ("networks", parsers.interface, "the name of a bridge"),
        ("services", parsers.probe, "a probe, such as tcp://192.0.2.7:443"),
    ):
        for key, value in (site.get(name) or {}).items():
            try:
                parse(value)
            except ValueError:
                yield f"site.{name}.{key}", f"not valid: {hide_addresses(value)} (expected {expected})"
