"""What a definition claims for its guest alone, by the names that stand in it."""

from __future__ import annotations

import posixpath

from kvmha.policy.guest_claims import ADDRESS, ON_NODE, READS, SHARES, STANDS_ON, WRITES, Claim
from kvmha.tools.domain import find_attribute, parse_nvram, parse_tree
from kvmha.tools.domain.needs import find_host_devices

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from xml.etree.ElementTree import Element

    from kvmha.tools.domain.disks import Disk, Image

AUTOMATIC_LINKS = ("vnet", "vif", "macvtap", "macvlan")
"""Names of links that begin so are chosen anew by libvirt at each start."""

ON_NODE_PATHS = (
    ("devices/*[@type='dev']/source", "path", "the device"),
    ("devices/tpm/backend[@type='passthrough']/device", "path", "the TPM"),
    ("devices/*[@type='unix']/source[@mode='bind']", "path", "the socket"),
    ("devices/interface/source[@mode='server']", "path", "the socket"),
    ("devices/graphics/listen", "socket", "the socket"),
    ("devices/*[@type='tcp']/source[@mode='bind']", "service", "port"),
    ("devices/interface[@type='server']/source", "port", "port"),
    ("devices/interface[@type='direct']/source[@mode='passthrough']", "dev", "the card"),
    ("devices/vsock/cid[@auto='no']", "address", "the vsock address"),
)
"""Element, attribute and name of what a node has only once."""


def disk_claims(disks: Iterable[Disk]) -> Iterator[Claim]:
    """Yield the claims of disks and of the images below them."""
    for disk in disks:
        use = (SHARES if disk.is_shareable else WRITES) if disk.is_written else READS
        for image in disk.images:
            if image.label:
                start, size = image.slice or (0, 0)
                yield Claim(
                    use=use if image is disk.image and not disk.is_transient else STANDS_ON,
                    label=disk.image.label, keys=tuple(_keys(image)), start=start, end=start + size,
                )  # fmt: skip


def _keys(image: Image) -> Iterator[str]:
    if image.path:
        yield posixpath.normpath(image.path)
    if image.path.startswith("/dev/rbd/"):
        yield f"rbd {image.path.removeprefix('/dev/rbd/')}"
    if image.volume:
        yield f"volume {image.pool}/{image.volume}"
    elif image.protocol in ("rbd", "iscsi", "gluster"):
        # Their names hold on each of several servers.
        yield f"{image.protocol} {image.name}"
    elif not image.path:
        yield f"{image.label} {[sorted(server.items()) for server in image.servers]}"


def other_claims(xml: str, *, is_running: bool = False) -> Iterator[Claim]:
    """Yield the claims beside those of disks. A guest that ``is_running`` has also the ports that libvirt gave it."""
    domain = parse_tree(xml)
    for path in filter(None, (parse_nvram(xml), find_attribute(domain, "devices/tpm/backend/source", "path"))):
        yield Claim(use=WRITES, label=path, keys=(posixpath.normpath(path),))
    for mac in domain.findall("devices/interface/mac[@address]"):
        address = ":".join(part.zfill(2) for part in mac.get("address", "").lower().split(":"))
        yield Claim(use=ADDRESS, label=f"MAC address {address}", keys=(address,))
    for label in dict.fromkeys(_on_node(domain, is_running)):
        yield Claim(use=ON_NODE, label=label, keys=(label,))


def _on_node(domain: Element, is_running: bool) -> Iterator[str]:
    for display in domain.findall("devices/graphics"):
        is_fixed = is_running or display.get("autoport") != "yes"
        for name in ("port", "tlsPort", "websocket") if is_fixed else ("websocket",):
            if display.get(name, "").isdecimal() and int(display.get(name, "")):
                yield f"port {int(display.get(name, ''))}"
    for path, attribute, noun in ON_NODE_PATHS:
        values = (element.get(attribute, "") for element in domain.findall(path))
        # libvirt replaces its own paths at each start.
        yield from (f"{noun} {value}" for value in values if value and "/domain-" not in value and value != "/dev/null")
    for target in domain.findall("devices/interface/target[@dev]"):
        if not target.get("dev", "").startswith(AUTOMATIC_LINKS):
            yield f"the link {target.get('dev')}"
    yield from (f"the device {name}" for name in find_host_devices(domain))
    for source in domain.findall("devices/hostdev[@type='scsi']/source[adapter]"):
        address = ":".join(find_attribute(source, "address", name) for name in ("bus", "target", "unit"))
        if domain.find("devices/hostdev[@type='scsi']/shareable") is None:
            yield f"the device {find_attribute(source, 'adapter', 'name')}:{address}"
