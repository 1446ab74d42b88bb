"""The network of guests' copies, and the questions to their services there.

Invariant: the copies reach nothing but this network, and a question reaches nothing but the copies. The network is a
namespace without a name and without an uplink, which ends with this process.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Union

from kvmha.host import CommandError, Host
from kvmha.policy.networks.network_links import Address
from kvmha.tools.domain import proof_definition
from kvmha.tools.network import dnsmasq, ip, netns, rtnetlink, service_probe
from kvmha.tools.network.neighbour import ArpPort
from kvmha.tools.network.service_probe import Service

if TYPE_CHECKING:
    from kvmha.actions.sandbox.copy_group import GuestCopy

    Interface = Union[ipaddress.IPv4Interface, ipaddress.IPv6Interface]

BRIDGE = "proof"

BRIDGE_MAC = "02:6b:76:6d:68:61"
"""A bridge without an address of its own changes it with its ports."""

FORWARDING = "/proc/sys/net/ipv4/ip_forward"
"""DHCP names the bridge as the router, so copies in different subnets reach each other through it."""

DNS_LIMIT = 10.0

HEAR_S = 0.01
"""An answer that comes later is heard the next time."""


class ProofNetwork:
    """One bridge for all cards of all copies, from which their services are asked."""

    def __init__(self, host: Host, namespace: netns.Namespace, stack: contextlib.ExitStack) -> None:
        """``stack`` ends what the network starts."""
        self._host = host
        self._namespace = namespace
        self._stack = stack
        self._of_node = tuple(rtnetlink.addresses())
        self._services: dict[str, Service] = {}
        self._addresses: dict[str, tuple[Interface, Interface]] = {}
        """By guest, the address of its service, and that from which it is asked."""
        self._taken: set[str] = set()
        """The addresses that copies are known to have."""
        self._bridges: dict[str, str] = {}
        """By guest, the bridge of its cards."""
        self._ports: dict[str, ArpPort] = {}
        self._dhcp_error = ""
        self.obstacles: dict[str, str] = {}
        """By guest, why its service cannot be asked, although it has one."""

    def has_service(self, guest: str) -> bool:
        """Tell whether a guest has a service that can be asked."""
        return guest in self._addresses

    def connect(self, copy: GuestCopy) -> None:
        """Move the links of a paused copy from the node's network into this one. Raises CommandError."""
        bridge = self._bridges[copy.guest]
        for tap in proof_definition.list_taps(copy.xml):
            self._host.run("ip", "link", "set", tap, "netns", self._namespace.path, timeout=ip.TIMEOUT)
            self._run_ip("link", "set", tap, "master", bridge, "up")
            if bridge != BRIDGE:
                # A guest that bridges its own cards would make a loop.
                self._run_ip("link", "set", tap, "type", "bridge_slave", "isolated", "on")

    def service_error(self, guest: str) -> str | None:
        """Return why a guest's service does not answer, or None if it does."""
        address = str(self._addresses[guest][0].ip)
        with self._namespace.entered():
            error = service_probe.probe_error(
                self._host, self._services[guest], service_probe.ATTEMPT_LIMIT, address=address
            )
        return f"{error}; no DHCP: {self._dhcp_error}" if error and self._dhcp_error else error

    def give_up_addresses(self) -> None:
        """Ask from another IPv4 address if a copy has ours: the address of one without a probe is not known."""
        for guest, port in self._ports.items():
            service, own = (str(address.ip) for address in self._addresses[guest])
            port.probe(own)
            owner = port.hear(own, HEAR_S)
            if owner is not None and owner.who != BRIDGE_MAC:
                self._taken.add(own)
                self._addresses[guest] = choose_addresses(service, self._of_node, self._taken)
                self._run_ip("-4", "address", "flush", "dev", BRIDGE)
                self._add_addresses()
                port.hand_back(own, owner)

    def set_up(self, copies: Sequence[GuestCopy]) -> None:
        """Make the bridge, and what the questions need. Raises CommandError."""
        self._run_ip("link", "add", BRIDGE, "address", BRIDGE_MAC, "up", "type", "bridge", "mcast_snooping", "0")
        for number, copy in enumerate(copies):
            has_several = len(proof_definition.list_taps(copy.xml)) > 1
            self._bridges[copy.guest] = self._add_own_bridge(number) if has_several else BRIDGE
        found = {copy.guest: address for copy in copies if (address := self._find_service(copy))}
        self._taken.update(found.values())
        self._addresses = {guest: choose_addresses(found[guest], self._of_node, self._taken) for guest in found}
        self._add_addresses()
        is_alone = len(copies) == 1
        offers = {
            self._addresses[copy.guest][0]: () if is_alone else proof_definition.list_macs(copy.xml)
            for copy in copies
            if copy.guest in found
        }
        with self._namespace.entered():
            try:
                if offers:
                    self._stack.enter_context(dnsmasq.offer_addresses(self._host, offers))
            except CommandError as error:
                # Most servers have a static address.
                self._dhcp_error = str(error)
            if not is_alone:
                self._share_bridge()

    def _share_bridge(self) -> None:
        """Prepare the bridge for several copies; the calling thread is in the namespace."""
        with contextlib.suppress(OSError), open(FORWARDING, "w") as file:
            file.write("1")
        for guest in (guest for guest, (address, _own) in self._addresses.items() if address.version == 4):
            port = ArpPort(self._host, BRIDGE, bytes.fromhex(BRIDGE_MAC.replace(":", "")))
            self._ports[guest] = self._stack.enter_context(contextlib.closing(port))

    def _add_own_bridge(self, number: int) -> str:
        """Return a new bridge, on which a copy's cards reach the common bridge and not each other."""
        bridge, near, far = (f"{name}{number}" for name in ("cards", "near", "far"))
        # With ARP it would answer for the addresses of the common bridge.
        self._run_ip("link", "add", bridge, "arp", "off", "up", "type", "bridge", "mcast_snooping", "0")
        self._run_ip("link", "add", near, "master", bridge, "up", "type", "veth", "peer", "name", far)
        self._run_ip("link", "set", far, "master", BRIDGE, "up")
        return bridge

    def _find_service(self, copy: GuestCopy) -> str:
        """Return the address of a copy's service; nothing if it has none that can be asked."""
        if copy.probe.startswith("/"):
            self.obstacles[copy.guest] = "its probe is a command"
        elif copy.probe:
            name = "its probe"
            try:
                service = self._services[copy.guest] = service_probe.parse(copy.probe)
                name = service.host
                return str(choose_addresses(_resolve_name(self._host, name), ())[0].ip)
            except (CommandError, OSError, ValueError) as error:
                self.obstacles[copy.guest] = f"{name}: {getattr(error, 'strerror', None) or error}"
        return ""

    def _add_addresses(self) -> None:
        for guest, own in self._addresses.values():
            self._run_ip("address", "replace", str(own), "dev", BRIDGE, *(("nodad",) if own.version == 6 else ()))
            if own.version == 4:
                # The guest's subnet may be smaller than is assumed here.
                self._run_ip("route", "replace", str(guest.ip), "dev", BRIDGE, "src", str(own.ip))

    def _run_ip(self, *words: str) -> None:
        with self._namespace.entered():
            self._host.run("ip", *words, timeout=ip.TIMEOUT)


