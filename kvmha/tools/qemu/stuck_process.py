"""Whose QEMU a process is whose arguments cannot be read.

The kernel takes them from the process's memory, and so waits while that is locked: for a dead file server, or a device.
Its program, its descriptors and libvirt's files need no such lock.
"""

from __future__ import annotations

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
    name = _find_by_pid_file(host, pid)
    program = host.exe(pid).rpartition("/")[2]
    if not name and program and not program.startswith(EMULATORS):
        # Also if libvirt has noted its id: that may have been used again.
        return None
    for file in host.list_names(qemu_process.STATUS_FOLDER):
        guest = GuestIdentity(name=file.removesuffix(".xml"))
        text = qemu_process.read_status_xml(host, guest) if file.endswith(".xml") else ""
        status = qemu_process.parse_status(text)
        if status is not None and status.pid == pid and name in ("", guest.name):
            return guest.replace(uuid=text.partition("<uuid>")[2].partition("</uuid>")[0].lower())
    if name:
        return GuestIdentity(name=name)
    process = host.process(pid)
    if process is None or process.is_kernel:
        return None
    raise make_doubt(pid)


def make_doubt(pid: int) -> CommandTimeout:
    """Return the error about a QEMU that may be any guest's."""
    return CommandTimeout((f"process {pid}",), "may be the guest's QEMU: it is stuck, and its arguments cannot be read")


def _find_by_pid_file(host: Host, pid: int) -> str:
    """Return the domain whose pid file a process has open, or nothing.

    libvirt leaves it open and locked in each QEMU (virExec), also in one that it has forgotten after a destroy.
    """
    for number in host.list_names(f"/proc/{pid}/fd"):
        folder, _, file = host.link(f"/proc/{pid}/fd/{number}").removesuffix(" (deleted)").rpartition("/")
        # driver.pid is that of libvirt's daemon.
        if folder == qemu_process.STATUS_FOLDER and file.endswith(".pid") and file != "driver.pid":
            return file.removesuffix(".pid")
    return ""
