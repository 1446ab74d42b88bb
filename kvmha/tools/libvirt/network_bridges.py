"""The links behind a network of libvirt, from the file that libvirt keeps of each active one."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.host import Host

FOLDER = "/run/libvirt/network"


def read_links(host: Host, network: str) -> list[str]:
    """Return the bridge of an active network, or else the cards of its macvtaps; none if there is no such network."""
    try:
        status = ElementTree.fromstring(host.read(f"{FOLDER}/{network}.xml"))
    except (OSError, ValueError, ElementTree.ParseError):
        return []
    bridges = [each.get("name", "") for each in status.iterfind("network/bridge[@name]")]
    return bridges or [each.get("dev", "") for each in status.iterfind("network/forward/interface[@dev]")]
