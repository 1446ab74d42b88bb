"""Whose QEMU a process is whose arguments cannot be read.

The kernel takes them from the process's memory, and so waits while that is locked: for a dead file server, or a device.
Its program, its descriptors and libvirt's files need no such lock.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandTimeout
from kvmha.policy.guest import GuestIdentity
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

EMULATORS = ("qemu-system", "qemu-kvm", "kvm")
"""How the distributions' names of QEMU begin."""


def identify(host: Host, pid: int) -> GuestIdentity | None:
    """Return whose QEMU it is; None for another program. Raises CommandTimeout for a QEMU that nothing names."""
    name = qemu_process.find_by_pid_file(host, pid)
    program = host.exe(pid).rpartition("/")[2]
    if not name and program and not program.startswith(EMULATORS):
        # Also if libvirt has noted its id: that may have been used again.
        return None
    for file in host.list_names(qemu_process.STATUS_FOLDER):
        guest = GuestIdentity(name=file.removesuffix(".xml"))
        status = qemu_process.parse_status(qemu_process.read_status_xml(host, guest)) if file.endswith(".xml") else None
        if status is not None and status.pid == pid and name in ("", guest.name):
            _tell_monitor(host, guest.name)
            return qemu_process.read_noted_identity(host, guest.name)
    if name:
        return GuestIdentity(name=name)
    process = host.process(pid)
    if process is None or process.is_kernel:
        return None
    raise make_doubt(pid)


def make_doubt(pid: int) -> CommandTimeout:
    """Return the error about a QEMU that may be any guest's."""
    return CommandTimeout((f"process {pid}",), "may be the guest's QEMU: it is stuck, and its arguments cannot be read")


def _tell_monitor(host: Host, name: str) -> None:
    path = f"{qemu_process.STUCK_MARKS}/{name}"
    if not host.exists(path):
        with contextlib.suppress(OSError):
            host.write(path, "")
