"""Ethernet neighbours, asked and told over raw sockets: ARP (RFC 826, RFC 5227), neighbour discovery (RFC 4861).

A port is one link and one family. It announces an address, asks whether anybody has it, and hears who says so. Frames
are written whole, so that nothing depends on what the node's own tables hold at that moment.
"""

from __future__ import annotations

import _socket
import struct

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

_ETH_ARP = 0x0806
_ETH_IPV6 = 0x86DD
_BROADCAST = b"\xff" * 6
_NOBODY = b"\0" * 6
_REQUEST = 1
_REPLY = 2
_ICMPV6 = 58
_SOLICITATION = 135
_ADVERTISEMENT = 136
_ALL_NODES = bytes.fromhex("ff020000000000000000000000000001")
_UNSPECIFIED = bytes(16)
_TARGET_OPTION = 2
_SOURCE_OPTION = 1
_OVERRIDE = 0x20000000
_ROUTER = 0x80000000
# linux/icmpv6.h, asm-generic/socket.h, linux/in6.h: not in every build of Python's module.
_ICMP6_FILTER = 1
_SO_BINDTODEVICE = 25
_IPV6_JOIN_GROUP = 20


class AddressOwner(Record):
    """One sign of a machine that has an address, or is about to take it."""

    who: str
    """Its Ethernet address, or where that was not told the IPv6 address that it spoke from."""
    is_probe: bool = False
    """It asks, as we do, whether it may take the address."""


class ArpPort:
    """IPv4 on one link. Raises OSError where the link has gone or is down."""

    def __init__(self, host: Host, name: str, mac: bytes) -> None:
        self._host = host
        self._mac = mac
        self._raw = _packet_socket(name, _ETH_ARP)

    def announce(self, address: str) -> None:
        """Tell everybody in both forms of RFC 5227, section 3: neighbours differ in which of them they heed."""
        for operation, target in ((_REQUEST, _NOBODY), (_REPLY, _BROADCAST)):
            self._raw.send(arp_frame(self._mac, operation, _ipv4(address), target, _ipv4(address)))

    def hand_back(self, address: str, owner: AddressOwner) -> None:
        """Tell everybody the owner's Ethernet address. The frame has ours, or switches would learn a wrong port."""
        mac = bytes.fromhex(owner.who.replace(":", ""))
        frame = arp_frame(mac, _REQUEST, _ipv4(address), _NOBODY, _ipv4(address))
        self._raw.send(frame[:6] + self._mac + frame[12:])

    def probe(self, address: str) -> None:
        """Ask who has an address without claiming it (RFC 5227, section 2.1.1: the sender's is all zero)."""
        self._raw.send(arp_frame(self._mac, _REQUEST, bytes(4), _NOBODY, _ipv4(address)))

    def solicit(self, address: str, source: str) -> None:
        """Ask who has an address, as the one who has ``source``."""
        self._raw.send(arp_frame(self._mac, _REQUEST, _ipv4(source), _NOBODY, _ipv4(address)))

    def hear(self, address: str, seconds: float) -> AddressOwner | None:
        """Return the next sign of another machine with that address, or None when the time is over."""
        until = self._host.now() + seconds
        while _wait_for_data(self._host, self._raw, until):
            owner = parse_arp(self._raw.recv(2048), _ipv4(address))
            if owner:
                return owner
        return None

    def close(self) -> None:
        """Let go of the link."""
        self._raw.close()


class NdpPort:
    """IPv6 on one link. Raises OSError where the link has gone or is down."""

    def __init__(self, host: Host, name: str, index: int, mac: bytes, *, is_router: bool = False) -> None:
        self._host = host
        self._mac = mac
        self._index = index
        self._flags = _OVERRIDE | (_ROUTER if is_router else 0)
        self._raw = _packet_socket(name, 0)
        try:
            self._ears = _icmp_socket(name)
        except OSError:
            self._raw.close()
            raise
        self._joined: set[str] = set()

    def announce(self, address: str) -> None:
        """Tell everybody (RFC 4861, section 7.2.6). A router says that it is one, or hosts would drop it as theirs."""
        message = icmp_message(_ADVERTISEMENT, self._flags, _ipv6(address), _TARGET_OPTION, self._mac)
        self._send(_ALL_NODES, _ipv6(address), message)

    def hand_back(self, address: str, _owner: AddressOwner) -> None:
        """Have the owner tell everybody: it answers a probe to all nodes (RFC 4861, section 7.2.4)."""
        self.probe(address)

    def probe(self, address: str) -> None:
        """Ask who has an address without claiming it (RFC 4862, section 5.4.2: from the unspecified address)."""
        self._join(address)
        self._send(_solicited(address), _UNSPECIFIED, icmp_message(_SOLICITATION, 0, _ipv6(address)))

    def solicit(self, address: str, source: str) -> None:
        """Ask who has an address, as the one who has ``source``."""
        question = icmp_message(_SOLICITATION, 0, _ipv6(address), _SOURCE_OPTION, self._mac)
        self._send(_solicited(address), _ipv6(source), question)

    def hear(self, address: str, seconds: float) -> AddressOwner | None:
        """Return the next sign of another machine with that address, or None when the time is over."""
        until = self._host.now() + seconds
        while _wait_for_data(self._host, self._ears, until):
            message, sender = self._ears.recvfrom(2048)
            owner = parse_icmp(message, sender[0], _ipv6(address))
            if owner:
                return owner
        return None

    def close(self) -> None:
        """Let go of the link."""
        self._raw.close()
        self._ears.close()

    def _join(self, address: str) -> None:
        """Let the probes of others for an address through, which go to its multicast group."""
        if address not in self._joined:
            self._joined.add(address)
            group = _solicited(address) + struct.pack("=I", self._index)
            self._ears.setsockopt(_socket.IPPROTO_IPV6, _IPV6_JOIN_GROUP, group)

    def _send(self, group: bytes, source: bytes, message: bytes) -> None:
        self._raw.send(ipv6_frame(self._mac, source, group, message))


