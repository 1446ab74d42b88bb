"""The disks of a definition, each with all that lies between its storage and the guest.

From the storage upwards: a file, device, volume or network disk; a slice of it; encryption; the image's format; and
the chain of images that it stands on.
"""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number, parse_tree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from xml.etree.ElementTree import Element

PATH_ATTRIBUTES = {"file": "file", "block": "dev", "dir": "dir"}
"""By type of a disk, the attribute of its source that is a path of the node."""

KNOWN_IN_SOURCE = (
    "auth",
    "encryption",
    "host",
    "initiator",
    "slices",
    "seclabel",
    "privateData",
    "reservations",
    "config",
    "timeout",
    "readahead",
    "reconnect",
)
"""The elements of a source that are read here, or do not change which bytes the guest sees."""


class Secret(Record):
    """A secret of libvirt, named by its UUID or by what it is used for."""

    uuid: str = ""
    usage: str = ""
    usage_type: str = "volume"

    @property
    def label(self) -> str:
        """Its name for messages."""
        return self.uuid or f"for {self.usage}"


class Image(Record):
    """What a disk is written to, or one of the images below that."""

    kind: str = "file"
    """libvirt's word: file, block, dir, volume, network and others."""
    path: str = ""
    """Empty for what is not a path of the node, and for an empty drive."""
    image_format: str = "raw"
    """Empty for a volume whose format is not named: libvirt's versions differ in what they take then."""
    pool: str = ""
    volume: str = ""
    protocol: str = ""
    name: str = ""
    """Of a network disk its name there; of other kinds what their source has in the place of one."""
    servers: tuple[Mapping[str, str], ...] = ()
    config: str = ""
    """The configuration file of Ceph."""
    initiator: str = ""
    """The name by which an iSCSI target knows the guest."""
    user: str = ""
    password: Secret | None = None
    encryption: str = ""
    """The format in which QEMU encrypts it."""
    key: Secret | None = None
    slice: tuple[int, int] | None = None
    """Offset and size of the part that is used, in bytes."""
    unknown: tuple[str, ...] = ()
    """What else the definition says of the way to its bytes."""
    index: str = ""
    """Its number among the images of a running guest."""

    @property
    def label(self) -> str:
        """Its path, or what the definition has in the place of one; empty for an empty drive."""
        return self.path or "/".join(filter(None, (self.pool, self.volume, self.protocol, self.name)))

    @property
    def is_plain(self) -> bool:
        """Whether the guest sees the very bytes of the storage."""
        return self.image_format == "raw" and not (self.encryption or self.slice or self.unknown)


class Disk(Record):
    """A disk or drive of a guest."""

    target: str = ""
    image: Image
    device: str = "disk"
    chain: tuple[Image, ...] = ()
    """The images below, the nearest first, as far as the definition names them."""
    is_chain_whole: bool = False
    """The definition says that nothing lies below these. Otherwise the last image's header tells."""
    is_read_only: bool = False
    is_transient: bool = False
    """What the guest writes goes into a file of its own, and is dropped at its stop."""
    is_shareable: bool = False
    is_optional: bool = False
    """The guest is started without it where it is not there (startupPolicy)."""
    error_policy: str = ""
    """stop, report, ignore, enospace; empty for QEMU's default."""
    serial: str = ""
    """The serial number or WWN that the guest sees."""
    merges_into: str = ""
    """The label of the image into which a block commit is just writing the content, to go on from there."""
    names_owner: bool = False
    """The definition says who owns the image, or that libvirt leaves its owner alone."""

    @property
    def path(self) -> str:
        """The path of its image."""
        return self.image.path

    @property
    def images(self) -> tuple[Image, ...]:
        """Its image, and those below."""
        return (self.image, *self.chain)

    @property
    def is_drive(self) -> bool:
        """Whether its medium can be changed."""
        return self.device in ("cdrom", "floppy")

    @property
    def is_written(self) -> bool:
        """Whether the guest writes to its image."""
        return not (self.is_read_only or self.is_transient)


def parse_disks(xml: str) -> tuple[Disk, ...]:
    """Return the disks and drives of a definition or a status file, in its order. Raises DomainXmlError."""
    return read_disks(parse_tree(xml))


