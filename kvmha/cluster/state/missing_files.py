"""What guests need for a start and this node lacks: found here, and told to the other nodes."""

from __future__ import annotations

import functools
from collections.abc import Mapping

from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import definition_path
from kvmha.cluster.state.missing_needs import ObjectsView, OwnView, find_missing, list_own_needs
from kvmha.cluster.state.secret_files import read_guest_secrets
from kvmha.firmware.paths import parse_paths
from kvmha.host import CommandTimeout, Host
from kvmha.policy.guests import firmware_copies, start_files
from kvmha.policy.hosts.node_facts import GuestDefinition
from kvmha.storage.disks import find_disks
from kvmha.storage.exclusive_use import read_uses
from kvmha.storage.locks import guest_lock_s, has_disk_with_endless_locks
from kvmha.storage.places import read_places
from kvmha.store.attributes import LOCK_TIMES, START_FILES
from kvmha.tools.domain.drives import list_drives
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt.connection import LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.start_objects import StartObjects
from kvmha.tools.pacemaker import cib as cib_reader
from kvmha.tools.pacemaker import consent, node_attributes
from kvmha.tools.pacemaker.cib import is_true, node_status
from kvmha.tools.qemu import qemu_img

URI = "qemu:///system"
LIBVIRT_FOLDER = "/run/libvirt"

JUDGE_LIMIT = 20.0
"""Seconds for libvirt to look at all definitions."""

STORAGE_LIMIT = 5.0
"""Seconds for all files that guests need; a storage whose server is away never answers."""

CLUSTER_LIMIT = 20.0
"""Seconds for the cluster to take over the attribute."""


def add_missing_files(
    host: Host,
    definitions: tuple[GuestDefinition, ...],
    guests: Mapping[str, Mapping[str, str]],
    kept: Mapping[str, bytes] | None = None,
    *,
    judges: bool = False,
) -> tuple[GuestDefinition, ...]:
    """Return the definitions with what this node lacks for a start of each; storage that hangs counts as lacking.

    ``guests`` are the parameters of each guest's resource by the path of its definition, ``kept`` the definitions that
    the cluster keeps. With ``judges`` libvirt is asked whether it takes each, which is too slow for a status.
    """
    readable = [each for each in definitions if not each.error]
    calls = [
        functools.partial(_check_files, host, each, guests.get(each.path, {}), (kept or {}).get(each.path))
        for each in readable
    ]
    libvirt = connect(host, JUDGE_LIMIT if judges else STORAGE_LIMIT, is_read_only=not judges)
    checked = {}
    for each, answer in zip(readable, host.call_in_parallel(calls, what="storage", timeout=STORAGE_LIMIT)):
        if isinstance(answer, CommandTimeout):
            checked[each.path] = each.replace(missing=(f"its storage ({answer})",))
        elif not isinstance(answer, BaseException):
            checked[each.path] = _check_objects(host, libvirt, *answer, guests.get(each.path, {}), judges=judges)
    return tuple(checked.get(each.path, each) for each in definitions)


def connect(host: Host, limit_s: float, *, is_read_only: bool = False) -> StartObjects:
    """Return a connection to this node's libvirt for that many seconds in all, made at the first question."""
    deadline = host.now() + limit_s + STORAGE_LIMIT
    libvirt = StartObjects(host, URI, lambda: min(max(deadline - host.now(), 0.0), limit_s))
    libvirt.is_read_only = is_read_only
    return libvirt


