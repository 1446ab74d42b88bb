"""The definition of a guest that comes from another hypervisor. Its hard disks have no sources yet."""

from __future__ import annotations

from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.policy.imports.foreign_machine import Card, Drive, Machine, PciAddress, printable
from kvmha.policy.networks.vlan_bridges import name_bridge
from kvmha.tools.domain import slot_numbers
from kvmha.tools.domain.proof_definition import AGENT


def name_machine_type(machine: Machine) -> str:
    """Return QEMU's name of a machine's chipset in its version."""
    family = "q35" if machine.chipset == "q35" else "i440fx"
    return f"pc-{family}-{machine.version}" if machine.version else machine.chipset


def render(machine: Machine, domain_type: str) -> str:
    """Return the definition of a machine that has its UUID and all its MAC addresses; its type is kvm or qemu."""
    domain = ElementTree.Element("domain", type=domain_type)
    for tag, text in (("name", machine.name), ("uuid", machine.uuid), ("genid", machine.genid)):
        if text:
            _add(domain, tag, text)
    _add(domain, "memory", machine.memory_mib, unit="MiB")
    _add(domain, "vcpu", machine.sockets * machine.cores, current=machine.vcpus or None)
    if machine.smbios:
        system = _add(_add(domain, "sysinfo", type="smbios"), "system")
        for name, value in machine.smbios.items():
            _add(system, "entry", value, name=name)
    _add_firmware(domain, machine)
    _add_processor(domain, machine)
    _Devices(_add(domain, "devices"), machine).add_all()
    if machine.has_native_hotplug:
        numbers = {str(index): bus.slot_number for index, bus in enumerate(machine.buses) if bus.slot_number}
        slot_numbers.add(domain, numbers)
    ElementTree.indent(domain)
    return ElementTree.tostring(domain, encoding="unicode") + "\n"


def _add(parent: Element, tag: str, text: object = "", /, **attributes: object) -> Element:
    given = {name: printable(str(value)) for name, value in attributes.items() if value is not None}
    element = ElementTree.SubElement(parent, tag, given)
    element.text = printable(str(text)) or None
    return element


def _add_firmware(domain: Element, machine: Machine) -> None:
    settings = _add(domain, "os", firmware="efi" if machine.is_uefi else None)
    _add(settings, "type", "hvm", arch="x86_64", machine=name_machine_type(machine))
    if machine.is_uefi:
        firmware = _add(settings, "firmware")
        for name, is_on in (("secure-boot", machine.has_secure_boot), ("enrolled-keys", machine.has_enrolled_keys)):
            _add(firmware, "feature", name=name, enabled="yes" if is_on else "no")
    if machine.smbios:
        _add(settings, "smbios", mode="sysinfo")


def _add_processor(domain: Element, machine: Machine) -> None:
    features = _add(domain, "features")
    if machine.has_acpi:
        _add(features, "acpi")
    _add(features, "apic")
    if machine.has_secure_boot:
        _add(features, "smm", state="on")
    processor = _add(domain, "cpu", mode="host-model")
    if machine.cores > 1 or machine.sockets > 1:
        _add(processor, "topology", sockets=machine.sockets, cores=machine.cores, threads=1)
    clock = _add(domain, "clock", offset="localtime" if machine.has_local_time else "utc")
    _add(clock, "timer", name="rtc", tickpolicy="catchup")
    # A guest that sleeps is no use to a cluster.
    power = _add(domain, "pm")
    for name in ("suspend-to-mem", "suspend-to-disk"):
        _add(power, name, enabled="no")


class _Devices:
    def __init__(self, devices: Element, machine: Machine) -> None:
        self._devices = devices
        self._machine = machine
        self._indexes = {bus.name: index for index, bus in enumerate(machine.buses)}

    def add_all(self) -> None:
        machine = self._machine
        for drive in machine.drives:
            self._add_drive(drive)
        for index, bus in enumerate(machine.buses):
            self._add_device("controller", bus.address, type="pci", index=index, model=bus.model)
        for each in machine.controllers:
            self._add_device("controller", each.address, type=each.kind, index=each.index, model=each.model or None)
        for card in machine.cards:
            self._add_card(card)
        # kvmha guest console needs one.
        for port in machine.serial_ports or (0,):
            _add(_add(self._devices, "serial", type="pty"), "target", port=port)
        if machine.tpm_version:
            tpm = _add(self._devices, "tpm", model="tpm-tis")
            _add(tpm, "backend", type="emulator", version=machine.tpm_version, persistent_state="yes")
        self._add_others()

    def _add_device(self, tag: str, address: PciAddress | None, **attributes: object) -> Element:
        device = _add(self._devices, tag, **attributes)
        if address is not None:
            # libvirt marks the first function of a slot as one of several by itself.
            numbers = {"bus": self._indexes[address.bus], "slot": address.slot, "function": address.function}
            _add(device, "address", type="pci", domain="0x0000", **{k: f"{v:#04x}" for k, v in numbers.items()})
        return device

    def _add_drive(self, drive: Drive) -> None:
        disk = self._add_device("disk", drive.address, type="file", device="cdrom" if drive.is_cdrom else "disk")
        _add(disk, "target", dev=drive.target, bus=drive.bus, rotation_rate=1 if drive.is_ssd else None)
        if drive.bus != "virtio":
            _add(disk, "address", type="drive", **dict(zip(("controller", "bus", "target", "unit"), drive.place)))
        for name, value in drive.labels.items():
            _add(disk, name, value)
        if drive.is_cdrom:
            _add(disk, "readonly")
        if drive.boot:
            _add(disk, "boot", order=drive.boot)

    def _add_card(self, card: Card) -> None:
        interface = self._add_device("interface", card.address, type="bridge")
        _add(interface, "mac", address=card.mac)
        _add(interface, "source", bridge=name_bridge(card.network, card.vlan if card.has_vlan_bridge else 0))
        _add(interface, "model", type=card.model)
        if card.is_on_open_vswitch:
            _add(interface, "virtualport", type="openvswitch")
        if (card.vlan or card.trunks) and not card.has_vlan_bridge:
            vlan = _add(interface, "vlan", trunk="yes" if card.trunks else None)
            for tag in dict.fromkeys(filter(None, (card.vlan, *card.trunks))):
                _add(vlan, "tag", id=tag, nativeMode="untagged" if card.trunks and tag == card.vlan else None)
        if card.is_down:
            _add(interface, "link", state="down")
        if card.boot:
            _add(interface, "boot", order=card.boot)

    def _add_others(self) -> None:
        machine = self._machine
        places = self._machine.devices
        if "agent" in places:
            self._add_device("controller", places["agent"], type="virtio-serial", index=0)
            _add(_add(self._devices, "channel", type="unix"), "target", type="virtio", name=AGENT)
        if "tablet" in places:
            _add(self._devices, "input", type="tablet", bus="usb")
        if "video" in places:
            _add(_add(self._devices, "graphics", type="vnc"), "listen", type="none")
            _add(self._add_device("video", places["video"]), "model", type=machine.video)
        if "rng" in places:
            _add(self._add_device("rng", places["rng"], model="virtio"), "backend", "/dev/urandom", model="random")
        if "watchdog" in places:
            self._add_device("watchdog", places["watchdog"], model="i6300esb", action=machine.watchdog_action)
        self._add_device("memballoon", places.get("balloon"), model="virtio" if "balloon" in places else "none")
