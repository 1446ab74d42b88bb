"""The devices of a definition in KubeVirt's words."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any
from xml.etree.ElementTree import Element

from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.tools.domain import find_attribute
from kvmha.tools.domain.disks import Disk, read_disk
from kvmha.tools.kubevirt.parts import describe_rest, pop, pop_all, pop_flag, take, to_label

# What KubeVirt has for every guest: the buses, a console, a screen (virtctl vnc), and the guest agent's channel.
NOT_NEEDED = (
    "emulator",
    "console[@type='pty']",
    "serial[@type='pty']",
    "audio",
    "redirdev[@type='spicevmc']",
    "input[@bus='ps2']",
    "channel[@type='spicevmc']",
    "channel/target[@name='org.qemu.guest_agent.0']/..",
)

CONTROLLERS = ("pci", "usb", "sata", "ide", "virtio-serial")

# Where a device is on this host, and what lies below a disk: its content is uploaded as one image.
NOT_NEEDED_IN_DEVICES = ("alias", "address", "backingStore")

DISK_KINDS = ("disk", "lun", "cdrom")
BUSES = {"virtio": "virtio", "sata": "sata", "scsi": "scsi", "usb": "usb", "ide": "sata"}
BUSES_BY_TARGET = {"vd": "virtio", "sd": "scsi", "ub": "usb", "xv": "xen", "fd": "fdc"}
CACHES = ("none", "writethrough", "writeback")
IO_MODES = ("native", "threads")
ERROR_POLICIES = ("stop", "ignore", "report", "enospace")

CARDS = ("virtio", "e1000", "e1000e", "igb", "ne2k_pci", "pcnet", "rtl8139")
NETWORKS = ("bridge", "network")
"""Types of an interface whose network has a name."""

BOOT_DEVICES = {"hd": "disk", "cdrom": "cdrom", "network": "interface"}
"""By libvirt's name, the kind of device of which the first one is meant."""

WATCHDOG_ACTIONS = ("poweroff", "reset", "shutdown")
SOUND_CARDS = ("ich9", "ac97")


class UploadedDisk(Record):
    """A disk whose content KubeVirt needs."""

    volume: str
    """The data volume that gets it."""
    source: tuple[str, ...]
    """What qemu-img reads it by: its name, its format, and further options. Empty if it cannot."""


