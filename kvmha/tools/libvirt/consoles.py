"""A guest's serial console; and its screen, at a socket that libvirt hands to QEMU, which need not listen anywhere."""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt.connection import Connection, LibvirtError


class Screens(Connection):
    """The screens of this node's guests; a descriptor cannot come from another node."""

    def open_screen(self, guest: GuestIdentity, index: int) -> int:
        """Return a descriptor that is connected to the guest's <graphics> of that place. Its password is asked for."""
        descriptor = self._on_domain(guest, lambda _libvirt, domain: int(domain.openGraphicsFD(index, 0)))
        if descriptor is None:
            raise LibvirtError(f"says: {guest.label} does not run any more")
        return descriptor


def console_argv(uri: str, uuid: str, *, takes_over: bool = False) -> tuple[str, ...]:
    """Return the command that attaches its terminal to a guest's serial console; --safe refuses a second one."""
    return "virsh", "--connect", uri, "console", "--safe", *(["--force"] if takes_over else []), uuid
