"""Definitions as libvirt reads, completes and writes them."""

from __future__ import annotations

import copy
import hashlib
import uuid
from xml.etree.ElementTree import Element, SubElement, TreeBuilder
from xml.parsers import expat
from xml.sax.saxutils import escape

from tests.sim.tools import libvirt_addresses
from tests.sim.tools.libvirt_constants import libvirtError

EMULATOR = "/usr/bin/qemu-system-x86_64"

MACHINES = {"pc": "pc-i440fx-7.2", "q35": "pc-q35-7.2"}

EVENTS = {"on_poweroff": "destroy", "on_reboot": "restart", "on_crash": "destroy"}
"""In the order of virDomainLifecycle, each with its default."""

PATH_ATTRIBUTES = {"file": "file", "block": "dev"}

BUSES = {"vd": "virtio", "sd": "scsi", "hd": "ide"}

_QUOTES = {"'": "&apos;", '"': "&quot;"}


def parse(xml):
    """Return the tree of a text, with prefixes as parts of the names. Raises libvirtError."""
    builder = TreeBuilder()
    parser = expat.ParserCreate()
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.data
    try:
        parser.Parse(xml, True)
    except expat.ExpatError as error:
        raise libvirtError("XML_DETAIL", f"(domain_definition):{error.lineno}: {error}", "DOMAIN") from None
    return builder.close()


def write(element, indent="", quote="'"):
    """Return the lines of an element, with libvirt's quotes: double ones within the metadata."""
    return "".join(_lines(element, indent, quote))


def _lines(element, indent, quote):
    attributes = "".join(f" {name}={quote}{escape(value, _QUOTES)}{quote}" for name, value in element.attrib.items())
    start = f"{indent}<{element.tag}{attributes}"
    if len(element):
        yield f"{start}>\n"
        for child in element:
            yield from _lines(child, f"{indent}  ", '"' if element.tag == "metadata" else quote)
        yield f"{indent}</{element.tag}>\n"
    elif (element.text or "").strip():
        yield f"{start}>{escape(element.text)}</{element.tag}>\n"
    else:
        yield f"{start}/>\n"


def ensure(parent, tag, text=None, **attributes):
    """Return a child, which is made if it is missing, and has this text and these attributes unless it has others."""
    child = parent.find(tag)
    child = SubElement(parent, tag) if child is None else child
    child.attrib = {**attributes, **child.attrib}
    child.text = child.text or text
    return child


def remove_all(parent, path):
    """Remove the elements at a path."""
    above, _, last = path.rpartition("/")
    for holder in parent.findall(above or "."):
        for child in holder.findall(last):
            holder.remove(child)


def read_kib(element):
    unit = element.get("unit", "KiB").lower()
    power = "bkmgt".index(unit[0])
    return -(-int(element.text) * (1000 if len(unit) == 2 else 1024) ** power // 1024)


def find_machine(name):
    """Return the versioned type of a machine, or nothing if QEMU lacks it."""
    family, _, version = MACHINES.get(name, name).rpartition("-")
    is_known = family in ("pc-i440fx", "pc-q35") and "2.4" <= version <= "7.2" and len(version) <= 4
    return f"{family}-{version}" if is_known else ""


def read_domain(xml, seed):
    """Return a definition with libvirt's defaults; what it invents comes from ``seed``. Raises libvirtError."""
    domain = parse(xml)
    if not domain.findtext("name"):
        raise libvirtError("NO_NAME", "missing name information", "DOMAIN")
    drawn = hashlib.sha256(seed.encode()).digest()
    domain.attrib.pop("id", None)
    if domain.find("uuid") is None:
        domain.insert(1, Element("uuid"))
    domain.find("uuid").text = str(uuid.UUID(domain.findtext("uuid") or drawn[:16].hex()))
    if domain.find("memory") is None:
        raise libvirtError("XML_ERROR", "Memory size must be specified via <memory> or in the <numa> configuration")
    for size in (*domain.findall("memory"), *domain.findall("currentMemory"), *domain.findall("maxMemory")):
        size.text = str(read_kib(size))
        size.attrib["unit"] = "KiB"
    ensure(domain, "currentMemory", domain.findtext("memory"), unit="KiB")
    ensure(domain, "vcpu", "1", placement="static")
    system = ensure(ensure(domain, "os"), "type", "hvm", arch="x86_64", machine="pc")
    system.set("machine", MACHINES.get(system.get("machine"), system.get("machine")))
    for event, action in EVENTS.items():
        ensure(domain, event, action)
    devices = ensure(domain, "devices")
    ensure(devices, "emulator", EMULATOR)
    for number, card in enumerate(devices.findall("interface")):
        ensure(card, "mac", address=f"52:54:00:{drawn[16 + number : 19 + number].hex(':')}")
    for disk in devices.findall("disk"):
        complete_disk(disk)
    refuse_same_targets(devices.findall("disk"))
    if libvirt_addresses.is_played(domain):
        libvirt_addresses.assign(domain)
    return domain


def complete_disk(disk):
    """Give a disk its defaults, and take from it what only a running one has."""
    disk.attrib = {"type": "file", "device": "disk", **disk.attrib}
    ensure(disk, "driver", name="qemu", type="raw")
    for target in disk.findall("target"):
        target.attrib.setdefault("bus", BUSES[target.get("dev")[:2]])
    if disk.get("device") == "cdrom":
        ensure(disk, "readonly")
    for source in disk.iter("source"):
        source.attrib.pop("index", None)
    remove_all(disk, "mirror")
    if not ensure(disk, "alias").get("name", "").startswith("ua-"):
        remove_all(disk, "alias")
    return disk


def refuse_same_targets(disks):
    paths = {}
    for disk in disks:
        target = find_target(disk)
        if target in paths:
            sources = f"'{paths[target]}' and '{find_path(disk)}'"
            raise libvirtError("XML_ERROR", f"target '{target}' duplicated for disk sources {sources}", "DOMAIN")
        paths[target] = find_path(disk)


def find_target(disk):
    return disk.find("target").get("dev")


def find_path(holder):
    """Return the path of a disk, a mirror or a backing store; nothing for an empty drive."""
    source = holder.find("source")
    return "" if source is None else source.get(PATH_ATTRIBUTES.get(holder.get("type", "file"), ""), "")


def format_domain(domain, *, is_secure=False, is_inactive=False, is_migratable=False):
    """Return a definition as virDomainGetXMLDesc does."""
    if is_inactive or is_migratable or (not is_secure and domain.find("devices/graphics[@passwd]") is not None):
        domain = copy.deepcopy(domain)
    for graphics in () if is_secure or is_migratable else domain.findall("devices/graphics"):
        graphics.attrib.pop("passwd", None)
    if is_inactive or is_migratable:
        domain.attrib.pop("id", None)
        remove_all(domain, "devices/disk/mirror")
        for target in domain.findall("devices/channel/target"):
            target.attrib.pop("state", None)
    if is_migratable:
        remove_all(domain, "devices/interface/alias")
    for disk in domain.findall("devices/disk") if is_migratable else ():
        complete_disk(disk)
    return write(domain)
