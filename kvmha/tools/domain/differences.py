"""How two definitions of a guest differ, in a line for each setting or device.

What libvirt adds by itself to a definition that somebody wrote does not count: addresses, controllers, defaults.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from xml.etree.ElementTree import Element

from kvmha.remedy import about
from kvmha.tools.domain import error_policy, find_attribute, parse_number, parse_tree
from kvmha.tools.domain.disk_elements import NATIVE, THREADS
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.domain.needs import find_host_devices
from kvmha.tools.domain.sizes import forget_plugging

Parts = dict[str, dict[str, str]]
"""By the name of a setting or device, its values by their places in it."""

NOT_COMPARED = ("name", "uuid", "metadata", "resource", "memory", "currentMemory", "devices", "emulator")

OWN_PLACES = re.compile(
    r"(address|alias|backingStore|source (index|seclabel|portid)|mirror|target (state|chassis|port|model)|tty)\b.*"
)
"""Places that only libvirt fills."""

ADDED_PARTS = re.compile(
    r"(controller|audio|console|memballoon|seclabel|input (mouse|keyboard) ps2|video cirrus|serial pty|watchdog itco).*"
)
"""Settings and devices that libvirt adds to a guest that has none of their kind."""

ADDED_VALUES = re.compile(
    r"""on_poweroff=destroy | on_reboot=restart | on_crash=destroy | clock\ offset=utc | vcpu\ placement=static | vcpu=1
    | cputune\ quota=-1
    | os\ (boot\ dev=hd | type\ arch=.* | (loader|nvram|firmware)\b.*) | features\ (smm|acpi|hyperv\ mode)\b.*
    | cpu(\ (mode=custom | (match|check|migratable)=.* | model\ fallback=.* | model=qemu64 | topology\ (dies|clusters)=1
        | feature\b.* | numa\ cell\ \d*\ ?(id|unit)=.*))
    | disk\ .*\ (driver\ (name=qemu|type=raw) | device=disk | type=file | target\ bus=.* | readonly=)
    | interface\ .*\ (target\ dev=(vnet|macvtap).* | model\ type=rtl8139 | source\ bridge=virbr.*
        | virtualport\ parameters\ interfaceid=.* | backend\b.*)
    | graphics\ .*\ (port=.* | autoport=yes | listen(\ address)?=127.0.0.1 | listen\ (type|address)=.*)
    | (serial|console|channel|parallel)\ .*\ (target\ type=.* | source\ (path=/(dev/pts|var/lib|run)/.* | mode=bind))
    | controller\ .*\ (index|model(\ name)?|master\ .*|target\ .*)=.* | disk\ .*\ encryption\ engine=qemu
    | hostdev\ (.*\ )?(managed=no | mode=subsystem | source\ address\ (domain|bus|slot|function)=0x0)
    | video\ .*\ model\ .* | tpm\ .*\ (model|backend\ (version|active_pcr_banks|profile)\b).* | input\ .*\ bus=.*
    | filesystem\ .*\ (binary\ path=.* | accessmode=passthrough) | rng\ .*\ backend=/dev/u?random""",
    re.VERBOSE,
)
"""Values that libvirt adds where a definition has none in that place."""

CONSUMED_PLACES = re.compile(r"os (loader|nvram|firmware)\b.*")
"""Where libvirt replaces a definition's wish by what it has chosen for it."""

FREE_TEXTS = re.compile(r"(description|sysinfo|commandline|override|bootloader_args|os (cmdline|init))")
"""Where people hand passwords to a guest's system, or note them."""


def describe_differences(old: str, new: str, *, hides_texts: bool = False, is_old_running: bool = False) -> list[str]:
    """Return a line for each setting or device that is another in ``new``. Raises DomainXmlError.

    If ``is_old_running``, libvirt has added all that it would to ``old``: what only ``new`` has, somebody has set.
    """
    before = _read_parts(old)
    after = _read_parts(new)
    lines = []
    for name in dict.fromkeys((*before, *after)):
        changes = _compare(name, before, after, is_old_running=is_old_running)
        if changes and (name not in before or name not in after):
            values = after.get(name) or before[name]
            source = next((f" ({value})" for place, value in values.items() if place.startswith("source ")), "")
            lines.append(about(name, f"{'added' if name in after else 'removed'}{source}"))
        elif changes:
            hidden = [place for place in changes if hides_texts and FREE_TEXTS.match(f"{name} {place}")]
            texts = (
                f"{place} changed".lstrip() if place in hidden else _format_change(place, *values)
                for place, values in changes.items()
            )
            lines.append(about(name, ", ".join(texts)))
    return lines


def find_dropped(current: str, earlier: Iterable[str], running: str) -> list[str]:
    """Return the settings and devices in which ``current`` has a change that the running guest has not got yet.

    There the guest has what one of the ``earlier`` definitions had. Raises DomainXmlError.
    """
    wanted = _read_parts(current)
    now = _read_parts(running)
    olds = [_read_parts(xml) for xml in earlier]
    return [
        name
        for name in dict.fromkeys((*wanted, *now))
        if any(
            old.get(name, {}).get(place) == value
            for place, (_wanted, value) in _compare(name, wanted, now).items()
            for old in olds
        )
    ]


