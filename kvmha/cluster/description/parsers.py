"""Parsers for the values of fields: each returns the value, or raises ValueError."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable

from kvmha.policy.backups import backup_plan
from kvmha.policy.guests import normalize
from kvmha.policy.values import time_window, units
from kvmha.tools.network import service_probe


def _compile(pattern: str) -> re.Pattern[str]:
    return re.compile(pattern, re.ASCII)


CLUSTER_NAME = _compile(r"[A-Za-z0-9_-]{1,32}")
"""What pcs takes without --force: GFS2 and DLM use the cluster's name, and take no more."""
HOST_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
HOST_NAME = _compile(rf"(?=.{{1,253}}\Z){HOST_LABEL}(?:\.{HOST_LABEL})*")
XML_ID = _compile(r"[A-Za-z_][A-Za-z0-9._-]*")
"""The part of XML's NCName that is ASCII; the CIB keeps names as ids of that type."""
FENCE_AGENT = _compile(r"fence_[A-Za-z0-9_]+")
INTERFACE = _compile(r"(?!\.{1,2}\Z)[^\s/:%]{1,15}")
"""The kernel's dev_valid_name(): 15 bytes, no slash, colon or white space; a % would make it a pattern."""
NUMBER = _compile(r"[0-9]{1,9}")
TICKET_NAME = _compile(r"[A-Za-z_][A-Za-z0-9_-]{0,62}")
"""Booth keeps names of 63 characters, and Pacemaker takes a ticket's name as an id."""
SUFFIX = _compile(r"-[A-Za-z0-9-]{0,30}[A-Za-z0-9]")
OFFER = _compile(r"[A-Za-z0-9_./:@+-]{1,200}")
"""Names of networks and pools, paths, addresses and UUIDs, without characters that split attributes or shell words."""
MODULE = _compile(r"[A-Za-z0-9_-]{1,64}")
REPOSITORY = _compile(r"(?:sftp|rest|s3|b2|azure|gs|swift|rclone|local):.+")
"""The backends of restic; an address without one is a path of the node."""
DISK_TARGET = _compile(r"[a-z]{2,16}")
"""The names that libvirt gives to a guest's disks, such as vda."""
FULL_HOUR = _compile(r"(?:[01]?[0-9]|2[0-3]):00")
SHORTEST_WINDOW_MIN = 60


def _match(pattern: re.Pattern[str], text: str) -> str:
    if not pattern.fullmatch(text):
        raise ValueError(text)
    return text


def cluster_name(text: str) -> str:
    """Return a name that corosync, pcs and DLM all accept."""
    return _match(CLUSTER_NAME, text)


def host_name(text: str) -> str:
    """Return a host name after RFC 1123, which a bare address is not."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return _match(HOST_NAME, text)
    raise ValueError(text)


def xml_id(text: str) -> str:
    """Return a name that can be an id in the CIB."""
    return _match(XML_ID, text)


def ticket_name(text: str) -> str:
    """Return a name that booth and Pacemaker both accept."""
    return _match(TICKET_NAME, text)


def fence_agent(text: str) -> str:
    """Return the name of an agent as `pcs stonith list` shows it."""
    return _match(FENCE_AGENT, text)


def interface(text: str) -> str:
    """Return a name that a network interface can have."""
    return _match(INTERFACE, text)


def network(text: str) -> str:
    """Return the name of a bridge, a link or a network of libvirt, which has no slash; or * for all others."""
    if not text or not text.isprintable() or "/" in text or text != text.strip():
        raise ValueError(text)
    return text


def suffix(text: str) -> str:
    """Return what can follow the first label of a host's name."""
    return _match(SUFFIX, text)


def offer(text: str) -> str:
    """Return the name of something that a node offers to guests; one attribute of the node has several of them."""
    return _match(OFFER, text)


def device(text: str) -> str:
    """Return a host device in the spelling that is used for comparisons."""
    spelled = normalize.normalize_device(text)
    if not spelled:
        raise ValueError(text)
    return spelled


def storage(text: str) -> str:
    """Return a path or the name of a pool in the spelling that is used for comparisons."""
    return normalize.normalize_path(_match(OFFER, text))


def module(text: str) -> str:
    """Return a name that a kernel module can have."""
    return _match(MODULE, text)


def address(text: str) -> str:
    """Return an IPv4 or IPv6 address, in its usual spelling, that another host can reach."""
    ip = ipaddress.ip_address(text)
    # A link-local address needs an interface, whose name differs between the nodes.
    if ip.is_link_local or "%" in text:
        raise ValueError(text)
    return floating_address(text)


def floating_address(text: str) -> str:
    """Return an address that a node can take over; its interface may follow it (fe80::1%br0)."""
    ip = ipaddress.ip_address(text)
    if ip.is_unspecified or ip.is_multicast or ip.is_loopback:
        raise ValueError(text)
    return str(ip)


