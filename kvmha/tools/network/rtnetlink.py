"""rtnetlink(7): what the kernel says of addresses and links, read without a program in between.

A whole question costs a fraction of a millisecond, where ip(8) costs two; and it is answered for the network namespace
that we are in, where /sys may show another one. Only C modules of Python are imported, inside the functions.
"""

from __future__ import annotations

import errno
import posix
import sys

from kvmha.policy.networks.network_links import STACKED, Address, Link, Neighbour

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

TIMEOUT = 5.0
"""Seconds. Only a machine in deep trouble takes longer."""

TRIES = 10
"""Dumps of a table that somebody changes meanwhile, before we give up."""

# linux/netlink.h and linux/rtnetlink.h.
_ERROR = 2
_DONE = 3
_REQUEST = 0x1
_ACK = 0x4
_DUMP = 0x300
_INTERRUPTED = 0x10
_NEWLINK = 16
_GETLINK = 18
_NEWADDR = 20
_GETADDR = 22
_NEWNEIGHBOUR = 28
_GETNEIGHBOUR = 30
_NESTED = 0x8000
# IFA_* in linux/if_addr.h.
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_LABEL = 3
_IFA_FLAGS = 8
# NDA_* and NUD_PERMANENT in linux/neighbour.h.
_NDA_DST = 1
_NDA_LLADDR = 2
_PERMANENT = 0x80
# IFLA_* in linux/if_link.h.
_IFLA_ADDRESS = 1
_IFLA_IFNAME = 3
_IFLA_LINK = 5
_IFLA_MASTER = 10
_IFLA_LINKINFO = 18
_IFLA_AF_SPEC = 26
_IFLA_EXT_MASK = 29
_IFLA_LINK_NETNSID = 37
_IFLA_PROP_LIST = 52
_IFLA_ALT_IFNAME = 53
_IFLA_INFO_KIND = 1
_SKIP_STATS = 1 << 3
_IFLA_INET_CONF = 1
_PROMOTE_SECONDARIES = 20
# linux/if.h and linux/if_arp.h.
_IFF_UP = 0x1
_IFF_LOWER_UP = 0x10000
_ETHERNET = 1
_IFNAMSIZ = 16


def pack_address(address: str) -> bytes | None:
    """Return the bytes of an address, the same for all its spellings; None if it cannot be parsed."""
    import _socket

    for family in (_socket.AF_INET, _socket.AF_INET6):
        try:
            return _socket.inet_pton(family, address)
        except (OSError, ValueError):
            continue
    return None


def places(address: str) -> tuple[Address, ...]:
    """Return every place where an address is configured on this node; none for an invalid address."""
    wanted = pack_address(address)
    if wanted is None:
        return ()
    return tuple(place for place in _addresses(wanted) if pack_address(place.address) == wanted)


def addresses() -> tuple[Address, ...]:
    """Return all addresses of this node."""
    return tuple(_addresses(b""))


def link(index: int) -> Link | None:
    """Return a link by its number, or None if there is none."""
    return _one_link(index, b"")


def link_named(name: str) -> Link | None:
    """Return a link by its name or by one of its alternative names, or None if there is none."""
    # As os.fsencode does it.
    text = name.encode(sys.getfilesystemencoding(), "surrogateescape") + b"\0"
    return _one_link(0, _attribute(_IFLA_IFNAME if len(text) <= _IFNAMSIZ else _IFLA_ALT_IFNAME, text))


def links() -> tuple[Link, ...]:
    """Return all links of this node."""
    return tuple(_links(b""))


def neighbours() -> tuple[Neighbour, ...]:
    """Return the machines whose IPv4 address this node has resolved."""
    return tuple(_neighbours(2))  # AF_INET


def bridge_table() -> tuple[Neighbour, ...]:
    """Return the machines of which the bridges of this node have learnt behind which port they are."""
    return tuple(_neighbours(7))  # AF_BRIDGE


