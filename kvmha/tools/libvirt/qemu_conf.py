"""The settings of libvirt's QEMU driver, /etc/libvirt/qemu.conf."""

from __future__ import annotations

from kvmha.host import read_or_empty

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PATH = "/etc/libvirt/qemu.conf"

ANYWHERE = ("", "0.0.0.0", "::")


def parse(text: str) -> dict[str, str]:
    """Return the settings that have one line each."""
    pairs = (line.partition("=") for line in text.splitlines())
    return {name.strip(): value.partition("#")[0].strip().strip("\"'") for name, equals, value in pairs if equals}


def read(host: Host) -> dict[str, str]:
    """Return this node's settings; none if the file cannot be read."""
    return parse(read_or_empty(host, PATH))


def lacks_cpu_controller(host: Host) -> bool:
    """Tell whether this node's libvirt is told to do without the controller that a quota of processors needs."""
    controllers = read(host).get("cgroup_controllers", "")
    return controllers.endswith("]") and '"cpu"' not in controllers.replace("'", '"')


def migration_address(text: str) -> str:
    """Return the host or address that a node names for guests that come; empty where it does not name any."""
    settings = parse(text)
    address = settings.get("migration_address", "")
    return settings.get("migration_host", "") or ("" if address in ANYWHERE else address)
