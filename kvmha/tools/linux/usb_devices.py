"""The USB devices of a host as its kernel lists them, where libvirt looks for them too (virUSBDeviceSearch)."""

from __future__ import annotations

from kvmha.host import Host, read_or_empty
from kvmha.tools.domain.host_devices import UsbDevice

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence


FOLDER = "/sys/bus/usb/devices"

FILES = ("idVendor", "idProduct", "busnum", "devnum")

LIST_ARGV = ("sh", "-c", f"grep -s . /dev/null {' '.join(f'{FOLDER}/*/{name}' for name in FILES)}; true")
"""The command that prints these files on another node, each behind its path."""


def read(host: Host) -> list[UsbDevice]:
    """Return the devices of this node."""
    # The names with a colon are interfaces of devices.
    paths = (f"{FOLDER}/{name}/{file}" for name in host.list_names(FOLDER) if ":" not in name for file in FILES)
    return _list_devices({path: read_or_empty(host, path).strip() for path in paths})


def parse(text: str) -> list[UsbDevice]:
    """Return the devices in what LIST_ARGV has printed."""
    return _list_devices(dict(line.rpartition(":")[::2] for line in text.splitlines()))


def _list_devices(values: Mapping[str, str]) -> list[UsbDevice]:
    devices = []
    for folder in dict.fromkeys(path.rpartition("/")[0] for path in values):
        vendor, product, bus, number = (values.get(f"{folder}/{name}", "") for name in FILES)
        # It may be unplugged while it is read.
        if vendor and product and bus.isdecimal() and number.isdecimal():
            port = folder.partition("-")[2]
            devices.append(UsbDevice(product=f"{vendor}:{product}", bus=int(bus), number=int(number), port=port))
    return devices


def find_missing(wanted: Iterable[UsbDevice], present: Sequence[UsbDevice]) -> Iterator[str]:
    """Yield what a host lacks. libvirt does not choose among several devices that fit."""
    for need in wanted:
        given = [name for name in UsbDevice._fields if getattr(need, name)]
        count = sum(all(getattr(device, name) == getattr(need, name) for name in given) for device in present)
        if count != 1:
            yield f"single {need.label} (it has {count}; <address> in <source> names one)" if count else need.label
