"""What a backup has of the cluster, so that a new one can get the guest back from the repository alone."""

from __future__ import annotations

import contextlib
import json

import kvmha
from kvmha.cluster.description import description_text, stored_description
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.fields.resources import GUEST
from kvmha.cluster.description.yaml_reader import defaults
from kvmha.cluster.facts.records import GUEST_AGENTS, definition_path
from kvmha.cluster.state import cluster_source, node_facts
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.record import plain
from kvmha.store.files import CLUSTER_YAML
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker.cib import Document, guest_definitions, guest_part, pool_disks, site_records, target_role
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError

# The names of the files. Backups of earlier releases have the first two.
FACTS = "facts.json"
RESOURCE = "resource.xml"
DESCRIPTION = "cluster.yaml"
NEXT_DEFINITION = "next-start.xml"

FACTS_VERSION = 2


def make_files(host: Host, document: Document, guest: str, domain: str, is_frozen: bool) -> dict[str, bytes]:
    """Return these files by name. No backup fails for one that cannot be read."""
    live = document.records
    (described, text) = _read_description(host, document)
    guests = [resource for resource in live.primitives() if resource.agent in GUEST_AGENTS]
    definition = _read_next_definition(host, document, guest)
    facts = {
        "version": FACTS_VERSION,
        "kvmha": kvmha.__version__,
        "node": own_name(host),
        "at": host.wall_clock(),
        "domain": domain,
        "frozen": is_frozen,
        "cluster": live.properties.get("cluster-name", ""),
        "guests": sorted(resource.id for resource in guests),
        "stopped": sorted(resource.id for resource in guests if target_role.is_stopped(live, resource)),
        "fields": find_fields(described, guest),
        "pools": _find_pools(document, definition),
        **_find_home(document, described, guest),
    }
    files = {
        RESOURCE: guest_part.format_part(document.root, guest),
        FACTS: json.dumps(facts, indent=2),
        DESCRIPTION: text,
        NEXT_DEFINITION: definition,
    }
    return {name: content.encode() for name, content in files.items() if content}


def _read_description(host: Host, document: Document) -> tuple[ClusterDescription | None, str]:
    """Return the description that the backups go by, and its text without passwords."""
    described = cluster_source.read_applied_description(document.records)[0]
    if described is not None:
        text = stored_description.read_text(document.records)
        return described, description_text.hide_for_readers(text) if text else ""
    described = cluster_source.read_node_description(host, document.root)[0]
    with contextlib.suppress(OSError):
        if described is not None:
            return described, description_text.hide_for_readers(host.read_user_text(CLUSTER_YAML.path))
    return described, ""


def find_fields(described: ClusterDescription | None, guest: str) -> dict[str, object] | None:
    """Return the fields of a guest that have not their defaults; None if it is not described."""
    own = next((each for each in described.guests if each.name == guest), None) if described else None
    if own is None:
        return None
    usual = defaults(GUEST)
    return {name: plain(getattr(own, name)) for name in usual if getattr(own, name) != usual[name]}


def _find_home(document: Document, described: ClusterDescription | None, guest: str) -> dict[str, str]:
    """Return the fact whose guest it is, if this cluster stands by for another."""
    if described is not None and described.site is not None and described.site.of:
        with contextlib.suppress(ValueError):
            return {"home": described.site.of if guest in site_records.read(document.records).replicas else ""}
    return {}


def _find_pools(document: Document, definition: str) -> dict[str, str]:
    """Return the pools of a guest's disks, by target."""
    try:
        disks = pool_disks.read(document.records).values()
        by_source = {source: disk.pool for disk in disks for source in (disk.source, *disk.earlier)}
        sources = {target: name_source(disk) for target, disk in parse_hard_disks(definition).items()}
    except (UserError, ValueError):
        return {}
    return {target: by_source[source] for target, source in sources.items() if source in by_source}


def _read_next_definition(host: Host, document: Document, guest: str) -> str:
    """Return the definition that the cluster keeps, or that of its file; libvirt's own is domain.xml."""
    params = effective_params(document.records, guest)
    try:
        stored = guest_definitions.read(document.root)
        for name, kept in stored.items():
            if definition_path(params) in node_facts.name_kept_definitions({name: kept}):
                return graphics_passwords.put_back(kept.xml, kept.passwords)
        return host.read_user_text(params["config"]) if params.get("config") else ""
    except (OSError, DefinitionsError, UserError):
        return ""