def _format_change(place: str, old: str | None, new: str | None) -> str:
    shown = ("none" if value is None else value or "set" for value in (old, new))
    return f"{place} {' -> '.join(shown)}".lstrip()


def _compare(
    name: str, before: Parts, after: Parts, *, is_old_running: bool = False
) -> dict[str, tuple[str | None, str | None]]:
    """Return the old and the new value in each place of a part where they differ."""
    may_be_added = name not in after or (name not in before and not is_old_running)
    if may_be_added and ADDED_PARTS.fullmatch(name):
        return {}
    changes = {}
    old_values = before.get(name, {})
    new_values = after.get(name, {})
    for place in (*old_values, *new_values):
        old = old_values.get(place)
        new = new_values.get(place)
        if old == new:
            continue
        where = f"{name} {place}".rstrip()
        is_chosen = old is None and is_old_running and not CONSUMED_PLACES.fullmatch(where)
        if is_chosen or None not in (old, new) or not ADDED_VALUES.fullmatch(f"{where}={old or new or ''}"):
            changes[place] = (old, new)
    return changes


def _read_parts(xml: str) -> Parts:
    domain = parse_tree(xml)
    memory = parse_memory(xml)
    forget_plugging(domain)
    forget_io_on_drbd(domain)
    error_policy.forget_stop(domain)
    _respell_host_devices(domain)
    parts = {"memory": {"": f"{memory.mib} MiB"}, "memory with its balloon": {"": f"{-(-memory.most_kib // 1024)} MiB"}}
    if parts["memory"] == parts["memory with its balloon"]:
        del parts["memory with its balloon"]
    for element in (*domain, *domain.findall("devices/*")):
        if element.tag in NOT_COMPARED and element.get("model") is None:
            continue
        name = first = _name_part(element)
        while name in parts:
            name = f"{first} {sum(other.startswith(first) for other in parts) + 1}"
        parts[name] = {place: value for place, value in _read_values(element) if not OWN_PLACES.fullmatch(place)}
    return parts


def forget_io_on_drbd(domain: Element) -> None:
    """Drop the kinds of I/O that come to the same on DRBD: a start replaces the native one."""
    for disk in domain.findall("devices/disk"):
        for driver in disk.findall("driver"):
            if driver.get("io") in (NATIVE, THREADS) and find_attribute(disk, "source", "dev").startswith("/dev/drbd"):
                del driver.attrib["io"]


def _respell_host_devices(domain: Element) -> None:
    """Give the numbers of the host's devices one spelling, and drop where libvirt has found a USB device."""
    for source in domain.findall("devices/hostdev/source"):
        if source.attrib.pop("autoAddress", "") == "yes":
            source[:] = [part for part in source if part.tag != "address"]
        for part in source:
            for name in part.attrib.keys() & {"id", "domain", "bus", "slot", "function", "device"}:
                part.set(name, hex(parse_number(part.attrib[name])))


def _name_part(element: Element) -> str:
    tag = element.tag.rpartition("}")[2]
    if tag == "disk":
        return f"disk {read_disk(element).target}"
    if tag == "hostdev":
        domain = parse_tree("<domain><devices/></domain>")
        domain[0].append(element)
        return " ".join((tag, *find_host_devices(domain)))
    if tag == "controller" and element.get("index", "0") != "0":
        return f"controller {element.get('type')} index {element.get('index')}"
    kind = element.get("type") or element.get("model") or find_attribute(element, "model", "type")
    if tag == "input":
        kind += f" {element.get('bus', 'usb' if kind == 'tablet' else 'ps2')}"
    return f"{tag} {find_attribute(element, 'mac', 'address').lower() or kind}".rstrip()


def _read_values(element: Element, place: str = "") -> Iterator[tuple[str, str]]:
    """Yield the texts and attributes in an element, by their places; a size is in KiB."""
    attributes = {name: value for name, value in element.attrib.items() if name != "passwd"}
    text = (element.text or "").strip()
    if "unit" in attributes and element.tag != "address":
        name = next((name for name in ("memory", "size") if name in attributes), "")
        size = f"<memory unit='{attributes.pop('unit')}'>{attributes.pop(name, text)}</memory>"
        text = str(parse_memory(f"<domain>{size}</domain>").most_kib)
    yield from ((f"{place} {name}".lstrip(), value) for name, value in attributes.items())
    if text or not (attributes or len(element)):
        yield place, text
    counts: dict[str, int] = {}
    for child in element:
        tag = child.tag.rpartition("}")[2]
        counts[tag] = counts.get(tag, 0) + 1
        key = child.get("name") if tag in ("timer", "feature", "entry") else counts[tag] if counts[tag] > 1 else ""
        yield from _read_values(child, f"{place} {tag} {key or ''}".strip())
