"""virt-install of virt-manager: makes the definition of a machine that suits an operating system."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.host import Host
from kvmha.tools.domain.disk_elements import make_driver
from kvmha.tools.domain.proof_definition import AGENT

PROGRAM = "virt-install"

STAND_IN = "/dev/null"
"""The disk that virt-install is told: for the folder of a real one it would make a storage pool in libvirt."""

TIMEOUT_S = 120.0

LIBOSINFO = "http://libosinfo.org/xmlns/libvirt/domain/1.0"


def make_argv(
    name: str,
    *,
    memory_mib: int,
    vcpus: int,
    network: str,
    osinfo: str,
    firmware: str = "",
    has_secure_boot: bool | None = None,
    has_tpm: bool | None = None,
    has_virtio: bool = False,
) -> tuple[str, ...]:
    """Return the command that prints the definition of a machine with a disk and an empty CD drive.

    Unless they are given, virt-install chooses firmware, Secure Boot and TPM for the operating system, and without
    ``has_virtio`` the devices that it has drivers for.
    """
    bus, model = (",bus=virtio", ",model=virtio") if has_virtio else ("", "")
    tpm = () if has_tpm is None else ("--tpm", "emulator,model=tpm-crb,backend.version=2.0" if has_tpm else "none")
    return (
        PROGRAM,
        "--connect",
        "qemu:///system",
        "--name",
        name,
        "--memory",
        str(memory_mib),
        "--vcpus",
        str(vcpus),
        "--osinfo",
        osinfo,
        "--disk",
        f"path={STAND_IN}{bus}",
        "--disk",
        "device=cdrom",
        "--network",
        network if network == "none" else f"bridge={network}{model}",
        *_boot_options(firmware, has_secure_boot),
        *tpm,
        "--graphics",
        "vnc,listen=none",
        "--sound",
        "none",
        "--import",
        "--dry-run",
        "--print-xml",
    )


def _boot_options(firmware: str, has_secure_boot: bool | None) -> tuple[str, ...]:
    if firmware != "uefi":
        return ()
    if has_secure_boot is None:
        return ("--boot", "uefi")
    # Without enrolled keys a firmware that can do Secure Boot checks nothing.
    features = (
        f"firmware.feature{number}.name={name},firmware.feature{number}.enabled={'yes' if has_secure_boot else 'no'}"
        for number, name in enumerate(("secure-boot", "enrolled-keys"))
    )
    machine = ("--machine", "q35", "--features", "smm.state=on") if has_secure_boot else ()
    return ("--boot", ",".join(("uefi", *features)), *machine)


def make_definition(host: Host, argv: tuple[str, ...], disk: str, *, disk_format: str, is_file: bool) -> str:
    """Return what such a command prints, with this disk and the guest agent's channel. Raises CommandError."""
    domain = _parse(host.run(*argv, timeout=TIMEOUT_S).out)
    device = domain.find("devices/disk[@device='disk']")
    assert device is not None, "the command names a disk"
    device.set("type", "file" if is_file else "block")
    source = ElementTree.Element("source", {"file" if is_file else "dev": disk})
    for new in (make_driver(disk_format), source):
        for element in device.findall(new.tag):
            device.remove(element)
        device.insert(0, new)
    # virt-install leaves it out for a system that gets its driver later, as Windows.
    if domain.find(f".//target[@name='{AGENT}']") is None:
        for devices in domain.findall("devices"):
            channel = ElementTree.SubElement(devices, "channel", type="unix")
            ElementTree.SubElement(channel, "target", type="virtio", name=AGENT)
    return _format(domain)


def detect_os(host: Host, iso: str) -> str:
    """Return the value of --osinfo for an installer that libosinfo knows, or nothing. Raises CommandError."""
    # In a real libvirt it would make a storage pool of the image's folder.
    argv = (
        PROGRAM,
        "--connect",
        "test:///default",
        "--name",
        "detect",
        "--memory",
        "64",
        "--disk",
        "none",
        "--network",
        "none",
        "--cdrom",
        iso,
        "--osinfo",
        "detect=on,require=off",
        "--dry-run",
        "--print-xml",
        "1",
    )
    system = _parse_os(host.run(*argv, timeout=TIMEOUT_S).out)
    return system and f"id={system}"


def is_windows(xml: str) -> bool:
    """Tell whether virt-install has made a definition for Windows."""
    return _parse_os(xml).startswith("http://microsoft.com/win")


def _parse_os(xml: str) -> str:
    system = _parse(xml).find(f"metadata/{{{LIBOSINFO}}}libosinfo/{{{LIBOSINFO}}}os")
    return "" if system is None else system.get("id", "")


def with_installer(xml: str, iso: str) -> str:
    """Return the definition of a first boot from an ISO image: the guest ends where it would boot again."""
    domain = _parse(xml)
    _find_drive(domain).insert(0, ElementTree.Element("source", {"file": iso}))
    for boot in domain.findall("os/boot"):
        boot.set("dev", "cdrom")
    for element in domain.findall("on_reboot"):
        domain.remove(element)
    ElementTree.SubElement(domain, "on_reboot").text = "destroy"
    return _format(domain)


def with_seed(xml: str, iso: str) -> str:
    """Return the definition of a first boot with an ISO image for cloud-init.

    It is a disk beside the guest's own: the kernel of Debian's genericcloud images has no driver for a SATA CD drive.
    """
    domain = _parse(xml)
    own = domain.find("devices/disk[@device='disk']/target")
    drive = _find_drive(domain)
    assert own is not None, "the machine has a disk"
    drive.set("device", "disk")
    drive[:] = [part for part in drive if part.tag != "address"]
    for element in drive.findall("target"):
        element.attrib.update(dev=f"{own.get('dev', '')[:-1]}b", bus=own.get("bus", ""))
    drive.insert(0, ElementTree.Element("driver", {"name": "qemu", "type": "raw"}))
    drive.insert(0, ElementTree.Element("source", {"file": iso}))
    return _format(domain)


def _find_drive(domain: ElementTree.Element) -> ElementTree.Element:
    drive = domain.find("devices/disk[@device='cdrom']")
    assert drive is not None, "the machine has a CD drive"
    return drive


def _parse(xml: str) -> ElementTree.Element:
    ElementTree.register_namespace("libosinfo", LIBOSINFO)
    return ElementTree.fromstring(xml)


def _format(domain: ElementTree.Element) -> str:
    ElementTree.indent(domain)
    return ElementTree.tostring(domain, encoding="unicode") + "\n"
