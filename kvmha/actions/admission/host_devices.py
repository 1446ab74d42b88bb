"""The devices of the host that another node lacks for a guest. Its libvirt does not look for them before a start."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.nodes.access import NodeAccess
from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.host_devices import list_device_paths, list_usb_devices
from kvmha.tools.linux import stat, usb_devices

if TYPE_CHECKING:
    from kvmha.host import Host

TIMEOUT_S = 20.0


def find_missing(host: Host, here: str, node: str, xml: str) -> list[str]:
    """Return them, by ssh. Raises CommandError, only for a guest that needs any."""
    domain = parse_tree(xml)
    access = NodeAccess(host, here)
    missing = []
    if paths := list_device_paths(domain):
        absent = access.run(node, *stat.absent_argv(tuple(paths)), timeout=TIMEOUT_S).out.splitlines()
        missing += [path for path in paths if path in absent]
    if wanted := list_usb_devices(domain):
        present = usb_devices.parse(access.run(node, *usb_devices.LIST_ARGV, timeout=TIMEOUT_S).out)
        missing += usb_devices.find_missing(wanted, present)
    return missing
