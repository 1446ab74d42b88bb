"""Read the configuration of a guest of Proxmox into the machine that the guest knows."""

from __future__ import annotations

import base64
import re
from urllib.parse import unquote

from kvmha.policy.imports.foreign_machine import (
    ANY_DISK,
    AS_THE_SOURCE_SAYS,
    MOST_MEMORY_MIB,
    MOST_VCPUS,
    UUID,
    Card,
    Controller,
    Drive,
    Machine,
    PciAddress,
    SourceError,
    not_valid,
    parse_boolean,
    parse_mac,
    parse_number,
    with_boot_order,
    with_targets,
)
from kvmha.tools.proxmox import pci_layout
from kvmha.tools.proxmox.conf_file import ConfFile

REFUSED = {
    "lock": "a Proxmox task works on the guest, or it is suspended (wait for the task or resume it, then shut it down)",
    "vmstate": "it is suspended (resume it, and shut it down)",
    "amd-sev": "a guest with encrypted memory cannot migrate (remove this setting, then import it again)",
    "intel-tdx": "a guest with encrypted memory cannot migrate (remove this setting, then import it again)",
}

DRIVES = {"ide": 4, "scsi": 31, "virtio": 16, "sata": 6}
"""How many a guest can have of each, in the order in which Proxmox looks for one to boot from."""

SCSI_MODELS = {
    "lsi": "lsilogic",
    "lsi53c810": "lsilogic",
    "megasas": "lsisas1078",
    "pvscsi": "vmpvscsi",
    "virtio-scsi-pci": "virtio-scsi",
    "virtio-scsi-single": "virtio-scsi",
}

CARD_MODELS = (
    "virtio",
    "e1000",
    "e1000e",
    "e1000-82540em",
    "e1000-82544gc",
    "e1000-82545em",
    "vmxnet3",
    "rtl8139",
    "pcnet",
    "ne2k_pci",
    "i82551",
    "i82557b",
    "i82559er",
)

VIDEO_MODELS = {"std": "vga", "cirrus": "cirrus", "vmware": "vmvga", "virtio": "virtio"}

SMBIOS = ("manufacturer", "product", "version", "serial", "sku", "family")

VOLUME = r"[A-Za-z][\w.-]*:[^/].*"


def parse(content: bytes, default_name: str) -> Machine:
    """Return the machine of a .conf file. Raises SourceError."""
    conf = ConfFile(content)
    for key in (key for key in REFUSED if key in conf):
        raise SourceError(f"{key}: {REFUSED[key]}")
    if (arch := conf.take("arch", "x86_64")) != "x86_64":
        raise not_valid("arch", arch, "x86_64")
    memory = conf.take_options("memory", "current").pop("current", "512")
    machine = Machine(
        name=conf.take("name", default_name),
        memory_mib=parse_number("memory", memory, 16, MOST_MEMORY_MIB),
        has_acpi=conf.take_switch("acpi", default=True),
        snapshots=tuple(conf.snapshots),
    )
    on_ports = [number for key, number in conf.list_numbered("hostpci", 16) if "pcie=1" in conf.peek(key)]
    on_ports = [] if conf.peek("ostype") == "win7" else on_ports
    for read in (
        _read_chipset,
        _read_cpu,
        _read_identity,
        _read_firmware,
        _read_drives,
        _read_cards,
        _read_boot_order,
        _read_devices,
    ):
        machine = read(conf, machine)
    for key, *values in (("numa", "0"), ("onboot", "0"), ("template", "0"), ("protection", "0"), ("kvm", "1")):
        conf.take_if(key, *values)
    if conf.snapshots:
        conf.take("parent")
    used = {each.address.bus for each in machine.controllers if each.address}
    buses = pci_layout.list_buses(machine.chipset, used, on_ports)
    return machine.replace(buses=buses).with_notes(left_out=conf.list_left_out())


def _read_chipset(conf: ConfFile, machine: Machine) -> Machine:
    text = conf.take_options("machine", "type").pop("type", "pc")
    system = conf.take("ostype")
    match = re.fullmatch(r"(pc|q35)|pc(-i440fx|-q35)?-([0-9]{1,3}\.[0-9]{1,3})(\.[0-9]+)?(\+pve[0-9]+)?(\.pxe)?", text)
    if match is None:
        raise not_valid("machine", text, "pc, q35, or one of their versions")
    created = re.search(r"creation-qemu=([0-9]{1,3})\.([0-9]{1,3})", conf.take("meta"))
    made_by = (int(created[1]), int(created[2])) if created else (0, 0)
    chipset = "q35" if "q35" in text else "pc"
    version = match[3] or ""
    is_windows = system.startswith("w")
    if is_windows and not version:
        # Proxmox never gives Windows a newer machine by itself.
        version = ".".join(map(str, made_by)) if made_by >= (9, 1) else "5.1"
    return machine.replace(
        chipset=chipset,
        version=version,
        is_windows=is_windows,
        has_native_hotplug=(chipset, system, version) == ("q35", "l26", "") and made_by < (6, 1),
        has_local_time=conf.take_switch("localtime", default=is_windows),
    )