def parse_hard_disks(xml: str) -> dict[str, Disk]:
    """Return the disks without CD-ROM and floppy drives, by target. Raises DomainXmlError."""
    return {disk.target: disk for disk in parse_disks(xml) if disk.target and not disk.is_drive}


def parse_lasting_disks(xml: str) -> dict[str, Disk]:
    """Return those of them that are not transient, as ``qemu_process.parse_disks`` does. Raises DomainXmlError."""
    return {target: disk for target, disk in parse_hard_disks(xml).items() if not disk.is_transient}


def read_disks(domain: Element) -> tuple[Disk, ...]:
    """Return the disks and drives of a parsed definition."""
    has_label = any(label.get("type", "dynamic") != "dynamic" for label in domain.findall("seclabel[@model='dac']"))
    return tuple(read_disk(disk, names_owner=has_label) for disk in domain.findall("devices/disk"))


def read_disk(disk: Element, *, names_owner: bool = False) -> Disk:
    """Return the disk of an element."""
    chain = []
    below = disk.find("backingStore")
    while below is not None and below.find("source") is not None:
        chain.append(_read_image(below, find_attribute(below, "format", "type")))
        below = below.find("backingStore")
    merged = disk.find("mirror[@job='active-commit']")
    device = disk.get("device", "disk")
    return Disk(
        target=find_attribute(disk, "target", "dev"),
        image=_read_image(disk, find_attribute(disk, "driver", "type")),
        device=device,
        chain=tuple(chain),
        is_chain_whole=below is not None,
        is_read_only=device == "cdrom" or disk.find("readonly") is not None,
        is_transient=disk.find("transient") is not None,
        is_shareable=disk.find("shareable") is not None,
        is_optional=find_attribute(disk, "source", "startupPolicy") == "optional",
        error_policy=find_attribute(disk, "driver", "error_policy"),
        serial=disk.findtext("serial") or disk.findtext("wwn") or "",
        merges_into=_read_image(merged, "").label if merged is not None else "",
        names_owner=names_owner or disk.find("source/seclabel[@model='dac']") is not None,
    )


def _read_image(parent: Element, image_format: str) -> Image:
    kind = parent.get("type", "file")
    source = parent.find("source")
    image = Image(kind=kind, image_format=image_format or ("" if kind == "volume" else "raw"))
    if source is None:
        return image
    # Both stand in the source, or beside it as older definitions have them.
    auth, encryption = ([*source.findall(tag), *parent.findall(tag), None][0] for tag in ("auth", "encryption"))
    part = source.find("slices/slice")
    unknown = [f"<{child.tag}>" for child in source if child.tag not in KNOWN_IN_SOURCE]
    unknown += [name for name in ("fdgroup", "query") if source.get(name)] + (
        ["tls"] if source.get("tls") == "yes" else []
    )
    if encryption is not None:
        unknown += [f"encryption by {engine}" for engine in {encryption.get("engine", "qemu")} - {"qemu"}]
        image = image.replace(encryption=encryption.get("format", "default"), key=read_secret(encryption))
    if auth is not None:
        image = image.replace(user=auth.get("username", ""), password=read_secret(auth))
    return image.replace(
        path=source.get(PATH_ATTRIBUTES[kind], "") if kind in PATH_ATTRIBUTES else "",
        pool=source.get("pool", "") if kind == "volume" else "",
        volume=source.get("volume", "") if kind == "volume" else "",
        protocol=source.get("protocol", ""),
        name=source.get("name") or source.get("path") or source.get("namespace") or "",
        servers=tuple(dict(server.attrib) for server in source.findall("host")),
        config=find_attribute(source, "config", "file"),
        initiator=find_attribute(source, "initiator/iqn", "name"),
        slice=None if part is None else (parse_number(part.get("offset", "")), parse_number(part.get("size", ""))),
        unknown=tuple(unknown),
        index=source.get("index", ""),
    )


def read_secret(parent: Element) -> Secret | None:
    """Return the secret that an element such as ``encryption`` or ``auth`` names."""
    secret = parent.find("secret")
    if secret is None:
        return Secret(uuid=parent.get("secret", "").lower()) if parent.get("secret") else None
    return Secret(
        uuid=secret.get("uuid", "").lower(),
        usage=secret.get("usage", ""),
        usage_type="volume" if parent.tag == "encryption" else secret.get("type", ""),
    )
