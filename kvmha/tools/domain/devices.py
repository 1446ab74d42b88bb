"""The devices and settings of a domain definition that matter for a move (libvirt's formatdomain)."""

from __future__ import annotations

from collections.abc import Iterator
from xml.etree.ElementTree import Element

from kvmha.policy.migration.migration_devices import GuestDevice
from kvmha.tools.domain import QEMU_ARGUMENTS, find_attribute, parse_tree
from kvmha.tools.domain.disks import PATH_ATTRIBUTES, read_disks

IMMOVABLE_FORMATS = ("parallels", "qcow", "vdi", "vhdx", "vmdk", "vpc")
"""Formats of images that QEMU refuses to move, for reading too (seen with 7.2 and --only-migratable)."""

CHECKED_DEVICES = ("disk", "filesystem", "hostdev", "interface", "memory", "redirdev", "shmem", "tpm")
MOVABLE_DEVICES = (
    "audio",
    "channel",
    "console",
    "controller",
    "emulator",
    "graphics",
    "hub",
    "input",
    "iommu",
    "lease",
    "memballoon",
    "nvram",
    "panic",
    "parallel",
    "redirfilter",
    "rng",
    "serial",
    "smartcard",
    "sound",
    "video",
    "vsock",
    "watchdog",
)
"""The other devices of libvirt 9.0 (its domaincommon.rng): they move, but for what is looked for in them below."""

MOVABLE_MEMORY = ("", "dimm", "virtio-mem")

CHARACTER_DEVICES = ("serial", "parallel", "console", "channel")

ANY_RANDOM = ("", "/dev/random", "/dev/urandom")

ANY_ADDRESS = ("", "0.0.0.0", "::", "127.0.0.1", "::1", "localhost")


def parse(xml: str) -> tuple[GuestDevice, ...]:
    """Return them in the definition's order. Raises DomainXmlError."""
    domain = parse_tree(xml)
    parts = (_settings, _disks, _interfaces, _host_devices, _other_devices, _immovable_devices)
    return tuple(device for part in parts for device in part(domain))


def _settings(domain: Element) -> Iterator[GuestDevice]:
    if not (domain.findtext("uuid") or "").strip():
        yield GuestDevice(kind="no-uuid")
    cpu = domain.find("cpu")
    mode = cpu.get("mode", "") if cpu is not None else ""
    if mode == "host-passthrough":
        yield GuestDevice(kind="cpu-passthrough", name="the processor (host-passthrough)")
    elif mode in ("host-model", "maximum"):
        yield GuestDevice(
            kind="cpu-host-model" if mode == "host-model" else "cpu-maximum", name=f"the processor ({mode})"
        )
    if _has_invtsc(cpu) and domain.find("clock/timer[@name='tsc'][@frequency]") is None:
        yield GuestDevice(kind="cpu-invtsc", name="the processor's feature invtsc")
    if domain.find("features/hyperv[@mode='passthrough']") is not None:
        yield GuestDevice(kind="hyperv-passthrough", name="hyperv (mode=passthrough)")
    if domain.find("memoryBacking/hugepages") is not None:
        yield GuestDevice(kind="huge-pages", name="huge pages")
    machine_type = find_attribute(domain, "os/type", "machine")
    if machine_type in ("pc", "q35"):
        yield GuestDevice(kind="machine-alias", name=f"the machine type {machine_type}")
    if domain.find(QEMU_ARGUMENTS) is not None:
        yield GuestDevice(kind="qemu-arguments", name="qemu:commandline")
    if domain.find("launchSecurity") is not None:
        yield GuestDevice(kind="sev", name="launchSecurity")
    nvram = domain.find("os/nvram")
    if nvram is not None:
        source = nvram.find("source")
        path = source.get("file", "") if source is not None else (nvram.text or "").strip()
        yield GuestDevice(kind="nvram", name=path or "the NVRAM")
    elif domain.find("os[@firmware='efi']") is not None or domain.find("os/loader[@type='pflash']") is not None:
        # libvirt makes one of its own for it.
        yield GuestDevice(kind="nvram", name="the NVRAM")


