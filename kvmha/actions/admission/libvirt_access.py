"""Connections to the libvirt of this node and of others, each with a deadline for all its calls."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.tools import libvirt
from kvmha.tools.libvirt import definitions

LIBVIRT_URI = "qemu:///system"


LIBVIRT_TIMEOUT_S = 10.0


def node_uri(host: Host, params: Mapping[str, str], node: str) -> str:
    """Return where the libvirt of a node is reached, by the parameters of a guest's resource."""
    return LIBVIRT_URI if node == own_name(host, (node,)) else libvirt_uri(params, node)


def domains_at(host: Host, uri: str = LIBVIRT_URI) -> definitions.Definitions:
    """Return the connection to the definitions of a libvirt, by default this node's."""
    deadline = host.now() + LIBVIRT_TIMEOUT_S
    return definitions.Definitions(host, uri, lambda: max(deadline - host.now(), 0.0))


def connect(host: Host, uri: str = LIBVIRT_URI, *, timeout: float = LIBVIRT_TIMEOUT_S) -> libvirt.Libvirt:
    """Return the connection to a libvirt, by default this node's."""
    deadline = host.now() + timeout
    return libvirt.Libvirt(host, uri, lambda: max(deadline - host.now(), 0.0))
