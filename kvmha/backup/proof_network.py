"""The network of a guest that is started from its backup, and the question to its service there.

Invariant: the guest reaches nothing but this network, and the question reaches nothing but this guest. The network is a
namespace without a name and without an uplink, which ends with this process.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket

from kvmha.host import CommandError
from kvmha.tools import dnsmasq, ip, netns, rtnetlink, service_probe

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import Union

    from kvmha.host import Host
    from kvmha.policy.network_links import Address
    from kvmha.tools.service_probe import Service

    Interface = Union[ipaddress.IPv4Interface, ipaddress.IPv6Interface]

BRIDGE = "proof"

BRIDGE_MAC = "02:6b:76:6d:68:61"
"""A bridge without an address of its own changes it with its ports."""

DNS_LIMIT = 10.0


class ProofNetwork:
    """A bridge for the guest's cards, from which its service is asked."""

    def __init__(self, host: Host, namespace: netns.Namespace) -> None:
        self._host, self._namespace = host, namespace
        self._service: Service | None = None
        self._address = ""
        self._dhcp_error = ""
        self.obstacle = ""
        """Why the guest's service cannot be asked, although it has one."""

    @property
    def has_service(self) -> bool:
        """Whether there is a service that can be asked."""
        return self._service is not None

    def connect(self, taps: Iterable[str]) -> None:
        """Move the links of a paused guest from the node's network into this one. Raises CommandError."""
        for tap in taps:
            self._host.run("ip", "link", "set", tap, "netns", self._namespace.path, timeout=ip.TIMEOUT)
            self._run_ip("link", "set", tap, "master", BRIDGE, "up")
            # A guest that bridges its own cards would make a loop.
            self._run_ip("link", "set", tap, "type", "bridge_slave", "isolated", "on")

    def service_error(self) -> str | None:
        """Return why the service does not answer, or None if it does."""
        assert self._service is not None
        with self._namespace.entered():
            error = service_probe.probe_error(
                self._host, self._service, service_probe.ATTEMPT_LIMIT, address=self._address
            )
        return f"{error}; no DHCP: {self._dhcp_error}" if error and self._dhcp_error else error

    def set_up(self, probe: str, stack: contextlib.ExitStack) -> None:
        """Make the bridge, and what the question needs; ``stack`` ends that. Raises CommandError."""
        self._run_ip("link", "add", BRIDGE, "address", BRIDGE_MAC, "up", "type", "bridge", "mcast_snooping", "0")
        if not probe:
            return
        if probe.startswith("/"):
            self.obstacle = "its probe is a command"
            return
        service = service_probe.parse(probe)
        try:
            guest, own = choose_addresses(_resolve_name(self._host, service.host), rtnetlink.addresses())
        except (CommandError, OSError, ValueError) as error:
            self.obstacle = f"{service.host}: {getattr(error, 'strerror', None) or error}"
            return
        self._run_ip("address", "add", str(own), "dev", BRIDGE, *(("nodad",) if own.version == 6 else ()))
        self._service, self._address = service, str(guest.ip)
        try:
            with self._namespace.entered():
                stack.enter_context(dnsmasq.offer_address(self._host, guest))
        except CommandError as error:
            # Most servers have a static address.
            self._dhcp_error = str(error)

    def _run_ip(self, *words: str) -> None:
        with self._namespace.entered():
            self._host.run("ip", *words, timeout=ip.TIMEOUT)


@contextlib.contextmanager
def proof_network(host: Host, probe: str) -> Iterator[ProofNetwork]:
    """Make the network for a guest whose service is checked like that, or not at all. Raises CommandError."""
    with contextlib.ExitStack() as stack:
        try:
            namespace = stack.enter_context(contextlib.closing(netns.Namespace()))
        except OSError as error:
            raise CommandError(("a network namespace",), f"cannot be made: {error.strerror}") from None
        network = ProofNetwork(host, namespace)
        network.set_up(probe, stack)
        yield network


def choose_addresses(service: str, of_node: Iterable[Address]) -> tuple[Interface, Interface]:
    """Return the address of the guest, and the one from which it is asked, with their network. Raises ValueError.

    That is the node's own if it has one in the guest's network, since the guest's firewall may allow no other.
    """
    guest = ipaddress.ip_address(service)
    if guest.is_loopback or guest.is_multicast or guest.is_unspecified or guest.is_link_local:
        raise ValueError("not an address of a guest")
    own = _find_address_beside(guest, of_node)
    if own is None:
        # The two middle ones of four addresses are those of hosts in a network of any size.
        neighbour = type(guest)(int(guest) & ~3 | (2 if int(guest) & 3 == 1 else 1))
        prefix = 64 if guest.version == 6 else 16 if int(guest) & 255 in (0, 255) else 24
        own = ipaddress.ip_interface(f"{neighbour}/{prefix}")
    return ipaddress.ip_interface(f"{guest}/{own.network.prefixlen}"), own


def _find_address_beside(
    guest: ipaddress.IPv4Address | ipaddress.IPv6Address, of_node: Iterable[Address]
) -> Interface | None:
    interfaces = (ipaddress.ip_interface(f"{address.address}/{address.prefix}") for address in of_node)
    return next((own for own in interfaces if guest in own.network and own.ip != guest), None)


def _resolve_name(host: Host, name: str) -> str:
    """Return the address of a name, IPv4 if it has one. Raises OSError, CommandTimeout."""
    entries = host.call_with_timeout(lambda: socket.getaddrinfo(name, None), what="DNS", timeout=DNS_LIMIT)
    return str(min(entries, key=lambda entry: entry[0] != socket.AF_INET)[4][0])
