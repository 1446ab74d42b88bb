"""What the other nodes lack for a guest, as far as their libvirt tells, and whether their kvmha is new enough."""

from __future__ import annotations

import functools
import os
from typing import TYPE_CHECKING

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy.guest import GuestIdentity
from kvmha.policy.vlan_bridges import find_needed
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.storage.image_files import read_named_files
from kvmha.tools import guest_definitions, libvirt
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt.start_objects import Verdict
from kvmha.tools.pacemaker.cib import is_true

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from kvmha.host import Host

TIMEOUT_S = 30.0

NOT_LISTED = ("/dev/", "/sys/", "/run/", "/var/run/", "/usr/bin/", "/usr/libexec/")
"""libvirt lists no devices and no sockets, and looks for its emulator itself. Each node's own report has these."""

DEFINITIONS_MODULE = os.path.split(guest_definitions.__file__)
"""Folder and name of the file that marks a kvmha whose agents read the cluster's definitions."""


class OtherNode(Record):
    """What one of the other nodes lacks."""

    node: str
    is_outdated: bool = False
    """Its kvmha does not know definitions that the cluster keeps."""
    missing: tuple[str, ...] = ()
    """What the guest needs and is not there."""
    verdict: Verdict = Verdict()
    domain: libvirt.Domain | None = None
    """A domain of the guest's name that its libvirt has."""
    starts_with_host: bool = False
    """Its libvirt starts that domain at boot."""
    silence: str = ""
    """Why nothing is known of it."""


def query(host: Host, nodes: Iterable[str], params: Mapping[str, str], xml: str) -> tuple[OtherNode, ...]:
    """Return what each node lacks for a definition; ``params`` of its resource say how their libvirt is reached."""
    names = tuple(nodes)
    calls = [functools.partial(_query_node, host, node, params, xml) for node in names]
    answers = host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S + 1.0) if calls else []
    return tuple(
        answer if isinstance(answer, OtherNode) else OtherNode(node=node, silence=str(answer))
        for node, answer in zip(names, answers)
    )


def refuse_outdated(nodes: Iterable[OtherNode]) -> None:
    """Raise UserError for nodes whose agents would start the guest from another definition than the cluster's."""
    outdated = [node.node for node in nodes if node.is_outdated]
    if outdated:
        problem = "kvmha there is too old to read guests' definitions from the cluster"
        raise UserError(about(", ".join(outdated), f"{problem} (upgrade kvmha on every node first)"))


def _query_node(host: Host, node: str, params: Mapping[str, str], xml: str) -> OtherNode:
    uri = libvirt_uri(params, node)
    try:
        libvirt.import_binding()
        there = libvirt_access.connect(host, uri, timeout=TIMEOUT_S)
        is_outdated = _is_outdated(there)
        domain = there.domain(GuestIdentity(name=params["domain"]))
        kept = there.persistent_domain(domain.identity) if domain is not None else None
        missing = tuple(_find_missing(host, there, params, xml))
        verdict = there.judge_definition(xml)
    except CommandError as error:
        return OtherNode(node=node, silence=str(error))
    return OtherNode(
        node=node,
        is_outdated=is_outdated,
        missing=missing,
        verdict=verdict,
        domain=domain,
        starts_with_host=kept is not None and kept.starts_with_host,
    )


def _is_outdated(there: libvirt.Libvirt) -> bool:
    folder, module = DEFINITIONS_MODULE
    installed = there.read_folder(folder)
    # Without that folder kvmha is installed elsewhere there, and its version is not known.
    if installed is None or module in installed.names:
        return False
    # Some versions have the file only there.
    below = there.read_folder(f"{folder}/pacemaker")
    return below is None or module not in below.names


def _find_missing(host: Host, there: libvirt.Libvirt, params: Mapping[str, str], xml: str) -> Iterator[str]:
    """Yield what a node lacks. The images below a disk are those that this node finds there."""
    needs = parse_start_needs(xml)
    below = [path for disk in parse_disks(xml) if not disk.is_optional for path in read_named_files(host, disk).paths]
    files = [os.path.normpath(file) for file in (*needs.files, *below) if not file.startswith(NOT_LISTED)]
    folders = {path: there.read_folder(path) for path in sorted({os.path.dirname(file) for file in files})}
    for file in dict.fromkeys(files):
        folder = folders[os.path.dirname(file)]
        if (folder is None or os.path.basename(file) not in folder.names) and not _is_special(host, file):
            yield file
    links = there.links() if needs.links else None
    yield from (f"bridge {name}" for name in needs.links if links is not None and find_needed(name, links) not in links)
    if needs.needs_libvirt:
        yield from there.find_missing(needs, starts_resources=is_true(params.get("start_resources", "false")))
    if machine := there.missing_machine_type(xml):
        yield f"machine type {machine}"


def _is_special(host: Host, path: str) -> bool:
    """Tell whether this node has something at a path that libvirt would not list, such as a socket."""
    return host.exists(path) and host.kind(path) not in ("file", "folder")
