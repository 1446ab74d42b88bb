"""The disks that a guest writes alone, and the file systems that they are on. No file system is touched."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.record import Record
from kvmha.tools import mountinfo
from kvmha.tools.mountinfo import Mount

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

POOL_FOLDERS = ("/run/libvirt/storage", "/etc/libvirt/storage")
"""Where libvirt has the definitions of pools that are active, and of those that are persistent."""


class WrittenDisk(Record):
    """A disk that no other guest may open."""

    target: str
    path: str
    """Empty for a disk that is not a path of this node."""
    mount: Mount | None
    protocol: str
    name: str
    """Of a disk that QEMU reaches by a protocol, its name there."""
    image_format: str
    names_chain: bool
    """The definition says what the image stands on."""
    names_owner: bool
    """The definition says who owns it, or that libvirt leaves its owner alone."""

    @property
    def is_on_server(self) -> bool:
        """Whether it is a file of a server."""
        return self.mount is not None and self.mount.may_hang


def find_written_disks(host: Host, xml: str) -> tuple[WrittenDisk, ...]:
    """Return these disks of a well-formed definition, or of libvirt's status file."""
    root = ElementTree.fromstring(xml)
    domain = root if root.tag == "domain" else root.find("domain")
    if domain is None:
        return ()
    has_label = any(label.get("type", "dynamic") != "dynamic" for label in domain.findall("seclabel[@model='dac']"))
    mounts, disks = mountinfo.read(host), []
    for disk in domain.findall("devices/disk"):
        source, target, driver = disk.find("source"), disk.find("target"), disk.find("driver")
        is_alone = all(disk.find(tag) is None for tag in ("readonly", "shareable", "transient"))
        if source is None or target is None or not is_alone or disk.get("device") == "cdrom":
            continue
        path = source.get("file") or source.get("dev") or _volume_path(host, source)
        disks.append(
            WrittenDisk(
                target=target.get("dev", ""),
                path=path,
                mount=mountinfo.resolve_path(host, path, mounts)[1] if path else None,
                protocol=source.get("protocol", ""),
                name=source.get("name", ""),
                image_format=driver.get("type", "raw") if driver is not None else "raw",
                names_chain=disk.find("backingStore") is not None,
                names_owner=has_label or source.find("seclabel[@model='dac']") is not None,
            )
        )
    return tuple(disks)


def _volume_path(host: Host, source: ElementTree.Element) -> str:
    """Return the file that is a volume of a pool of files; empty for any other source."""
    for folder in POOL_FOLDERS if source.get("pool") else ():
        try:
            pool = next(ElementTree.fromstring(host.read(f"{folder}/{source.get('pool')}.xml")).iter("pool"))
        except (OSError, ElementTree.ParseError, StopIteration):
            continue
        if pool.get("type") in ("dir", "fs", "netfs"):
            return f"{(pool.findtext('target/path') or '').rstrip('/')}/{source.get('volume')}"
    return ""