def _has_invtsc(cpu: Element | None) -> bool:
    """Tell whether the processor's clock is declared invariant, which QEMU moves at a fixed frequency only."""
    if cpu is None:
        return False
    policies = {feature.get("name"): feature.get("policy", "require") for feature in cpu.findall("feature")}
    # With migratable=off all goes on to the guest that the host has.
    return policies.get("invtsc", "require" if cpu.get("migratable") == "off" else "") in ("require", "force")


def _disks(domain: Element) -> Iterator[GuestDevice]:
    device_kinds = {
        "network": "disk-shared",
        "file": "disk-file",
        "block": "disk-block",
        "dir": "disk-file",
        "volume": "disk-volume",
        "nvme": "disk-nvme",
        "vhostuser": "disk-vhost",
        "vhostvdpa": "disk-vhost",
    }
    for disk in read_disks(domain):
        image = disk.image
        if not image.label and (disk.is_drive or image.kind in PATH_ATTRIBUTES):
            continue
        name = f"{disk.target} {image.path or image.volume or image.name}".strip()
        for immovable in sorted({each.image_format for each in disk.images}.intersection(IMMOVABLE_FORMATS)):
            yield GuestDevice(kind="disk-format", name=f"{name} ({immovable})")
        if disk.is_transient:
            yield GuestDevice(kind="disk-transient", name=name)
        if disk.is_drive:
            yield GuestDevice(kind="disk-shared" if image.kind == "network" else f"{disk.device}-local", name=name)
        elif any(server.get("transport") == "unix" for server in image.servers):
            yield GuestDevice(kind="disk-socket", name=name)
        else:
            yield GuestDevice(kind=device_kinds.get(image.kind, "disk-unknown"), name=name)


def _interfaces(domain: Element) -> Iterator[GuestDevice]:
    device_kinds = {
        "bridge": "interface-bridge",
        "network": "interface-network",
        "direct": "interface-direct",
        "user": "interface-user",
        "hostdev": "interface-hostdev",
        "vhostuser": "interface-vhostuser",
        "vdpa": "interface-vdpa",
    }
    for interface in domain.findall("devices/interface"):
        kind = interface.get("type", "")
        # A running guest's network names its bridge as well.
        attributes = ("network", "bridge") if kind == "network" else ("bridge", "network", "dev", "path")
        names = (find_attribute(interface, "source", attribute) for attribute in attributes)
        name = next(filter(None, names), "") or find_attribute(interface, "mac", "address") or "an interface"
        if interface.find("teaming[@type='transient']") is not None:
            yield GuestDevice(kind="host-pci-failover", name=name)
        else:
            yield GuestDevice(kind=device_kinds.get(kind, "interface-other"), name=name)


def _host_devices(domain: Element) -> Iterator[GuestDevice]:
    device_kinds = {
        "pci": "host-pci",
        "mdev": "host-mdev",
        "usb": "host-usb",
        "scsi": "host-scsi",
        "scsi_host": "host-scsi",
    }
    for device in domain.findall("devices/hostdev"):
        kind = device.get("type", "")
        address = device.find("source/address")
        attributes = address.attrib if address is not None else {}
        address_parts = [value for key, value in attributes.items() if key != "type"]
        name = " ".join([kind or "host device", ":".join(address_parts)]).strip()
        if device.find("teaming[@type='transient']") is not None:
            yield GuestDevice(kind="host-pci-failover", name=name)
        else:
            yield GuestDevice(kind=device_kinds.get(kind, f"host-{kind or 'device'}"), name=name)
    for _ in domain.findall("devices/redirdev"):
        yield GuestDevice(kind="redirected-usb", name="redirdev")


