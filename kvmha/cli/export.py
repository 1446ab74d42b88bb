"""kvmha export: write a guest's manifests for KubeVirt."""

from __future__ import annotations

import contextlib
import json

from kvmha.cluster import output_folder
from kvmha.errors import UserError
from kvmha.guests import definition as definitions
from kvmha.guests import safety
from kvmha.guests.change import find_guest, read_definitions
from kvmha.guests.overview import IN_CLUSTER, domain_name
from kvmha.host import CommandError
from kvmha.ocf.spec import parse_params
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.storage import layers
from kvmha.tools import cib
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.domain.disks import Disk, parse_disks
from kvmha.tools.kubevirt import domain, manifests
from kvmha.tools.kubevirt.devices import is_simple
from kvmha.tools.kubevirt.manifests import GuestLimits
from kvmha.tools.kubevirt.parts import to_label
from kvmha.tools.libvirt.start_objects import SECRETS_FOLDER
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any as Element

    from kvmha.host import Host
    from kvmha.tools.cib import Cib, Resource


def export_guest(args: argparse.Namespace, host: Host) -> int:
    """Write the files, and print what they lack and what to do with them."""
    import yaml

    try:
        root = cib.parse_tree(cib.query(host))
    except CommandError as error:
        raise no_answer_error(error) from None
    resource = find_guest(root, args.guest)
    defined = definitions.parse(_read_definition(host, root, resource), args.guest)
    name = to_label(args.guest)
    sources = {disk.target: _find_source(host, disk) for disk in parse_disks(defined.xml) if not is_simple(disk)}
    converted = domain.convert(
        defined.xml, name=name, memory_mib=defined.memory_mib, vcpus=defined.vcpus, sources=sources
    )
    limits = read_limits(cib.parse(cib.format_tree(root)), resource)
    values = {
        manifests.VIRTUAL_MACHINE: manifests.make_virtual_machine(name, converted, limits),
        manifests.MIGRATION_POLICY: manifests.make_migration_policy(name, defined.memory_mib, limits),
    }
    files = {file: yaml.safe_dump(value, sort_keys=False) for file, value in values.items()}
    if any(disk.source for disk in converted.disks):
        files[manifests.UPLOAD] = manifests.format_upload(args.guest, converted.disks)
    output_folder.write(host, args.kubevirt, files, _file_mode, option="--kubevirt")
    folder = args.kubevirt.rstrip("/")
    if args.json:
        print(
            json.dumps(
                {"guest": args.guest, "name": name, "folder": folder, "files": sorted(files), "notes": converted.notes}
            )
        )
        return 0
    for file in sorted(files):
        print(f"wrote {folder}/{file}")
    for note in converted.notes:
        print(f"{args.guest}: {note}")
    upload = f"sh {folder}/{manifests.UPLOAD}" if manifests.UPLOAD in files else "upload its disks"
    print(f"next: stop {args.guest} in the cluster; {upload}; kubectl apply -f {folder}")
    return 0


def _read_definition(host: Host, root: Element, resource: Resource) -> str:
    """Return a guest's definition from wherever it is. Raises UserError."""
    name = domain_name(resource)
    if resource.params.get("definition") == IN_CLUSTER:
        stored = read_definitions(root)
        if name not in stored:
            raise UserError(
                f"{resource.id}: the cluster has no definition of it (kvmha guest undo --all takes it back)"
            )
        return graphics_passwords.put_back(stored[name].xml, stored[name].passwords)
    if resource.params.get("config"):
        return definitions.read_file(host, resource.params["config"])
    status = safety.query_status(host)
    seen = status.resource(resource.id)
    node = seen.nodes[0] if seen is not None and seen.nodes else safety.own_node(host, status)
    domain = definitions.domains_at(host, definitions.node_uri(host, resource.params, node)).kept_domain(name)
    if domain is None:
        raise UserError(f"{resource.id}: libvirt on {node} has no domain {name}")
    return domain.xml


def _find_source(host: Host, disk: Disk) -> tuple[str, ...]:
    """Return how qemu-img reads a disk through its layers; nothing if it cannot, or a secret is in no lasting file."""
    with contextlib.suppress(CommandError), layers.reach(host, disk, write=False) as access:
        *secrets, name = access.arguments()
        if all(path.startswith(SECRETS_FOLDER) for path in access.secret_files):
            return (name, access.options["driver"], *secrets)
    return ()


def _file_mode(file: str) -> int:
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
