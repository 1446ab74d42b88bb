"""Name the devices of the host for whose lack a start has failed.

They are looked for only afterwards: a hook of libvirt may make a virtual function or a mediated device during a start.
"""

from __future__ import annotations

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.host_devices import list_device_paths, list_usb_devices
from kvmha.tools.linux import usb_devices

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def find_missing(host: Host, xml: str) -> list[str]:
    """Return those that a definition needs and this node lacks."""
    domain = parse_tree(xml)
    missing = [path for path in list_device_paths(domain) if not host.exists(path)]
    wanted = list_usb_devices(domain)
    return [*missing, *usb_devices.find_missing(wanted, usb_devices.read(host) if wanted else ())]
