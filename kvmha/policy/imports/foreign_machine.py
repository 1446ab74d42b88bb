"""A guest of another hypervisor, as the readers of its files describe it, and what all of these readers need.

Invariant: whatever a file says is in the description, or is named in its ``left_out`` or ``changed``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from kvmha.record import Record

MOST_MEMORY_MIB = 1 << 26
MOST_VCPUS = 4096
MOST_BYTES = 1 << 50

# As in network= of a restore.
ANY_NETWORK = "*"
NO_NETWORK = "none"

ANY_DISK = "*"
"""In a boot order: the hard disks that it does not name."""

AS_THE_SOURCE_SAYS = "as the source says"

UUID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"


class SourceError(ValueError):
    """A guest cannot be imported; the message names the key or the file."""


class PciAddress(Record):
    """Where a device is plugged in."""

    bus: str
    """The name of one of the machine's buses."""
    slot: int
    function: int = 0


class PciBus(Record):
    """A root, port or bridge, with libvirt's name of its model."""

    name: str
    model: str
    address: PciAddress | None = None
    slot_number: int = 0
    """The number that a port shows of its slot; Linux calls the card in it ens192 for 192."""


class Controller(Record):
    """A controller of disks, or of USB, with libvirt's words for its kind and model."""

    kind: str
    index: int
    model: str = ""
    address: PciAddress | None = None


class Drive(Record):
    """A hard disk, or an empty CD drive."""

    key: str
    """What its old hypervisor calls it: scsi0, or scsi0:1."""
    bus: str
    place: tuple[int, int, int, int] = (0, 0, 0, 0)
    """Controller, bus, target and unit; a disk on virtio has an ``address`` instead."""
    address: PciAddress | None = None
    target: str = ""
    is_cdrom: bool = False
    volume: str = ""
    """The file or volume with its data; empty for a disk that has none yet."""
    image_format: str = "raw"
    size: int = 0
    """Bytes, if the configuration tells them."""
    boot: int = 0
    labels: Mapping[str, str] = {}
    """Its serial, wwn, vendor and product."""
    is_ssd: bool = False
    is_backed_up: bool = True


class Card(Record):
    """A network card."""

    key: str
    model: str
    mac: str = ""
    network: str = ""
    """Its bridge or port group; after ``connect_cards`` a bridge of the nodes."""
    vlan: int = 0
    trunks: tuple[int, ...] = ()
    is_down: bool = False
    address: PciAddress | None = None
    slot_number: int = 0
    boot: int = 0
    is_on_open_vswitch: bool = False
    has_vlan_bridge: bool = False
    """libvirt cannot set its tag, so it is on the bridge of its VLAN."""


class Machine(Record):
    """A whole guest."""

    name: str
    memory_mib: int
    sockets: int = 1
    cores: int = 1
    vcpus: int = 0
    """Those that are plugged in; 0 for all."""
    cpu: str = ""
    """Its processor as the field cpu would name it; empty for that of its host."""
    chipset: str = "q35"
    version: str = ""
    """Of QEMU's machine type; empty for the newest."""
    uuid: str = ""
    genid: str = ""
    smbios: Mapping[str, str] = {}
    maker: str = ""
    """The hypervisor that wrote its files, if that is not the one whose format they have."""
    system: str = ""
    """Its operating system, in the words of the source."""
    is_windows: bool = False
    has_local_time: bool = False
    has_acpi: bool = True
    has_native_hotplug: bool = False
    """PCI Express itself plugs devices in, and not ACPI: Linux names cards differently then."""
    is_uefi: bool = False
    is_firmware_named: bool = True
    firmware_reason: str = AS_THE_SOURCE_SAYS
    """Empty if its format has not even a default."""
    has_secure_boot: bool = False
    has_enrolled_keys: bool = False
    variables: Drive | None = None
    tpm_version: str = ""
    tpm_state: Drive | None = None
    buses: tuple[PciBus, ...] = ()
    controllers: tuple[Controller, ...] = ()
    drives: tuple[Drive, ...] = ()
    cards: tuple[Card, ...] = ()
    """In the order in which the guest finds them."""
    cards_reason: str = "at their old PCI addresses"
    are_cards_guessed: bool = False
    boot_order: tuple[str, ...] = ()
    """Keys of drives and cards, and ANY_DISK."""
    boot_reason: str = ""
    devices: Mapping[str, PciAddress | None] = {}
    """Those that it has of video, balloon, agent, rng, watchdog and tablet; None leaves the address to libvirt."""
    video: str = "vga"
    watchdog_action: str = "reset"
    serial_ports: tuple[int, ...] = ()
    snapshots: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()

    @property
    def disks(self) -> tuple[Drive, ...]:
        """Its hard disks."""
        return tuple(drive for drive in self.drives if not drive.is_cdrom)

    def with_notes(self, *, left_out: Iterable[str] = (), changed: Iterable[str] = ()) -> Machine:
        """Return the same with more that is left out or changed."""
        return self.replace(left_out=(*self.left_out, *left_out), changed=(*self.changed, *changed))


def with_uefi(machine: Machine, *, is_secure: bool) -> Machine:
    """Return a machine with UEFI, and without its variables."""
    machine = machine.replace(is_uefi=True, has_secure_boot=is_secure, has_enrolled_keys=is_secure)
    return machine.with_notes(left_out=["its UEFI variables"])