def below(top: Link) -> tuple[Link, ...]:
    """Return the links that a link lives by: what a VLAN lies on, the members of a bond, the ports of a bridge."""
    lower_links: list[Link] = []
    todo = [top]
    while todo:
        here = todo.pop()
        lower = list(_links(_attribute(_IFLA_MASTER, _u32(here.index)))) if here.gathers else []
        if here.kind in STACKED and here.below:
            one = link(here.below)
            lower += [one] if one else []
        new = [one for one in lower if all(one.index != earlier.index for earlier in (top, *lower_links))]
        lower_links += new
        todo += new
    return tuple(lower_links)


def name_of(index: int) -> str:
    """Return a link's present name, or its number for one that has gone."""
    import _socket

    try:
        return _socket.if_indextoname(index)
    except OSError:
        return f"link {index}"


def keep_secondaries(index: int) -> None:
    """Have the kernel keep the other IPv4 addresses of a network when its first one is removed.

    That is net.ipv4.conf.LINK.promote_secondaries=1, set where a read-only /proc/sys does not matter. Raises OSError.
    """
    setting = _attribute(_PROMOTE_SECONDARIES, _u32(1))
    for kind in (_IFLA_INET_CONF, 2, _IFLA_AF_SPEC):  # 2 is AF_INET
        setting = _attribute(kind | _NESTED, setting)
    for _ in _request(_NEWLINK, _ACK, bytes(4) + _u32(index) + bytes(8) + setting):
        pass


# ------------------------------------------------------------------- messages


def _addresses(wanted: bytes) -> Iterator[Address]:
    family = {4: 2, 16: 10, 0: 0}[len(wanted)]  # AF_INET, AF_INET6, AF_UNSPEC
    for message in _dump_table(_GETADDR, _NEWADDR, bytes((family, 0, 0, 0)) + _u32(0)):
        # Most of a node's addresses are not the one that is looked for, and need not be taken apart.
        if wanted in message:
            yield parse_address(message)


def _links(filters: bytes) -> Iterator[Link]:
    body = bytes(16) + _attribute(_IFLA_EXT_MASK, _u32(_SKIP_STATS)) + filters
    return map(parse_link, _dump_table(_GETLINK, _NEWLINK, body))


def _neighbours(family: int) -> Iterator[Neighbour]:
    for message in _dump_table(_GETNEIGHBOUR, _NEWNEIGHBOUR, bytes((family,)) + bytes(11)):
        neighbour = parse_neighbour(message)
        if neighbour is not None:
            yield neighbour


def _one_link(index: int, name: bytes) -> Link | None:
    body = bytes(4) + _u32(index) + bytes(8) + _attribute(_IFLA_EXT_MASK, _u32(_SKIP_STATS)) + name
    try:
        for kind, _, message in _request(_GETLINK, 0, body):
            if kind == _NEWLINK:
                return parse_link(message)
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise
    return None


def parse_address(message: bytes) -> Address:
    """Read an RTM_NEWADDR message: struct ifaddrmsg and its attributes."""
    import _socket

    family = message[0]
    prefix = message[1]
    flags = message[2]
    attributes_by_kind = dict(attributes(message[8:]))
    if _IFA_FLAGS in attributes_by_kind:
        flags = _number(attributes_by_kind[_IFA_FLAGS])
    # Only a point-to-point address has two ends that differ: IFA_LOCAL is ours, IFA_ADDRESS is the other.
    local = attributes_by_kind.get(_IFA_LOCAL) or attributes_by_kind[_IFA_ADDRESS]
    other = attributes_by_kind.get(_IFA_ADDRESS, local)
    return Address(
        index=_number(message[4:8]),
        address=_socket.inet_ntop(family, local),
        prefix=prefix,
        peer="" if other == local else _socket.inet_ntop(family, other),
        label=_text(attributes_by_kind.get(_IFA_LABEL, b"")),
        flags=flags,
    )


