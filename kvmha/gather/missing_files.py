"""The files that guests need for a start and this node lacks: found here, and told to the other nodes."""

from __future__ import annotations

import functools
import os

from kvmha.cluster.facts.records import definition_path
from kvmha.firmware.paths import parse_paths
from kvmha.host import CommandTimeout
from kvmha.policy import firmware_copies, start_files
from kvmha.storage.locks import guest_lock_s
from kvmha.tools import cib as cib_reader
from kvmha.tools import domain_xml, qemu_img
from kvmha.tools.cib import node_status
from kvmha.tools.crm_attribute import Attribute

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from kvmha.cluster.facts import Facts
    from kvmha.host import Host
    from kvmha.policy.node_facts import GuestDefinition

MAX_IMAGES = 100
"""How many images that stand on each other are looked at; a chain may be a ring by mistake."""

STORAGE_LIMIT = 5.0
"""Seconds for all files that guests need; a storage whose server is away never answers."""

CLUSTER_LIMIT = 20.0
"""Seconds for the cluster to take over the attribute."""


def add_missing_files(
    host: Host,
    definitions: tuple[GuestDefinition, ...],
    guests: Mapping[str, Mapping[str, str]],
    kept: Mapping[str, bytes] | None = None,
) -> tuple[GuestDefinition, ...]:
    """Return the definitions with what this node lacks for a start of each; storage that hangs counts as lacking.

    ``guests`` are the parameters of each guest's resource by the path of its definition, ``kept`` the definitions that
    the cluster keeps.
    """
    calls = [
        functools.partial(_check_files, host, each.path, guests.get(each.path, {}), (kept or {}).get(each.path))
        for each in definitions
        if not each.error
    ]
    answers = dict(
        zip((call.args[1] for call in calls), host.call_in_parallel(calls, what="storage", timeout=STORAGE_LIMIT))
    )
    completed = []
    for each in definitions:
        answer = answers.get(each.path, (each.missing, 0))
        if isinstance(answer, CommandTimeout):
            answer = (f"its storage ({answer})",), 0
        completed.append(
            each if isinstance(answer, BaseException) else each.replace(missing=answer[0], lock_s=answer[1])
        )
    return tuple(completed)


def _check_files(host: Host, path: str, params: Mapping[str, str], kept: bytes | None) -> tuple[tuple[str, ...], int]:
    """Return the files that a guest needs for a start and that are not here, and how long its others stay locked."""
    xml = (kept or host.read_bytes(path)).decode(errors="replace")
    base = params.get("backingfile", "")
    # The start makes the image on top of it.
    made = qemu_img.overlay_path(path) if base else ""
    others = (params.get("snapshot", ""), *params.get("copyindirs", "").split())
    return find_missing_files(host, xml, base, *others, made=made), guest_lock_s(host, xml, parse_paths(xml).values())


def find_missing_files(host: Host, xml: str, base: str = "", *others: str, made: str = "") -> tuple[str, ...]:
    """Return what a start from this definition needs and this node lacks, without the image that the start makes."""
    nvram, template = domain_xml.parse_nvram_template(xml)
    files = [*domain_xml.parse_start_files(xml), *((template,) if template and _is_missing(host, nvram) else ())]
    files += [base, *others]
    missing = [file for file in files if file not in ("", made) and _is_missing(host, file)]
    images = [image for image in (*domain_xml.parse_image_files(xml), base) if image not in ("", made)]
    missing += [backing for image in images for backing in _missing_backing_files(host, image)]
    return tuple(dict.fromkeys(missing))


def _is_missing(host: Host, path: str) -> bool:
    """Tell whether there is nothing at a path, as far as this user can see."""
    try:
        host.kind(path)
    except PermissionError:
        return False
    except (OSError, ValueError):
        return True
    return False


def _missing_backing_files(host: Host, path: str) -> Iterator[str]:
    """Yield the file that is missing below a qcow2 image, if any; what cannot be read is left to QEMU."""
    for _ in range(MAX_IMAGES):
        try:
            if host.kind(path) != "file":
                return
            backing = qemu_img.parse_header(host.read_bytes(path, limit=qemu_img.HEADER))
        except OSError:
            return
        # A name with a protocol, such as nbd://, json: or fat:, is no path (QEMU's path_has_protocol).
        if not backing or ":" in backing.partition("/")[0]:
            return
        path = os.path.join(os.path.dirname(path), backing)
        if _is_missing(host, path):
            yield path.encode(errors="surrogateescape").decode(errors="replace")
            return


def publish_missing_files(host: Host, node: str, cib: str, facts: Facts) -> None:
    """Write what ``facts`` say of this node into its attribute, unless the live ``cib`` has it. Raises CommandError."""
    looked_at = {definition.path: definition for own in facts.nodes for definition in own.definitions or ()}
    paths = {guest.id: definition_path(guest.resource.params) for guest in facts.guests}
    missing = {
        # The record of the firmware's copies says that itself, and is never an hour behind.
        guest.id: tuple(file for file in guest.missing[node] if file != firmware_copies.MISSING)
        for guest in facts.guests
        if node in guest.missing
    }
    attributes = node_status.transient_attributes(cib_reader.parse_tree(cib)).get(node, {})
    text = start_files.renew_report(attributes.get(start_files.ATTRIBUTE, ""), missing, now=host.wall_clock())
    if text:
        Attribute.named(start_files.ATTRIBUTE).write(host, text, timeout=CLUSTER_LIMIT)
    times = start_files.format_lock_times(
        {name: looked_at[path].lock_s for name, path in paths.items() if path in looked_at}
    )
    if times != attributes.get(start_files.LOCKS_ATTRIBUTE, ""):
        Attribute.named(start_files.LOCKS_ATTRIBUTE).write(host, times, timeout=CLUSTER_LIMIT)
