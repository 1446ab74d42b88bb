"""What a node must have before libvirt can start a guest there: files, devices, links, pools, secrets, networks.

A file is found by its kind and not by its element: every absolute path of a definition counts, unless it is known to be
the guest's own text, or to be made by the start.
"""

from __future__ import annotations

import re

from kvmha.record import Record
from kvmha.tools.domain import QEMU_ARGUMENTS, parse_tree
from kvmha.tools.domain.disks import Image, Secret, read_disks, read_secret
from kvmha.tools.domain.host_devices import UsbDevice, list_device_paths, list_usb_devices

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from xml.etree.ElementTree import Element

NO_HOST_PATHS = (
    "metadata",
    "title",
    "description",
    "resource",
    "seclabel",
    "cmdline",
    "root",
    "init",
    "initarg",
    "initdir",
    "initenv",
    "oemStrings",
    "bios",
    "system",
    "baseBoard",
    "chassis",
    "target",
    "alias",
)
"""Elements whose texts are for people or for the guest."""

MADE_BY_START = (
    "os/nvram",
    "devices/*/log",
    "devices/graphics/listen",
    "devices/audio",
    "devices/interface/backend",
    "devices/tpm/backend[@type='emulator']",
    "devices/memory/source",
    "devices/*/source[@mode='bind']",
    "devices/*/source[@mode='server']",
    "devices/*/backend/source[@mode='bind']",
    "devices/*[@type='file']/source",
    "devices/*[@type='pty']",
    "devices/*[@type='pipe']",
    "devices/*/source[reconnect]",
)
"""Elements whose files libvirt or QEMU makes, or does without."""

FILE_OPTIONS = ("-bios", "-kernel", "-initrd", "-dtb", "-pflash", "-cdrom", "-hda", "-hdb", "-option-rom")
"""Options of QEMU whose value is a file that it reads."""

FILE_VALUE = re.compile(r"""(?:^|[,{])\s*"?(?:file|filename|romfile|file\.filename)"?[=:]\s*"?(/(?:[^,"]|,,)*)""")
"""A file among the values of any other option, in either of QEMU's notations."""

ELSEWHERE = re.compile(r"^/dev/drbd|/channel/(target/)?domain-")
"""Paths that a replica brings, and those that libvirt generates at each start."""


class StartNeeds(Record):
    """Each is named once, in the definition's order."""

    files: tuple[str, ...] = ()
    """Files, folders and devices. Those of DRBD are left out: they are there where a replica is up."""
    links: tuple[str, ...] = ()
    """Bridges, and the cards below a macvtap."""
    pools: tuple[str, ...] = ()
    volumes: tuple[Image, ...] = ()
    secrets: tuple[Secret, ...] = ()
    networks: tuple[str, ...] = ()
    filters: tuple[str, ...] = ()
    usb_devices: tuple[UsbDevice, ...] = ()

    @property
    def needs_libvirt(self) -> bool:
        """Whether any of it is an object that libvirt keeps."""
        return bool(self.pools or self.secrets or self.networks or self.filters)


def parse_start_needs(xml: str) -> StartNeeds:
    """Return what a definition needs for its start. Raises DomainXmlError."""
    domain = parse_tree(xml)
    images = [image for disk in read_disks(domain) if not disk.is_optional for image in disk.images]
    paths = [path for image in images for path in (image.path, image.config)]
    paths += [*_host_paths(domain), *_argument_files(domain)]
    paths += list_device_paths(domain)
    secrets = (read_secret(parent) for tag in ("auth", "encryption") for parent in domain.findall(f"devices//{tag}"))
    return StartNeeds(
        files=_unique(path for path in paths if path.startswith("/") and not ELSEWHERE.search(path)),
        links=_unique(
            source.get(name, "")
            for kind, name in (("bridge", "bridge"), ("direct", "dev"))
            for source in domain.findall(f"devices/interface[@type='{kind}']/source")
        ),
        pools=_unique(image.pool for image in images),
        volumes=tuple(image for image in images if image.volume),
        secrets=tuple(dict.fromkeys(filter(None, secrets))),
        networks=_unique(
            each.get("network", "") for each in domain.findall("devices/interface[@type='network']/source")
        ),
        filters=_unique(each.get("filter", "") for each in domain.findall("devices/interface/filterref")),
        usb_devices=tuple(list_usb_devices(domain)),
    )


def _unique(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, names)))


def _host_paths(domain: Element) -> Iterator[str]:
    """Yield the texts and attributes that may be files of the node, outside of disks and QEMU's arguments."""
    skipped = {element for path in ("devices/disk", *MADE_BY_START) for element in domain.findall(path)}
    # The type file is that of a character device's output, and of a file system's image.
    skipped -= set(domain.findall("devices/filesystem/source"))
    waiting = [domain]
    while waiting:
        element = waiting.pop()
        if element in skipped or element.tag in NO_HOST_PATHS or element.tag.startswith("{"):
            continue
        if element.tag != "entry":
            yield (element.text or "").strip()
        yield from (value for name, value in element.attrib.items() if name != "name" and not _is_made(element, name))
        waiting += reversed(element)


def _is_made(element: Element, attribute: str) -> bool:
    return attribute in ("tty", "passwd") or (element.tag, attribute) == ("graphics", "socket")


def _argument_files(domain: Element) -> Iterator[str]:
    words = [argument.get("value", "") for argument in domain.findall(QEMU_ARGUMENTS)]
    for option, value in zip(words, words[1:]):
        if option in FILE_OPTIONS:
            yield value.partition(",")[0]
        elif option != "-trace" and "filter-dump" not in value:
            yield from (path.replace(",,", ",") for path in FILE_VALUE.findall(value))
