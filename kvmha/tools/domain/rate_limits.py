"""The limits in a definition: ``<iotune>`` of a disk, ``<bandwidth>`` of an interface, the quota in ``<cputune>``.

The quota is that of each virtual CPU. QEMU's own threads, which answer the monitor and migrate, have none.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from xml.etree.ElementTree import Element

from kvmha.policy.guests.rate_limits import BANDWIDTH, BANDWIDTH_STEP, CPU, IOPS, THROUGHPUT, find_kind
from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.editor import DomainEditor, append, make, remove, remove_parts

IOTUNE = {IOPS: "total_iops_sec", THROUGHPUT: "total_bytes_sec"}

QUOTA_PER_PERCENT = 1000
"""Microseconds of the kernel's default period."""

SHAPED = ("bridge", "network", "direct", "ethernet")
"""The types of interfaces whose bandwidth libvirt can limit (virNetDevSupportsBandwidth)."""

DIRECTIONS = ("inbound", "outbound")


def read_limits(xml: str) -> dict[str, int | None]:
    """Return the ``Limits`` of a definition. Raises DomainXmlError."""
    return {name: _read_limit(find_kind(name), holder) for name, holder in _list_holders(parse_tree(xml))}


def with_limits(xml: str, wanted: Mapping[str, int]) -> str:
    """Return a definition with those of these limits for which it has a device."""
    editor = DomainEditor(xml)
    for name, holder in _list_holders(editor.domain):
        kind = find_kind(name)
        value = wanted.get(name)
        if value is None or value == _read_limit(kind, holder):
            continue
        if kind == CPU:
            _set_number(holder, "cputune", "quota", value * QUOTA_PER_PERCENT)
        elif kind == BANDWIDTH:
            remove_parts(holder, ["bandwidth"])
            if value:
                rates = (make(direction, average=str(value // BANDWIDTH_STEP)) for direction in DIRECTIONS)
                append(holder, make("bandwidth", *rates))
        else:
            _set_number(holder, "iotune", IOTUNE[kind], value)
    return editor.xml


def _list_holders(domain: Element) -> Iterator[tuple[str, Element]]:
    """Yield the name of each limit that a guest can have, and the element that would hold it."""
    for disk in domain.findall("devices/disk"):
        if disk.get("device", "disk") == "disk" and disk.get("type") != "vhostuser":
            yield from ((f"{kind}.{find_attribute(disk, 'target', 'dev')}", disk) for kind in IOTUNE)
    for interface in domain.findall("devices/interface"):
        if interface.get("type") in SHAPED and (mac := find_attribute(interface, "mac", "address")):
            yield f"{BANDWIDTH}.{mac.lower()}", interface
    yield CPU, domain


def _read_limit(kind: str, holder: Element) -> int | None:
    if kind == CPU:
        percent, rest = divmod(_read_number(holder, "cputune/quota"), QUOTA_PER_PERCENT)
        has_own_period = _read_number(holder, "cputune/period") not in (0, 100 * QUOTA_PER_PERCENT)
        return None if rest or has_own_period else percent
    if kind == BANDWIDTH:
        average = find_attribute(holder, "bandwidth/inbound", "average")
        rates = {rate.tag: dict(rate.attrib) for rate in holder.findall("bandwidth/*")}
        is_plain = not rates or rates == {direction: {"average": average} for direction in DIRECTIONS}
        return parse_number(average) * BANDWIDTH_STEP if is_plain else None
    family = IOTUNE[kind].removeprefix("total")
    others = (part for part in holder.findall("iotune/*") if part.tag != IOTUNE[kind])
    if any(part.tag == "group_name" or (family in part.tag and (part.text or "").strip() != "0") for part in others):
        return None
    return _read_number(holder, f"iotune/{IOTUNE[kind]}")


def _read_number(holder: Element, path: str) -> int:
    """Return the number in an element; 0 without one, and for the -1 that a quota becomes when it is taken off."""
    text = (holder.findtext(path) or "").strip()
    return int(text) if text.isdecimal() else 0


def _set_number(holder: Element, group_tag: str, tag: str, number: int) -> None:
    if holder.find(group_tag) is None:
        append(holder, make(group_tag))
    group = holder.findall(group_tag)[0]
    remove_parts(group, [tag])
    if number:
        append(group, make(tag, str(number)))
    elif not len(group):
        remove(group)