# ----------------------------------------------------------------------- frames


def arp_frame(mac: bytes, operation: int, sender: bytes, target_mac: bytes, target: bytes) -> bytes:
    """Return an ARP packet to everybody: Ethernet and IPv4, the lengths of their addresses, operation, both ends."""
    head = _BROADCAST + mac + struct.pack("!HHHBBH", _ETH_ARP, 1, 0x0800, 6, 4, operation)
    return head + mac + sender + target_mac + target


def icmp_message(kind: int, flags: int, target: bytes, option: int = 0, mac: bytes = b"") -> bytes:
    """Return a neighbour solicitation or advertisement whose checksum is still zero."""
    tail = struct.pack("!BB", option, 1) + mac if option else b""
    return struct.pack("!BBHI", kind, 0, 0, flags) + target + tail


def ipv6_frame(mac: bytes, source: bytes, group: bytes, message: bytes) -> bytes:
    """Return a multicast frame around an ICMPv6 message, with its checksum (RFC 4443, section 2.3).

    The hop limit is 255: receivers drop what could have crossed a router (RFC 4861, section 7.1).
    """
    pseudo = source + group + struct.pack("!II", len(message), _ICMPV6)
    total = sum(struct.unpack(f"!{len(pseudo + message) // 2}H", pseudo + message))
    total = (total & 0xFFFF) + (total >> 16)
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    message = message[:2] + struct.pack("!H", checksum) + message[4:]
    head = struct.pack("!IHBB", 0x60000000, len(message), _ICMPV6, 255) + source + group
    # RFC 2464, section 7: a group's Ethernet address ends in the group's last four bytes.
    return b"\x33\x33" + group[12:] + mac + struct.pack("!H", _ETH_IPV6) + head + message


def parse_arp(frame: bytes, address: bytes) -> AddressOwner | None:
    """Return who claims an address in an ARP packet, or wants it (RFC 5227, section 2.1.1); None for all others."""
    if len(frame) < 42 or frame[12:20] != struct.pack("!HHHBB", _ETH_ARP, 1, 0x0800, 6, 4):
        return None
    mac = frame[22:28]
    sender = frame[28:32]
    target = frame[38:42]
    is_probe = sender == bytes(4) and target == address and frame[20:22] == struct.pack("!H", _REQUEST)
    return AddressOwner(who=mac.hex(":"), is_probe=is_probe) if is_probe or sender == address else None


def parse_icmp(message: bytes, sender: str, address: bytes) -> AddressOwner | None:
    """Return who claims an address in an ICMPv6 message, or wants it (RFC 4862, section 5.4.3); None for all others."""
    if len(message) < 24 or message[8:24] != address:
        return None
    if message[0] == _ADVERTISEMENT:
        has_mac = message[24:26] == struct.pack("!BB", _TARGET_OPTION, 1) and len(message) >= 32
        return AddressOwner(who=message[26:32].hex(":") if has_mac else sender.partition("%")[0])
    if message[0] == _SOLICITATION and sender.partition("%")[0] == "::":
        return AddressOwner(who="", is_probe=True)
    return None


# ---------------------------------------------------------------------- sockets


def _packet_socket(name: str, protocol: int) -> _socket.socket:
    raw = _socket.socket(_socket.AF_PACKET, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC, 0)
    try:
        raw.bind((name, protocol))
    except OSError:
        raw.close()
        raise
    return raw


def _icmp_socket(name: str) -> _socket.socket:
    """Return a socket that hears neighbour solicitations and advertisements on one link."""
    ears = _socket.socket(_socket.AF_INET6, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC, _ICMPV6)
    try:
        # RFC 3542, section 3.2: a set bit keeps a type out.
        words = [0xFFFFFFFF] * 8
        for kind in (_SOLICITATION, _ADVERTISEMENT):
            words[kind >> 5] &= ~(1 << (kind & 31)) & 0xFFFFFFFF
        ears.setsockopt(_ICMPV6, _ICMP6_FILTER, struct.pack("=8I", *words))
        ears.setsockopt(_socket.SOL_SOCKET, _SO_BINDTODEVICE, name.encode() + b"\0")
    except OSError:
        ears.close()
        raise
    return ears


def _wait_for_data(host: Host, source: _socket.socket, until: float) -> bool:
    """Tell whether something comes before the time is over; after it nothing counts, however much there is."""
    import select

    left = until - host.now()
    # Not poll, which rounds up to milliseconds.
    return left > 0 and bool(select.select([source], [], [], left)[0])


def _solicited(address: str) -> bytes:
    """Return the multicast group in which the owner of an address listens (RFC 4291, section 2.7.1)."""
    return bytes.fromhex("ff0200000000000000000001ff") + _ipv6(address)[13:]


def _ipv4(address: str) -> bytes:
    return _socket.inet_pton(_socket.AF_INET, address)


def _ipv6(address: str) -> bytes:
    return _socket.inet_pton(_socket.AF_INET6, address)