@contextlib.contextmanager
def proof_network(host: Host, copies: Sequence[GuestCopy]) -> Iterator[ProofNetwork]:
    """Make the network for these copies. Raises CommandError."""
    with contextlib.ExitStack() as stack:
        try:
            namespace = stack.enter_context(contextlib.closing(netns.Namespace()))
        except OSError as error:
            raise CommandError(("a network namespace",), f"cannot be made: {error.strerror}") from None
        network = ProofNetwork(host, namespace, stack)
        network.set_up(copies)
        yield network


def choose_addresses(
    service: str, of_node: Iterable[Address], taken: Collection[str] = ()
) -> tuple[Interface, Interface]:
    """Return the address of the guest, and the one from which it is asked, with their network. Raises ValueError.

    That is the node's own if it has one in the guest's network, since the guest's firewall may allow no other; else
    the nearest that is not ``taken``.
    """
    guest = ipaddress.ip_address(service)
    if guest.is_loopback or guest.is_multicast or guest.is_unspecified or guest.is_link_local:
        raise ValueError("not an address of a guest")
    own = _find_address_beside(guest, (each for each in of_node if each.address not in taken))
    if own is None:
        # The two middle ones of four addresses are those of hosts in a network of any size.
        near = (type(guest)(int(guest) & ~3 ^ four << 2 | low) for four in range(64) for low in (1, 2))
        neighbours = [address for address in near if address != guest]
        neighbour = next((address for address in neighbours if str(address) not in taken), neighbours[0])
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
