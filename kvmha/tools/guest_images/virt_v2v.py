"""virt-v2v-in-place, which gives the system on a guest's disks the drivers of virtio, and removes VMware's tools."""

from __future__ import annotations

from xml.etree import ElementTree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from kvmha.host import Host

PROGRAM = "virt-v2v-in-place"

WINDOWS_DRIVERS = "/usr/share/virtio-win"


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
