"""The networks of a guest that is made from another one: its ``network=``, and when it must not be started."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.cluster.description import parsers
from kvmha.errors import UserError
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain.moved_definition import ANY_NETWORK, choose_network, list_networks


def parse_networks(subject: str, text: str) -> dict[str, str]:
    """Return the new bridge for each old one in a value of ``network=``, which may be empty. Raises UserError."""
    networks = {}
    if text:
        for item in text.split(","):
            old, colon, new = item.rpartition(":")
            try:
                networks[parsers.line(old) if colon else ANY_NETWORK] = parsers.interface(new)
            except ValueError:
                expected = "a bridge, none, or pairs such as br0:br20,br1:br21"
                raise UserError(about(subject, f'network: not valid: "{item}" (expected {expected})')) from None
    return networks


def find_reason_to_stay_stopped(name: str, origin: str, xml: str, networks: Mapping[str, str]) -> str:
    """Return why a second guest whose system has its origin's identity is not started; ``xml`` defines the origin.

    It is started only if ``network=`` has said of each of its cards where that belongs.
    """
    if all(choose_network(network, networks) is not None for network in list_networks(xml)):
        return ""
    return with_remedy(
        f"stays stopped, as it would answer at the addresses of {origin}", advise(f"kvmha guest start {name}")
    )