def with_boot_order(machine: Machine, keys: Iterable[str]) -> Machine:
    """Return a machine whose drives and cards have their places in this order; keys that it has not are dropped."""
    known = {ANY_DISK, *(drive.key for drive in machine.drives), *(card.key for card in machine.cards)}
    order = tuple(dict.fromkeys(key for key in keys if key in known))
    others = [drive.key for drive in machine.disks if drive.key not in order]
    devices: list[str] = []
    for key in order:
        devices += others if key == ANY_DISK else [key]
    places = {key: place for place, key in enumerate(devices, 1)}
    return machine.replace(
        drives=tuple(drive.replace(boot=places.get(drive.key, 0)) for drive in machine.drives),
        cards=tuple(card.replace(boot=places.get(card.key, 0)) for card in machine.cards),
        boot_order=order,
    )


def decode_text(content: bytes, declared: str = "") -> str:
    """Return the text of a file with the line ends of Unix. It is UTF-8 unless it has ``declared`` another encoding.

    Raises SourceError.
    """
    remedy = "save the file as UTF-8" + (", and name that as its encoding" if declared else "")
    if b"\0" in content[:4]:
        raise SourceError(f"UTF-16, or no text ({remedy})")
    try:
        text = content.decode(declared or "utf-8")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise SourceError(f"line {line}: not {declared or 'UTF-8'} ({remedy})") from None
    except (LookupError, ValueError):
        raise SourceError(f"unknown encoding: {declared} ({remedy})") from None
    return re.sub(r"\r+\n?", "\n", text).lstrip("\ufeff").rstrip("\0\x1a")


def printable(text: str) -> str:
    """Return a text without what a terminal would obey, or XML cannot hold."""
    return "".join(sign if sign.isprintable() else "?" for sign in text)


def not_valid(key: str, value: str, expected: str) -> SourceError:
    """Return the error for a value."""
    return SourceError(f'{key}: not valid: "{value[:80]}" (expected {expected})')


def parse_number(key: str, text: str, least: int, most: int) -> int:
    """Return a whole number within limits. Raises SourceError."""
    if not re.fullmatch(r"-?[0-9]{1,20}", text.strip()) or not least <= int(text) <= most:
        raise not_valid(key, text, f"a number from {least} to {most}")
    return int(text)


def parse_boolean(key: str, text: str) -> bool:
    """Return a switch. Raises SourceError."""
    if text.lower() not in ("1", "on", "yes", "true", "0", "off", "no", "false"):
        raise not_valid(key, text, "1 or 0, true or false")
    return text.lower() in ("1", "on", "yes", "true")


def parse_mac(key: str, text: str) -> str:
    """Return a MAC address as libvirt writes it; nothing for none. Raises SourceError."""
    mac = text.lower().replace("-", ":")
    if mac and not re.fullmatch(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}", mac):
        raise not_valid(key, text, "a MAC address, such as 52:54:00:12:34:56")
    return mac


def with_targets(drives: Sequence[Drive], prefix: str = "") -> tuple[Drive, ...]:
    """Return the drives with libvirt's names; those of hard disks come first, and begin with ``prefix`` if given."""
    counts = dict[str, int]()
    targets = {}
    for drive in sorted(drives, key=lambda drive: drive.is_cdrom):
        own = (not drive.is_cdrom and prefix) or {"virtio": "vd", "ide": "hd"}.get(drive.bus, "sd")
        number = counts[own] = counts.get(own, 0) + 1
        letters = ""
        while number:
            number, rest = divmod(number - 1, 26)
            letters = chr(ord("a") + rest) + letters
        targets[drive.key] = own + letters
    return tuple(drive.replace(target=targets[drive.key]) for drive in drives)


def connect_cards(machine: Machine, networks: Mapping[str, str]) -> Machine:
    """Return a machine whose cards are on bridges of the nodes. Raises SourceError.

    ``networks`` has these by the old network, by ANY_NETWORK, or by ``vmbr0.20`` for a bridge that is VLAN 20 itself.
    A network that is not in it keeps its name.
    """
    known = [name for card in machine.cards for name in (card.network, *([_name_vlan(card)] if card.vlan else []))]
    for name in sorted(networks.keys() - {ANY_NETWORK, *known}):
        raise SourceError(f"network: no interface is on {name} (networks: {', '.join(dict.fromkeys(known)) or 'none'})")
    cards = []
    left_out = []
    changed = []
    for card in machine.cards:
        is_untagged = bool(card.vlan) and _name_vlan(card) in networks
        old = _name_vlan(card) if is_untagged else card.network
        bridge = networks.get(old, networks.get(ANY_NETWORK, old))
        if bridge == NO_NETWORK:
            left_out.append(f"{card.key} (as network= says)")
            continue
        if not re.fullmatch(r"[\w.-]{1,15}", bridge, re.ASCII):
            example = f'network="{old}:br0"' if old else "network=br0"
            problem = f"is on {old}, which is not a bridge's name" if old else "has no bridge"
            raise SourceError(f"{card.key}: {problem} (choose a bridge, such as {example})")
        if is_untagged:
            lost = "a tag or trunks" if card.trunks else "a tag"
            changed.append(f"{card.key}: on {bridge} without {lost}, was on {old}")
        elif bridge != old:
            changed.append(f"{card.key}: on {bridge}, was on {old or 'no bridge'}")
        moved = card.replace(network=bridge)
        cards.append(moved.replace(vlan=0, trunks=()) if is_untagged else moved)
    return machine.replace(cards=tuple(cards)).with_notes(left_out=left_out, changed=changed)


def _name_vlan(card: Card) -> str:
    return f"{card.network}.{card.vlan}"