def parse_link(message: bytes) -> Link:
    """Read an RTM_NEWLINK message: struct ifinfomsg and its attributes."""
    hardware = _number(message[2:4])
    flags = _number(message[8:12])
    attributes_by_kind = dict(attributes(message[16:]))
    info = dict(attributes(attributes_by_kind.get(_IFLA_LINKINFO, b"")))
    names = attributes(attributes_by_kind.get(_IFLA_PROP_LIST, b""))
    # With a namespace's number beside it, the index is one of that other namespace.
    lower = 0 if _IFLA_LINK_NETNSID in attributes_by_kind else _number(attributes_by_kind.get(_IFLA_LINK, b""))
    return Link(
        index=_number(message[4:8]),
        name=_text(attributes_by_kind[_IFLA_IFNAME]),
        altnames=tuple(_text(value) for kind, value in names if kind == _IFLA_ALT_IFNAME),
        kind=_text(info.get(_IFLA_INFO_KIND, b"")),
        is_up=bool(flags & _IFF_UP),
        has_carrier=bool(flags & _IFF_LOWER_UP),
        below=lower,
        master=_number(attributes_by_kind.get(_IFLA_MASTER, b"")),
        mac=attributes_by_kind.get(_IFLA_ADDRESS, b"") if hardware == _ETHERNET else b"",
    )


def parse_neighbour(message: bytes) -> Neighbour | None:
    """Read an RTM_NEWNEIGH message, struct ndmsg and its attributes; None for one that was not learnt, or not yet."""
    import _socket

    attributes_by_kind = dict(attributes(message[12:]))
    mac = attributes_by_kind.get(_NDA_LLADDR, b"")
    packed = attributes_by_kind.get(_NDA_DST, b"")
    if len(mac) != 6 or _number(message[8:10]) & _PERMANENT:
        return None
    address = _socket.inet_ntop(_socket.AF_INET, packed) if len(packed) == 4 else ""
    return Neighbour(index=_number(message[4:8]), mac=mac, address=address)


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the attributes of a message, or of one that holds others: length, kind and value, padded to four bytes."""
    at = 0
    while at + 4 <= len(data):
        length = _number(data[at : at + 2])
        if length < 4:
            return
        yield _number(data[at + 2 : at + 4]) & 0x3FFF, data[at + 4 : at + length]
        at += (length + 3) & ~3


# --------------------------------------------------------------------- talking


def _dump_table(question: int, answer: int, body: bytes) -> list[bytes]:
    """Return the messages of a whole table, none of them from before a change that came in between."""
    for _ in range(TRIES):
        messages = []
        is_whole = True
        for kind, flags, message in _request(question, _DUMP, body):
            is_whole = is_whole and not flags & _INTERRUPTED
            if kind == answer:
                messages.append(message)
        if is_whole:
            return messages
    raise OSError(errno.EAGAIN, f"the network configuration changed during each of {TRIES} reads")


def _request(question: int, flags: int, body: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Put one question to the kernel and yield its answers: kind, flags, and what follows the header.

    Raises OSError with the kernel's error number.
    """
    import _socket

    kernel = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC, 0)
    try:
        kernel.settimeout(TIMEOUT)
        kernel.send(_u32(16 + len(body)) + _u16(question) + _u16(_REQUEST | flags) + _u32(1) + _u32(0) + body)
        while True:
            data = kernel.recv(262144)
            at = 0
            while at + 16 <= len(data):
                length = _number(data[at : at + 4])
                kind = _number(data[at + 4 : at + 6])
                payload = data[at + 16 : at + length]
                # NLMSG_DONE carries an error number as well, where a dump broke off.
                number = int.from_bytes(payload[:4], sys.byteorder, signed=True) if kind in (_ERROR, _DONE) else 0
                if number < 0:
                    raise OSError(-number, posix.strerror(-number))
                yield kind, _number(data[at + 6 : at + 8]), payload
                if kind in (_ERROR, _DONE) or not flags & (_DUMP | _ACK):
                    return
                at += (length + 3) & ~3
    finally:
        kernel.close()


def _attribute(kind: int, value: bytes) -> bytes:
    return _u16(4 + len(value)) + _u16(kind) + value + bytes(-len(value) % 4)


def _u16(value: int) -> bytes:
    return value.to_bytes(2, sys.byteorder)


def _u32(value: int) -> bytes:
    return value.to_bytes(4, sys.byteorder)


def _number(data: bytes) -> int:
    return int.from_bytes(data, sys.byteorder)


def _text(data: bytes) -> str:
    return data.rstrip(b"\0").decode("utf-8", "replace")