class Devices:
    """The devices of one guest, with the networks and volumes that they use."""

    def __init__(self, name: str, boot: list[str], notes: list[str], sources: Mapping[str, tuple[str, ...]]) -> None:
        self.name = name
        self.notes = notes
        self._sources = sources
        # Each kind once: the number goes to its first device.
        self._boot = {BOOT_DEVICES.get(device, device): number for number, device in enumerate(boot, 1)}
        self.networks: list[dict[str, Any]] = []
        self.volumes: list[dict[str, Any]] = []
        self.uploads: list[UploadedDisk] = []

    def convert(self, devices: Element) -> dict[str, Any]:
        """Return KubeVirt's devices, and note what it has none for."""
        pop_all(devices, NOT_NEEDED)
        _take_all(devices, "controller", _is_provided)
        self._note_screen(devices)
        converted: dict[str, Any] = {
            # Otherwise KubeVirt adds a card on the network of its pods.
            "autoattachPodInterface": False,
            "disks": [self._convert_disk(disk) for disk in _take_all(devices, "disk", _has_medium)],
            "interfaces": [self._convert_card(card) for card in _take_all(devices, "interface", _has_network)],
            **self._convert_others(devices),
        }
        self.notes += describe_rest(devices, "")
        return {name: value for name, value in converted.items() if value != []}

    def _note_screen(self, devices: Element) -> None:
        """Take displays and video cards out: KubeVirt has one screen, behind the login to its cluster."""
        for display in _take_all(devices, "graphics", lambda _display: True):
            is_fixed = display.get("autoport") != "yes" and display.get("port", "-1") != "-1"
            if is_fixed or display.get("passwd") or display.get("type") != "vnc":
                self.notes.append(
                    f"graphics {display.get('type')}: reached by virtctl vnc, without its port or password"
                )
        for card in _take_all(devices, "video", lambda _card: True):
            model = find_attribute(card, "model", "type")
            if model not in ("", "vga", "cirrus", "bochs"):
                self.notes.append(f"video {model}: becomes KubeVirt's standard display")

    def _convert_disk(self, disk: Element) -> dict[str, Any]:
        defined = read_disk(disk)
        kind = disk.attrib.pop("device", "disk")
        device = pop(disk, "target", "dev")
        label = f"disk {device}"
        bus = pop(disk, "target", "bus") or BUSES_BY_TARGET.get(device[:2], "ide")
        options: dict[str, Any] = {"bus": BUSES.get(bus, "sata" if kind == "cdrom" else "virtio")}
        if options["bus"] != bus:
            self.notes.append(f"{label}: on {options['bus']} instead of {bus}")
        if pop_flag(disk, "readonly") and kind != "cdrom":
            options["readonly"] = True
        converted: dict[str, Any] = {"name": to_label(device), kind: options, **self._pop_boot_order(disk, kind)}
        for name, attribute, accepted in (
            ("cache", "cache", CACHES),
            ("io", "io", IO_MODES),
            ("errorPolicy", "error_policy", ERROR_POLICIES),
        ):
            value = pop(disk, "driver", attribute, accepted)
            if value:
                converted[name] = value
        serial = (take(disk, "serial").text or "").strip()
        if serial:
            converted["serial"] = serial
        if pop_flag(disk, "shareable"):
            converted["shareable"] = True
        self._add_volume(disk, defined, converted["name"], label)
        self._note_rest(disk, label)
        return converted

    def _add_volume(self, disk: Element, defined: Disk, name: str, label: str) -> None:
        volume = to_label(f"{self.name}-{name}")
        image = defined.image
        self.volumes.append({"name": name, "dataVolume": {"name": volume}})
        source = (image.path, image.image_format) if is_simple(defined) else self._sources.get(defined.target, ())
        self.uploads.append(UploadedDisk(volume=volume, source=source))
        if not source:
            layers = (
                (["encryption"] if image.encryption else []) + (["slice"] if image.slice else []) + [*image.unknown]
            )
            through = f", as the guest sees it through its {format_list(layers)}" if layers else ""
            self.notes.append(f"{label}: {image.label}: upload it yourself, to the data volume {volume}{through}")
        elif image.slice:
            self.notes.append(f"{label}: only its slice is uploaded")
        if any(each.encryption for each in defined.images):
            self.notes.append(
                f"{label}: its encryption is left out: the data volume, and the copy before it, are unencrypted"
            )
        for attribute in ("name", "type", "discard"):
            pop(disk, "driver", attribute)
        disk.attrib.pop("type", None)
        # The way to its content ends with the upload.
        pop_all(disk, ("auth", "encryption"))
        rest = take(disk, "source")
        pop_all(rest, ("auth", "encryption", "slices", "host", "config", "seclabel"))
        rest.attrib.clear()
        self.notes += describe_rest(rest, f"{label} source")

    def _convert_card(self, card: Element) -> dict[str, Any]:
        name = f"net{len(self.networks)}"
        kind = card.attrib.pop("type")
        source = pop(card, "source", kind)
        group = pop(card, "source", "portgroup")
        vlan = take(card, "vlan")
        tags = [tag.get("id", "") for tag in vlan.findall("tag")]
        # Cards that are apart here stay apart.
        network = to_label("-".join(filter(None, (source, group, *(("vlan", *tags) if tags else ())))))
        here = f"{kind} {source}{f', portgroup {group}' if group else ''}"
        if tags:
            here += f", {'a trunk of ' if vlan.get('trunk') == 'yes' or len(tags) > 1 else ''}VLAN {' '.join(tags)}"
        self.networks.append({"name": name, "multus": {"networkName": network}})
        self.notes.append(f"interface {name}: needs the NetworkAttachmentDefinition {network} (here: {here})")
        if card.find("model") is None:
            self.notes.append(f"interface {name}: becomes virtio, where libvirt chooses rtl8139")
        converted: dict[str, Any] = {"name": name, "bridge": {}, **self._pop_boot_order(card, "interface")}
        address = pop(card, "mac", "address")
        model = pop(card, "model", "type", CARDS)
        if address:
            converted["macAddress"] = address
        if model:
            converted["model"] = model
        pop_all(card, ("target",))
        pop(card, "source", "portid")
        self._note_rest(card, f"interface {name}")
        return converted

    def _convert_others(self, devices: Element) -> dict[str, Any]:
        """Return the devices of which a guest has at most one."""
        converted: dict[str, Any] = {}
        tablet = take(devices, "input[@type='tablet']")
        if tablet.attrib:
            converted["inputs"] = [{"name": "tablet", "type": "tablet", "bus": tablet.get("bus", "usb")}]
        random = take(devices, "rng")
        if random.attrib:
            converted["rng"] = {}
            source = (random.findtext("backend") or "").strip() or find_attribute(random, "backend", "model")
            if source not in ("/dev/random", "/dev/urandom", "random", "builtin"):
                self.notes.append(f"rng {source}: becomes the node's /dev/urandom")
        backend = take(take(devices, "tpm"), "backend")
        if backend.attrib:
            converted["tpm"] = {"persistent": True}
            if (backend.get("type"), backend.get("version", "2.0")) != ("emulator", "2.0"):
                self.notes.append(f"tpm {backend.get('version', backend.get('type'))}: becomes an emulated TPM 2.0")
            self.notes.append("tpm: begins empty; have the recovery keys of encrypted disks at hand")
        if take(devices, "memballoon").get("model") == "none":
            converted["autoattachMemBalloon"] = False
        for action in WATCHDOG_ACTIONS:
            if take(devices, f"watchdog[@model='i6300esb'][@action='{action}']").attrib:
                converted["watchdog"] = {"name": "watchdog", "i6300esb": {"action": action}}
        for model in SOUND_CARDS:
            if take(devices, f"sound[@model='{model}']").attrib:
                converted["sound"] = {"name": "sound", "model": model}
        return converted

    def _pop_boot_order(self, device: Element, kind: str) -> dict[str, int]:
        """Return the device's place in the boot order, if it has one."""
        order = pop(device, "boot", "order") or self._boot.pop(kind, "")
        return {"bootOrder": int(order)} if order else {}

    def _note_rest(self, device: Element, label: str) -> None:
        pop_all(device, NOT_NEEDED_IN_DEVICES)
        self.notes += describe_rest(device, label)


def _take_all(devices: Element, tag: str, is_convertible: Callable[[Element], bool]) -> list[Element]:
    """Take out the devices that KubeVirt has, and return them."""
    found = [device for device in devices.findall(tag) if is_convertible(device)]
    for device in found:
        devices.remove(device)
    return found


def is_simple(disk: Disk) -> bool:
    """Tell whether qemu-img reads a disk as its guest does, by its path and format alone."""
    return all(image.path and not (image.encryption or image.slice or image.unknown) for image in disk.images)


def _is_provided(controller: Element) -> bool:
    return controller.get("type") in CONTROLLERS or controller.get("model", "").startswith("virtio")


def _has_medium(disk: Element) -> bool:
    defined = read_disk(disk)
    return defined.device in DISK_KINDS and bool(defined.image.label or defined.image.servers)


def _has_network(card: Element) -> bool:
    return card.get("type") in NETWORKS