def subnet(text: str) -> str:
    """Return an address, or a network with the length of its prefix, in its usual spelling."""
    if "%" in text:
        raise ValueError(text)
    return str(ipaddress.ip_network(text) if "/" in text else ipaddress.ip_address(text))


def host(text: str) -> str:
    """Return a host name, or an address that another host can reach."""
    try:
        return address(text)
    except ValueError:
        return host_name(text)


def line(text: str) -> str:
    """Return one line of text without control characters, which an attribute in the CIB does not keep."""
    if not text.isprintable():
        raise ValueError(text)
    return text


def absolute_path(text: str) -> str:
    """Return a path that means the same in every working directory."""
    if not text.startswith("/") or not text.isprintable():
        raise ValueError(text)
    return text


def path(text: str) -> str:
    """Return the path of a file."""
    if not text or not text.isprintable() or text.endswith("/"):
        raise ValueError(text)
    return text


def device_path(text: str) -> str:
    """Return the path of a device; DRBD and sbd read it as one word."""
    if not text.startswith("/dev/") or not text.isprintable() or set(text) & set(" \t\"'\\;{}#"):
        raise ValueError(text)
    return text


def probe(text: str) -> str:
    """Return how a service is checked: an address, or the path of a command without white space."""
    if text.startswith("/"):
        if not text.isprintable() or " " in text:
            raise ValueError(text)
        return text
    service_probe.parse(text)
    return text


def one_of(*choices: str) -> Callable[[str], str]:
    """Return a parser that accepts one of these words."""

    def parse(text: str) -> str:
        if text not in choices:
            raise ValueError(text)
        return text

    return parse


def number(least: int, most: int) -> Callable[[str], int]:
    """Return a parser that accepts a whole number in this range."""

    def parse(text: str) -> int:
        value = int(_match(NUMBER, text))
        if not least <= value <= most:
            raise ValueError(text)
        return value

    return parse


def memory(least: int, most: int) -> Callable[[str], int]:
    """Return a parser that accepts a size in this range of MiB, with a unit or in MiB, and returns the MiB."""

    def parse(text: str) -> int:
        mib, rest = divmod(units.parse_size(text, bare_unit=units.MIB), units.MIB)
        if rest or not least <= mib <= most:
            raise ValueError(text)
        return mib

    return parse


def duration(least: str, most: str) -> Callable[[str], str]:
    """Return a parser that accepts a time with its unit in this range, and returns it as it was written."""
    least_s = units.parse_duration(least)
    most_s = units.parse_duration(most)

    def parse(text: str) -> str:
        if not least_s <= units.parse_duration(text) <= most_s:
            raise ValueError(text)
        return text

    return parse


def duration_or_never(least: str, most: str) -> Callable[[str], str]:
    """Return a parser that accepts a time with its unit in this range, or never."""
    parse_time = duration(least, most)
    return lambda text: text if text == backup_plan.NEVER else parse_time(text)


def full_hour(text: str) -> str:
    """Return a time of the day such as 07:00."""
    return _match(FULL_HOUR, text).zfill(5)


def window(text: str) -> str:
    """Return a part of the day that is long enough for something to begin in it."""
    times = time_window.parse_window(text)
    if times is None or (times[1] - times[0]) % time_window.DAY_MIN < SHORTEST_WINDOW_MIN:
        raise ValueError(text)
    return text


def repository(text: str) -> str:
    """Return the address of a restic repository, which holds no password: every node of the cluster keeps it."""
    is_path = text.startswith("/")
    if not text.isprintable() or text != text.strip() or not (is_path or REPOSITORY.fullmatch(text)):
        raise ValueError(text)
    login = text.partition("://")[2].partition("/")[0].rpartition("@")[0]
    if ":" in login:
        raise ValueError(text)
    return text


def disk_target(text: str) -> str:
    """Return the name of a disk in a guest's definition."""
    return _match(DISK_TARGET, text)


def thin_pool(text: str) -> str:
    """Parse a volume group and a thin pool in it, by the signs that lvm(8) allows in names."""
    return _match(_compile(r"[\w+][\w+.-]{0,59}/[\w+][\w+.-]{0,59}"), text)


def port_range(text: str) -> str:
    """Parse a first and a last TCP port."""
    first, last = map(int, _match(_compile(r"[0-9]{1,5}-[0-9]{1,5}"), text).split("-"))
    if not 1 <= first <= last <= 65_535:
        raise ValueError(text)
    return f"{first}-{last}"


def ceph_name(text: str) -> str:
    """Parse the name of a pool or of a user of Ceph."""
    return _match(_compile(r"\w[\w.-]{0,99}"), text)
