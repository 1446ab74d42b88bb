"""The monitor's look at a running guest's storage: whether it answers.

The guest and its QEMU are left alone, and no disk is opened on this node. A file server is asked how full it is; a
device shows in /sys whether its requests end; an RBD image is read by another client, which needs a command.
That also waits in a full pool, as QEMU registers a watch, which is a write (seen with Ceph 16.2).
"""

from __future__ import annotations

from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import STALLS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain

STATE_FILE = "VirtualDomain-storage"
"""What is looked at, by kind and target, for the disks that ``disks`` names."""

SERVER = "server"
DEVICE = "device"
RBD = "rbd"

LIMIT = 10.0
"""Seconds without an answer after which storage stands still."""

KILLABLE = ("nfs", "nfs4", "ceph", "cifs", "smb3")
"""File systems whose wait ends with the process. One in FUSE could keep the monitor from ending."""


def find_stall(agent: VirtualDomain, status_xml: str, disks: str) -> str:
    """Return which storage of a guest does not answer, or nothing. ``disks`` is of qemu_process.parse_disks."""
    host = agent.host
    key = " ".join(disks.split())
    limit = min(LIMIT, agent.time_left() / 3)
    deadline = host.now() + 2 * limit
    places = state_file.read(host, STATE_FILE, agent.env.instance)
    if places.pop("disks", "") != key:
        places = _find_places(agent, status_xml, key, limit)
    for name, place in places.items():
        kind, _, target = name.partition(":")
        if host.now() + limit > deadline:
            break
        try:
            if kind == SERVER:
                host.call_with_timeout(lambda at=place: host.query_file_system(at), what=place, timeout=limit)  # type: ignore[misc]
            elif kind == DEVICE:
                _wait_for_device(host, place, limit)
            else:
                _read_rbd(host, status_xml, place, limit)
        except CommandTimeout:
            lack = _report_full_pool(agent, status_xml, target) if kind == RBD else ""
            return f"the storage of {target} {STALLS}: {lack or f'{place} has not answered for {limit:.0f} s'}"
        except (CommandError, OSError):
            # An error is an answer, and QEMU has it too if it matters.
            continue
    return ""


def _wait_for_device(host: Host, name: str, limit: float) -> None:
    """Return when a device has nothing under way, or has ended a request. Raises CommandTimeout, OSError."""
    deadline = host.now() + limit
    first = None
    pause = 0.002
    while True:
        # Documentation/block/stat.rst: reads, writes and discards that have ended, and what is in flight.
        fields = host.read(f"/sys/class/block/{name}/stat").split()
        ended = fields[0:1] + fields[4:5] + fields[11:12]
        first = first or ended
        if fields[8:9] in ([], ["0"]) or ended != first:
            return
        if host.now() >= deadline:
            raise CommandTimeout((name,), "ends no request")
        host.sleep(pause)
        pause = min(2 * pause, 0.5)


def _read_rbd(host: Host, status_xml: str, name: str, limit: float) -> None:
    from kvmha.tools.qemu import qemu_io, qemu_process

    status = qemu_process.parse_status(status_xml)
    argv = qemu_io.read_rbd_argv(host.cmdline(status.pid), name) if status is not None else ()
    if argv:
        host.run(*argv, timeout=limit)


def _report_full_pool(agent: VirtualDomain, status_xml: str, target: str) -> str:
    from kvmha.resources.virtual_domain.monitoring import storage_faults

    return storage_faults.report_full_pool(agent, status_xml, target)


def _find_places(agent: VirtualDomain, status_xml: str, key: str, limit: float) -> dict[str, str]:
    """Return what is to be looked at, each place once, and keep that for the next monitors."""
    from kvmha.storage.disks import find_written_disks
    from kvmha.tools.domain import DomainXmlError

    host = agent.host
    names = {}
    try:
        disks = host.call_with_timeout(lambda: find_written_disks(host, status_xml), what="storage", timeout=limit)
        for each in disks:
            disk = each.disk
            mount = each.mount
            if disk.image.protocol == RBD:
                names[disk.image.name] = f"{RBD}:{disk.target}"
            elif mount is not None and each.is_on_server:
                if mount.type in KILLABLE:
                    names[mount.point] = f"{SERVER}:{disk.target}"
            elif mount is not None:
                major, minor = host.device_number(disk.path) if disk.path.startswith("/dev/") else mount.device
                names[host.link(f"/sys/dev/block/{major}:{minor}").rpartition("/")[2]] = f"{DEVICE}:{disk.target}"
        places = {name: place for place, name in names.items() if place}
        state_file.write(host, STATE_FILE, agent.env.instance, {"disks": key, **places})
    except (CommandError, OSError, DomainXmlError):
        return {}
    return places
