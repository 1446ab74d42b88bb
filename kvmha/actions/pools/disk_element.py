"""The ``<disk>`` that a definition gets for a disk of a pool."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.tools.domain.disk_elements import make_driver


def make_disk_element(disk_type: str, image_format: str, **source: str) -> ElementTree.Element:
    """Return a disk that may migrate live, and that gives back to its pool what the guest discards."""
    disk = ElementTree.Element("disk", type=disk_type, device="disk")
    disk.append(make_driver(image_format))
    ElementTree.SubElement(disk, "source", source)
    return disk
