"""What the other nodes lack for a guest."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.cluster.state.missing_needs import LibvirtView, SshView, find_missing, list_needs
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.tools import libvirt
from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.host_devices import list_device_paths, list_usb_devices
from kvmha.tools.domain.start_needs import StartNeeds
from kvmha.tools.libvirt.start_objects import Verdict
from kvmha.tools.pacemaker.cib import is_true

TIMEOUT_S = 30.0

SSH_TIMEOUT_S = 20.0


class OtherNode(Record):
    """What one of the other nodes lacks."""

    node: str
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


def find_missing_devices(access: NodeAccess, node: str, xml: str) -> tuple[str, ...]:
    """Return the devices of the host that a node lacks, by ssh: libvirt does not look for them before a start.

    Raises CommandError, only for a guest that needs any.
    """
    domain = parse_tree(xml)
    needs = StartNeeds(files=tuple(list_device_paths(domain)), usb_devices=tuple(list_usb_devices(domain)))
    return find_missing(needs, SshView(access, node, SSH_TIMEOUT_S))


def _query_node(host: Host, node: str, params: Mapping[str, str], xml: str) -> OtherNode:
    uri = libvirt_uri(params, node)
    try:
        libvirt.import_binding()
        there = libvirt_access.connect(host, uri, timeout=TIMEOUT_S)
        domain = there.domain(GuestIdentity(name=params["domain"]))
        kept = there.persistent_domain(domain.identity) if domain is not None else None
        missing = tuple(_find_missing(host, there, params, xml))
        verdict = there.judge_definition(xml)
    except CommandError as error:
        return OtherNode(node=node, silence=str(error))
    return OtherNode(
        node=node,
        missing=missing,
        verdict=verdict,
        domain=domain,
        starts_with_host=kept is not None and kept.starts_with_host,
    )


def _find_missing(host: Host, there: libvirt.Libvirt, params: Mapping[str, str], xml: str) -> Iterator[str]:
    view = LibvirtView(host, there, starts_resources=is_true(params.get("start_resources", "false")))
    yield from find_missing(list_needs(host, xml), view)
    if machine := there.missing_machine_type(xml):
        yield f"machine type {machine}"
