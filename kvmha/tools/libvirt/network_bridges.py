"""The bridge behind a network of libvirt, from the file that libvirt keeps of each active one."""

from __future__ import annotations

from xml.etree import ElementTree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

FOLDER = "/run/libvirt/network"


def read_bridge(host: Host, network: str) -> str:
    """Return the bridge of an active network; empty if there is no such network, or it has none."""
    try:
        bridge = ElementTree.fromstring(host.read(f"{FOLDER}/{network}.xml")).find("network/bridge")
    except (OSError, ValueError, ElementTree.ParseError):
        return ""
    return "" if bridge is None else bridge.get("name", "")
