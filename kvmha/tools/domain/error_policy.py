"""What QEMU does when a disk's storage answers with an error: in the cluster it pauses the guest, and loses no write.

By its own default QEMU pauses only for a write without space. Any other error reaches the guest, whose file systems
then turn read-only. The policy is added where a disk is handed to libvirt, and is not stored: so guests of any origin
and age get it, and an administrator's own ``error_policy`` stays.
"""

from __future__ import annotations

import copy
from xml.etree import ElementTree

from kvmha.tools.domain import find_attribute
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

STOP = "stop"

QEMU_DEFAULT = "enospace"

BUSES = ("virtio", "scsi", "sata", "ide", "usb")
"""Those whose devices in QEMU have an error policy."""

TARGETS = ("vd", "sd", "hd")
"""How the targets begin from which libvirt takes one of these buses."""


def with_stop(xml: str) -> str:
    """Return a definition in which the errors of each disk without a policy pause the guest."""
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        if missing := _find_missing(disk):
            if disk.find("driver") is None:
                prepend(disk, make("driver"))
            disk.findall("driver")[0].attrib.update(missing)
    return editor.xml


def device_with_stop(device: Element) -> Element:
    """Return a device that is to be plugged in, with the policy that a start would give it."""
    device = copy.deepcopy(device)
    if missing := _find_missing(device):
        driver = device.find("driver")
        (ElementTree.SubElement(device, "driver") if driver is None else driver).attrib.update(missing)
    return device


def forget_stop(domain: Element) -> None:
    """Drop what a start would add again, so that a running guest can be compared with its definition."""
    for disk in filter(_can_stop, domain.findall("devices/disk")):
        for driver in disk.findall("driver[@error_policy='stop']"):
            del driver.attrib["error_policy"]
            if driver.get("rerror_policy") == STOP:
                del driver.attrib["rerror_policy"]
            if not driver.attrib and not len(driver):
                disk.remove(driver)


def _find_missing(device: Element) -> dict[str, str]:
    """Return the attributes that the driver of a device gets. libvirt applies a named error_policy to reads too."""
    if not _can_stop(device) or find_attribute(device, "driver", "error_policy"):
        return {}
    return {"error_policy": STOP, "rerror_policy": find_attribute(device, "driver", "rerror_policy") or STOP}


def _can_stop(device: Element) -> bool:
    """Tell whether a device is a disk that keeps the guest's writes, and whose errors are QEMU's to handle.

    A guest drives a lun itself, and has to see its errors, such as another initiator's reservation. libvirt refuses a
    policy for vhost-user.
    """
    if device.tag != "disk":
        return False
    disk = read_disk(device)
    bus = find_attribute(device, "target", "bus")
    has_policy = bus in BUSES if bus else disk.target.startswith(TARGETS)
    return has_policy and disk.device == "disk" and disk.is_written and disk.image.kind != "vhostuser"
