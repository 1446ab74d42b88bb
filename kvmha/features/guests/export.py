"""A guest's manifests for KubeVirt."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from kvmha.actions.admission import definition as definitions
from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.change import find_guest, read_definitions
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests.overview import IN_CLUSTER, domain_name
from kvmha.host import CommandError, Host
from kvmha.ocf.spec import parse_params
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.storage import layers
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.domain.disks import Disk, parse_disks
from kvmha.tools.kubevirt import domain, manifests
from kvmha.tools.kubevirt.devices import is_simple
from kvmha.tools.kubevirt.manifests import GuestLimits
from kvmha.tools.kubevirt.parts import to_label
from kvmha.tools.libvirt.start_objects import SECRETS_FOLDER
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, Resource


class Export(Record):
    """The files that a guest needs on KubeVirt."""

    name: str
    """The guest's name there."""
    files: Mapping[str, str]
    notes: tuple[str, ...]
    """What KubeVirt has no field for."""


def export_guest(host: Host, live: cib.Document, guest: str) -> Export:
    """Return the manifests of a guest, and the script that uploads its disks. Raises UserError."""
    import yaml

    resource = find_guest(live.records, guest)
    defined = definitions.parse(_read_definition(host, live.root, resource), guest)
    name = to_label(guest)
    sources = {disk.target: _find_source(host, disk) for disk in parse_disks(defined.xml) if not is_simple(disk)}
    converted = domain.convert(
        defined.xml, name=name, memory_mib=defined.memory_mib, vcpus=defined.vcpus, sources=sources
    )
    limits = read_limits(live.records, resource)
    values = {
        manifests.VIRTUAL_MACHINE: manifests.make_virtual_machine(name, converted, limits),
        manifests.MIGRATION_POLICY: manifests.make_migration_policy(name, defined.memory_mib, limits),
    }
    files = {file: yaml.safe_dump(value, sort_keys=False) for file, value in values.items()}
    if any(disk.source for disk in converted.disks):
        files[manifests.UPLOAD] = manifests.format_upload(guest, converted.disks)
    return Export(name=name, files=files, notes=tuple(converted.notes))


def _read_definition(host: Host, root: Element, resource: Resource) -> str:
    """Return a guest's definition from wherever it is. Raises UserError."""
    name = domain_name(resource)
    if resource.params.get("definition") == IN_CLUSTER:
        stored = read_definitions(root)
        if name not in stored:
            raise UserError(
                about(resource.id, "the cluster has no definition of it"),
                advise("kvmha guest undo --all", "restores it"),
            )
        return graphics_passwords.put_back(stored[name].xml, stored[name].passwords)
    if resource.params.get("config"):
        return definitions.read_file(host, resource.params["config"])
    live = LiveCluster(host)
    seen = live.status.resource(resource.id)
    node = seen.nodes[0] if seen is not None and seen.nodes else live.here
    domain = libvirt_access.domains_at(host, libvirt_access.node_uri(host, resource.params, node)).kept_domain(name)
    if domain is None:
        raise UserError(about(resource.id, f"libvirt on {node} has no domain {name}"))
    return domain.xml


def _find_source(host: Host, disk: Disk) -> tuple[str, ...]:
    """Return how qemu-img reads a disk through its layers; nothing if it cannot, or a secret is in no lasting file."""
    with contextlib.suppress(CommandError), layers.reach(host, disk, write=False) as access:
        *secrets, name = access.arguments()
        if all(path.startswith(SECRETS_FOLDER) for path in access.secret_files):
            return (name, access.options["driver"], *secrets)
    return ()


def file_mode(file: str) -> int:
    """Return the permissions of an exported file."""
    return 0o755 if file == manifests.UPLOAD else 0o644


def read_limits(live: Cib, resource: Resource) -> GuestLimits:
    """Return what the resource of a guest allows its migration and shutdown."""
    params, _errors = parse_params(PARAMS, dict(live.effective(resource).params))
    schedule = params["migration_schedule"]

    def timeout_s(operation: str) -> int:
        found = live.operation(resource, operation)
        return cib.operation_timeout_ms(found.timeout if found is not None else "") // 1000

    return GuestLimits(
        may_migrate=params["migration_mode"] != "cold",
        may_throttle=schedule != "gentle",
        may_postcopy=params["migration_mode"] == "hybrid",
        bandwidth_mib=params["migration_bandwidth"] or params["migration_speed"] or 0,
        migration_timeout_s=timeout_s("migrate_to"),
        shutdown_timeout_s=timeout_s("stop"),
    )