def _read_cpu(conf: ConfFile, machine: Machine) -> Machine:
    sockets = parse_number("sockets", conf.take("sockets", conf.take("smp", "1")), 1, MOST_VCPUS)
    cores = parse_number("cores", conf.take("cores", "1"), 1, MOST_VCPUS // sockets)
    vcpus = parse_number("vcpus", conf.take("vcpus", "0"), 0, sockets * cores)
    options = conf.take_options("cpu", "cputype")
    model = options.pop("cputype", "kvm64")
    flags = [flag for flag in options.pop("flags", "").split(";") if flag]
    of_hyperv = [flag for flag in flags if flag[1:].startswith("hv-")]
    # Proxmox gives its kvm64 what 64-bit Windows needs.
    cpu = ",".join(
        (model, *(["+lahf_lm"] if model == "kvm64" else []), *(flag for flag in flags if flag not in of_hyperv))
    )
    machine = machine.replace(sockets=sockets, cores=cores, vcpus=vcpus, cpu="" if model in ("host", "max") else cpu)
    return machine.with_notes(left_out=[f"{flag} of cpu" for flag in of_hyperv])


def _read_identity(conf: ConfFile, machine: Machine) -> Machine:
    options = conf.take_options("smbios1", "uuid")
    genid = conf.take("vmgenid", "0").lower()
    uuid = options.pop("uuid", "").lower()
    is_encoded = parse_boolean("smbios1", options.pop("base64", "0"))
    genid = "" if genid in ("0", "1") else genid
    for key, value in (("smbios1", uuid), ("vmgenid", genid)):
        if value and not re.fullmatch(UUID, value):
            raise not_valid(key, value, "a UUID")
    smbios = {name: options.pop(name) for name in SMBIOS if name in options}
    if is_encoded:
        for name, value in smbios.items():
            try:
                smbios[name] = base64.b64decode(value + "==").decode("utf-8", "replace")
            except ValueError:
                raise not_valid(f"smbios1: {name}", value, "base64") from None
    return machine.replace(uuid=uuid, genid=genid, smbios=smbios)


def _read_firmware(conf: ConfFile, machine: Machine) -> Machine:
    bios = conf.take("bios", "seabios")
    if bios not in ("seabios", "ovmf"):
        raise not_valid("bios", bios, "seabios or ovmf")
    machine = machine.replace(is_uefi=bios == "ovmf")
    if machine.is_uefi and "efidisk0" in conf:
        options = conf.take_options("efidisk0", "file")
        has_keys = parse_boolean("efidisk0", options.pop("pre-enrolled-keys", "0"))
        options.pop("ms-cert", "")
        is_secure = options.pop("efitype", "2m") == "4m" and machine.chipset == "q35"
        machine = machine.replace(
            variables=_read_volume("efidisk0", options),
            has_secure_boot=is_secure,
            has_enrolled_keys=is_secure and has_keys,
        ).with_notes(left_out=["Secure Boot (it needs q35)"] if has_keys and not is_secure else [])
    if "tpmstate0" in conf:
        options = conf.take_options("tpmstate0", "file")
        version = options.pop("version", "v1.2")
        if version not in ("v1.2", "v2.0"):
            raise not_valid("tpmstate0: version", version, "v1.2 or v2.0")
        machine = machine.replace(tpm_version=version[1:], tpm_state=_read_volume("tpmstate0", options))
        machine = machine.with_notes(
            changed=["firmware: not the build of Proxmox, so BitLocker asks for its recovery key once"]
        )
    return machine


def _read_volume(key: str, options: dict[str, str]) -> Drive:
    volume = options.pop("file", "") or options.pop("volume", "")
    size = options.pop("size", "0")
    if not re.fullmatch(VOLUME, volume) or ".." in re.split("[:/]", volume):
        remedy = "move it to a storage by qm disk move, or detach it"
        raise SourceError(f"{key}: {volume or 'its file'} is not a volume of a storage of Proxmox ({remedy})")
    image_format = options.pop("format", "") or next((f for f in ("qcow2", "vmdk") if volume.endswith(f".{f}")), "raw")
    if image_format not in ("raw", "qcow2", "vmdk"):
        raise not_valid(f"{key}: format", image_format, "raw, qcow2 or vmdk")
    match = re.fullmatch(r"([0-9]{1,18})(\.[0-9]+)?([KMGT]?)", size)
    if match is None:
        raise not_valid(f"{key}: size", size, "a size such as 32G")
    return Drive(
        key=key,
        bus="",
        volume=volume,
        image_format=image_format,
        size=int(match[1]) << 10 * " KMGT".index(match[3] or " "),
    )


def _read_drives(conf: ConfFile, machine: Machine) -> Machine:
    hardware = conf.take("scsihw", "lsi")
    if hardware not in SCSI_MODELS:
        raise not_valid("scsihw", hardware, ", ".join(SCSI_MODELS))
    drives = []
    scsi = list[Controller]()
    for bus, count in DRIVES.items():
        for key, number in conf.list_numbered(bus, count):
            drive = _read_drive(conf, key, bus)
            if drive is not None and bus == "scsi":
                drives.append(drive.replace(place=_place_scsi(hardware, number, scsi)))
            elif drive is not None:
                drives.append(_place_drive(drive, number, machine.chipset))
    sata = Controller(kind="sata", index=int(machine.chipset == "q35"), address=pci_layout.locate("sata"))
    has_sata = any(drive.key.startswith("sata") for drive in drives)
    changed = ["scsihw: lsi53c895a, was lsi53c810"] if scsi and hardware == "lsi53c810" else []
    if scsi and machine.is_uefi and SCSI_MODELS[hardware] != "virtio-scsi":
        changed.append(f"firmware: may not boot from {hardware} (change scsihw to virtio-scsi-single first)")
    controllers = (*pci_layout.list_usb_controllers(machine.chipset), *scsi, *([sata] if has_sata else []))
    return machine.replace(drives=with_targets(drives), controllers=controllers).with_notes(changed=changed)


def _read_drive(conf: ConfFile, key: str, bus: str) -> Drive | None:
    options = conf.take_options(key, "file")
    volume = options.get("file") or options.get("volume", "")
    media = options.pop("media", "")
    is_seed = re.search(r"[:/](vm-[0-9]+-)?cloudinit(\.\w+)?$", volume) is not None
    if media == "cdrom" or is_seed:
        options.clear()
        if volume != "none":
            what = "cloud-init's data; the guest keeps its present settings" if is_seed else "the drive is empty"
            conf.left_out.append(f"{volume} in {key} ({what})")
        return None if bus == "virtio" else Drive(key=key, bus=bus, is_cdrom=True)
    if ":iso/" in volume:
        raise SourceError(f"{key}: {volume} is an ISO image, and not in a CD drive (expected media=cdrom)")
    for name, value in (("discard", "on"), ("cache", "none")):
        if options.get(name) == value:
            del options[name]
    names = {"scsi": ("serial", "wwn", "vendor", "product"), "virtio": ("serial",)}.get(bus, ("serial", "wwn"))
    labels = {name: unquote(options.pop(name)) for name in names if name in options}
    if bus == "scsi":
        # QEMU makes the disk's id of it, and Linux /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi0 of that.
        labels.setdefault("serial", f"drive-{key}")
    return _read_volume(key, options).replace(
        bus=bus,
        labels=labels,
        is_ssd=bus != "virtio" and parse_boolean(key, options.pop("ssd", "0")),
        is_backed_up=parse_boolean(key, options.get("backup", "1")),
    )


def _place_scsi(hardware: str, number: int, controllers: list[Controller]) -> tuple[int, int, int, int]:
    """Return the place of a drive, and add its controller to the list if it is the first on that."""
    is_lsi = hardware.startswith("lsi")
    if hardware == "virtio-scsi-single":
        address = pci_layout.locate("virtioscsi", number)
    else:
        address = pci_layout.locate("scsihw", number // 7 if is_lsi else 0)
    if not controllers or controllers[-1].address != address:
        model = SCSI_MODELS[hardware]
        controllers.append(Controller(kind="scsi", index=len(controllers), model=model, address=address))
    # On lsilogic, libvirt makes the unit the SCSI id.
    target, unit = (number, 0) if hardware == "pvscsi" else (0, number % 7 if is_lsi else number)
    return len(controllers) - 1, 0, target, unit


def _place_drive(drive: Drive, number: int, chipset: str) -> Drive:
    if drive.bus == "virtio":
        return drive.replace(address=pci_layout.locate("virtio", number))
    if drive.bus == "sata":
        return drive.replace(place=(int(chipset == "q35"), 0, 0, number))
    if chipset == "q35":
        return drive.replace(bus="sata", place=(0, 0, 0, (0, 2, 1, 3)[number]))
    return drive.replace(place=(0, number // 2, 0, number % 2))


def _read_cards(conf: ConfFile, machine: Machine) -> Machine:
    cards = []
    for key, number in conf.list_numbered("net", 32):
        options = conf.take_options(key, "model")
        model = options.pop("model", "") or next((name for name in CARD_MODELS if name in options), "")
        if model not in CARD_MODELS:
            raise SourceError(f"{key}: unknown model of a network interface (expected {', '.join(CARD_MODELS)})")
        cards.append(
            Card(
                key=key,
                model=model,
                mac=parse_mac(key, options.pop(model, "") or options.pop("macaddr", "")),
                network=options.pop("bridge", ""),
                vlan=parse_number(f"{key}: tag", options.pop("tag", "0"), 0, 4094),
                trunks=_parse_trunks(f"{key}: trunks", options.pop("trunks", "")),
                is_down=parse_boolean(key, options.pop("link_down", "0")),
                address=pci_layout.locate("net", number),
            )
        )
    return machine.replace(cards=tuple(cards))


def _parse_trunks(key: str, text: str) -> tuple[int, ...]:
    tags = set[int]()
    for part in filter(None, text.split(";")):
        first, _, last = part.partition("-")
        least = parse_number(key, first, 1, 4094)
        tags.update(range(least, parse_number(key, last or first, least, 4094) + 1))
    return tuple(sorted(tags))


def _read_boot_order(conf: ConfFile, machine: Machine) -> Machine:
    """As device_bootorder of qemu-server: without the line it is cdn, and an empty one leaves it to the firmware."""
    default = "" if "boot" in conf else "cdn"
    options = conf.take_options("boot", "legacy")
    disk = conf.take("bootdisk")
    keys = [drive.key for drive in machine.drives] + [card.key for card in machine.cards]
    kinds = {
        "c": [drive.key for drive in machine.disks if drive.key == disk] or [ANY_DISK],
        "d": [drive.key for drive in machine.drives if drive.is_cdrom],
        "n": [card.key for card in machine.cards],
    }
    named = options.pop("order", "").replace(";", " ").split()
    order = [key for letter in options.pop("legacy", default) for key in kinds.get(letter, ())] or named
    machine = with_boot_order(machine, order or [ANY_DISK]).replace(boot_reason=AS_THE_SOURCE_SAYS)
    return machine.with_notes(left_out=[f"{key} in the boot order" for key in named if key not in keys])


def _read_devices(conf: ConfFile, machine: Machine) -> Machine:
    devices: dict[str, PciAddress | None] = {"tablet": None} if conf.take_switch("tablet", default=True) else {}
    left_out = []
    changed = []
    video = conf.take_options("vga", "type").pop("type", "std")
    if not video.startswith(("serial", "none")):
        devices["video"] = pci_layout.locate_video(machine.chipset)
        if video not in VIDEO_MODELS:
            changed.append(f"vga: std with VNC, was {video}")
    least = parse_number("balloon", conf.take("balloon", str(machine.memory_mib)), 0, MOST_MEMORY_MIB)
    if 0 < least < machine.memory_mib:
        changed.append(f"balloon: it keeps all its memory, had {least} MiB at least")
    agent = conf.take_options("agent", "enabled")
    watchdog = conf.take_options("watchdog", "model")
    has_agent = agent.get("type") != "isa" and parse_boolean("agent", agent.pop("enabled", "0"))
    has_watchdog = bool(watchdog) and watchdog.get("model", "i6300esb") == "i6300esb"
    action = watchdog.pop("action", "reset") if has_watchdog else "reset"
    if action not in ("reset", "shutdown", "poweroff", "pause", "none"):
        changed.append(f"watchdog: action reset, was {action}")
        action = "reset"
    if has_watchdog:
        watchdog.pop("model", "")
    source = conf.take_options("rng0", "source").pop("source", "")
    if source not in ("", "/dev/urandom"):
        changed.append(f"rng0: from /dev/urandom, was from {source}")
    for name, is_there in (("balloon", least), ("agent", has_agent), ("watchdog", has_watchdog), ("rng", source)):
        if is_there:
            devices[name] = pci_layout.locate(name)
    ports = conf.list_numbered("serial", 4)
    left_out += [f"the host's port of {key}" for key, _ in ports if conf.take(key) != "socket"]
    return machine.replace(
        devices=devices,
        video=VIDEO_MODELS.get(video, "vga"),
        watchdog_action=action,
        serial_ports=tuple(range(len(ports))),
    ).with_notes(left_out=left_out, changed=changed)
