"""virt-v2v-in-place, which gives the system on a guest's disks the drivers of virtio, and removes VMware's tools."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from xml.etree import ElementTree

from kvmha.host import Host
from kvmha.policy.imports.vmware_devices import NOT_LINUX

PROGRAM = "virt-v2v-in-place"

WINDOWS_DRIVERS = "/usr/share/virtio-win"

UNKNOWN_SYSTEMS = (
    rf"{NOT_LINUX}|photon|coreos|flatcar|\bcrx|arch ?linux|gentoo|alpine|slackware|openwrt|android|mandr|turbolinux"
    r"|^win(dows)? ?(3\.?1|95|98|me|nt|2000)|^other(guest)?[-_ (]*((32|64)(-bit\))?)?(guest)?$"
)
"""It converts the families of Red Hat, SUSE and Debian, and Windows from XP on (virt-v2v-support(1))."""


def may_convert(system: str) -> bool:
    """Tell whether it may know a system that its hypervisor calls so; only a try tells of "other Linux"."""
    return not re.search(UNKNOWN_SYSTEMS, system, re.I)


def has_refused_system(lines: Sequence[str]) -> bool:
    """Tell whether its output says that it does not know the system, which it finds before it converts anything."""
    words = "unable to convert this guest type|inspection could not detect the source guest"
    return re.search(words, " ".join(lines)) is not None


def make_environment(ours: Mapping[str, str]) -> dict[str, str]:
    """Return its environment, with the settings of libguestfs that the user has in ``ours``."""
    settings = {name: value for name, value in ours.items() if name.startswith("LIBGUESTFS_")}
    return {"LIBGUESTFS_BACKEND": "direct", "HOME": "/root", **settings}


def find_program(host: Host) -> str:
    """Return its path, which on RHEL is not on the PATH; nothing if it is not installed."""
    return host.which(PROGRAM) or host.which(f"/usr/libexec/{PROGRAM}") or ""


def format_input(disks: Sequence[tuple[str, str]]) -> str:
    """Return a definition that has only these disks, each a path with its format."""
    domain = ElementTree.fromstring(
        "<domain type='kvm'><name>import</name><memory>1048576</memory><os><type>hvm</type></os><devices/></domain>"
    )
    for path, image_format in disks:
        kind, name = ("block", "dev") if path.startswith("/dev/") else ("file", "file")
        disk = ElementTree.SubElement(domain[-1], "disk", type=kind, device="disk")
        ElementTree.SubElement(disk, "driver", name="qemu", type=image_format)
        ElementTree.SubElement(disk, "source", {name: path})
        ElementTree.SubElement(disk, "target", bus="scsi")
    return ElementTree.tostring(domain, encoding="unicode")


def convert_argv(program: str, path: str) -> tuple[str, ...]:
    """Return the command that converts the disks of such a definition, and asks no question."""
    return (program, "--root", "first", "-i", "libvirtxml", path)


def has_virtio(lines: Sequence[str]) -> bool:
    """Tell whether its output says that the guest boots from virtio now; before 2.6 it tells in no other way."""
    return any("This guest has virtio drivers installed" in line for line in lines)
