"""What a node offers a new guest besides its processor's features."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number
from kvmha.tools.libvirt.connection import Connection
from kvmha.tools.libvirt.node import PROBE_LIMIT


class Offer(Record):
    """What a node's KVM has; None where its libvirt does not tell."""

    hyperv: tuple[str, ...] | None
    address_bits: int | None


class Capabilities(Connection):
    """The capabilities of a node."""

    def query_offer(self) -> Offer:
        """Return what it offers under KVM. Raises LibvirtError, also if it has no KVM."""
        texts = self._call(
            lambda _libvirt, connection: (
                connection.getDomainCapabilities(None, None, None, "kvm", 0),
                connection.getCapabilities(),
            ),
            limit=PROBE_LIMIT,
        )
        domain, node = map(ElementTree.fromstring, texts)
        hyperv = domain.find("features/hyperv")
        names = tuple(each.text or "" for each in domain.findall("features/hyperv/enum[@name='features']/value"))
        bits = parse_number(find_attribute(node, "host/cpu/maxphysaddr", "bits"))
        return Offer(hyperv=None if hyperv is None else names, address_bits=bits or None)