def _other_devices(domain: Element) -> Iterator[GuestDevice]:
    devices = domain.find("devices")
    if devices is None:
        return
    for shared in devices.findall("shmem"):
        # The first model of these, ivshmem, is of no version of QEMU that is still in use.
        is_own = shared.get("role") == "master" and shared.find("model[@type='ivshmem']") is None
        yield GuestDevice(kind="shmem-own" if is_own else "shmem", name=f"shmem {shared.get('name', '')}".strip())
    for folder in devices.findall("filesystem"):
        is_virtiofs = find_attribute(folder, "driver", "type") == "virtiofs"
        name = find_attribute(folder, "target", "dir")
        yield GuestDevice(kind="filesystem-virtiofs" if is_virtiofs else "filesystem-9p", name=name or "filesystem")
    for backend in devices.findall("tpm/backend"):
        is_own = backend.get("type") == "passthrough"
        yield GuestDevice(kind="tpm-passthrough" if is_own else "tpm-emulated", name="the TPM")
    for memory in devices.findall("memory"):
        model = memory.get("model", "")
        if model in ("nvdimm", "virtio-pmem"):
            is_pmem = memory.find("source/pmem") is not None
            yield GuestDevice(kind="nvdimm-pmem" if is_pmem else "nvdimm", name=memory.findtext("source/path") or model)
        elif model not in MOVABLE_MEMORY:
            yield GuestDevice(kind="device-unknown", name=f"memory of the model {model}")
    for tag in CHARACTER_DEVICES:
        for character in devices.findall(tag):
            path = character.find("source")
            name = path.get("path", "") if path is not None else (character.text or "").strip()
            kind = character.get("type", "")
            if kind == "dev":
                yield GuestDevice(kind="serial-host", name=f"{tag} {name}")
            elif kind in ("file", "pipe"):
                yield GuestDevice(kind="chardev-host", name=f"{tag} {name}")
    for backend in devices.findall("rng/backend[@model='random']"):
        if (backend.text or "").strip() not in ANY_RANDOM:
            yield GuestDevice(kind="chardev-host", name=f"rng {(backend.text or '').strip()}")
    for graphics in devices.findall("graphics"):
        address = graphics.get("listen", "") or find_attribute(graphics, "listen", "address")
        if address not in ANY_ADDRESS:
            yield GuestDevice(kind="graphics-address", name=f"{graphics.get('type', '')} on {address}")


def _immovable_devices(domain: Element) -> Iterator[GuestDevice]:
    """Yield what QEMU 7.2 does not move (--only-migratable), and what nobody knows here."""
    devices = domain.find("devices")
    if devices is not None:
        for device in devices:
            tag = str(device.tag)
            kind = device.get("type", "")
            if tag not in CHECKED_DEVICES and tag not in MOVABLE_DEVICES:
                yield GuestDevice(kind="device-unknown", name=tag)
            elif tag == "input" and kind in ("passthrough", "evdev"):
                path = find_attribute(device, "source", "evdev") or find_attribute(device, "source", "dev")
                yield GuestDevice(
                    kind="input-host" if kind == "passthrough" else "chardev-host", name=f"input {path}".strip()
                )
            elif tag == "sound" and device.get("model") == "usb":
                yield GuestDevice(kind="usb-stuck", name="sound (usb-audio)")
            elif tag == "interface" and device.find("model[@type='usb-net']") is not None:
                yield GuestDevice(kind="usb-stuck", name="interface (usb-net)")
            elif tag == "serial" and device.find("target[@type='usb-serial']") is not None:
                yield GuestDevice(kind="usb-stuck", name="serial (usb-serial)")
            elif tag == "iommu" and device.get("model") == "amd":
                yield GuestDevice(kind="device-unknown", name="iommu (amd)")
            elif tag == "video" and device.find("driver[@name='vhostuser']") is not None:
                yield GuestDevice(kind="device-unknown", name="video (vhostuser)")
            elif tag == "video" and device.find("model/acceleration[@accel3d='yes']") is not None:
                yield GuestDevice(kind="video-3d", name="video")
            elif tag == "smartcard" and device.get("mode") in ("host", "host-certificates"):
                yield GuestDevice(kind="smartcard-host", name="smartcard")