def _check_files(
    host: Host, definition: GuestDefinition, params: Mapping[str, str], kept: bytes | None
) -> tuple[GuestDefinition, str]:
    """Return a definition with all that takes a look at storage, and its text."""
    xml = (kept or host.read_bytes(definition.path)).decode(errors="replace")
    base = params.get("backingfile", "")
    # The start makes the image on top of it.
    made = qemu_img.overlay_path(definition.path) if base else ""
    others = (params.get("snapshot", ""), *params.get("copyindirs", "").split())
    return definition.replace(
        missing=find_missing_files(host, xml, base, *others, made=made),
        lock_s=guest_lock_s(host, xml, parse_paths(xml).values()),
        has_endless_locks=has_disk_with_endless_locks(host, xml),
        media={drive.target: drive.source for drive in list_drives(xml) if drive.source},
        claims=read_uses(host, xml),
        places=read_places(host, xml),
        secrets=read_guest_secrets(host, xml),
    ), xml


def _check_objects(
    host: Host, libvirt: StartObjects, definition: GuestDefinition, xml: str, params: Mapping[str, str], *, judges: bool
) -> GuestDefinition:
    """Return a definition with what libvirt lacks for it. One that does not answer starts no guest."""
    if params.get("hypervisor", URI) != URI or not host.exists(LIBVIRT_FOLDER):
        return definition
    try:
        missing = (*definition.missing, *find_missing_objects(host, libvirt, xml, params))
    except LibvirtError as error:
        return definition.replace(missing=(*definition.missing, f"{start_files.NO_ANSWER} ({error})"))
    if judges and not missing:
        try:
            verdict = libvirt.judge_definition(xml)
        except LibvirtError as error:
            # A daemon that dies of this question, or is slow at it, may still start the guest.
            is_away = type(error) is LibvirtUnreachable
            return definition.replace(missing=(f"{start_files.NO_ANSWER} ({error})",)) if is_away else definition
        missing = (f"{start_files.REFUSED} ({verdict.error})",) if verdict.is_certain else ()
    return definition.replace(missing=missing, is_judged=judges)


def find_missing_objects(host: Host, libvirt: StartObjects, xml: str, params: Mapping[str, str]) -> tuple[str, ...]:
    """Return the pools, volumes, secrets and networks that this node's libvirt lacks. Raises LibvirtError."""
    needs = parse_start_needs(xml)
    if not needs.needs_libvirt:
        return ()
    # Those with a path are looked for as files.
    volumes = [image for disk in find_disks(host, xml) for image in disk.images if not image.path]
    needs = needs.replace(volumes=tuple(image for image in needs.volumes if image in volumes))
    return find_missing(needs, ObjectsView(libvirt, starts_resources=is_true(params.get("start_resources", "false"))))


def find_missing_files(host: Host, xml: str, base: str = "", *others: str, made: str = "") -> tuple[str, ...]:
    """Return the files, devices and links that a start from this definition needs and this node lacks."""
    return find_missing(list_own_needs(host, xml, base, *others, made=made), OwnView(host))


def publish_missing_files(host: Host, node: str, cib: str, facts: Facts) -> None:
    """Write what ``facts`` say of this node into its attribute, unless the live ``cib`` has it. Raises CommandError."""
    looked_at = {definition.path: definition for own in facts.nodes for definition in own.definitions or ()}
    guests = [guest for guest in facts.guests if consent.is_own(cib_reader.load(cib).records, guest.id)]
    paths = {guest.id: definition_path(guest.resource.params) for guest in guests}
    missing = {
        # The record of the firmware's copies says that itself, and is never an hour behind.
        guest.id: tuple(file for file in guest.missing[node] if file != firmware_copies.MISSING)
        for guest in guests
        if node in guest.missing
    }
    attributes = node_status.transient_attributes(cib_reader.load(cib).root).get(node, {})
    text = start_files.renew_report(START_FILES.find(attributes), missing, now=host.wall_clock())
    if text:
        node_attributes.write(host, START_FILES, text, timeout=CLUSTER_LIMIT)
    times = start_files.format_lock_times(
        {name: looked_at[path].lock_s for name, path in paths.items() if path in looked_at}
    )
    if times != LOCK_TIMES.find(attributes):
        node_attributes.write(host, LOCK_TIMES, times, timeout=CLUSTER_LIMIT)
