"""The user as whom QEMU runs, and commands as that user: a server with root_squash refuses root what it allows QEMU."""

from __future__ import annotations

import os

from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.libvirt import qemu_conf
from kvmha.tools.linux import mountinfo

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

DEFAULT_USERS = ("libvirt-qemu", "qemu")
"""Of Debian and its kin, and of RHEL and SLES."""

TEST_TIMEOUT_S = 30.0


class GuestUser(Record):
    """The owner of QEMU's processes."""

    name: str = "root"
    uid: int = 0
    gid: int = 0

    @property
    def launcher(self) -> tuple[str, ...]:
        """The command that starts another one with this user's rights alone."""
        return ("setpriv", f"--reuid={self.uid}", f"--regid={self.gid}", "--init-groups")

    @property
    def server_launcher(self) -> tuple[str, ...]:
        """The command that starts another one as this user for servers, and as root for this node's own files."""
        return (*self.launcher, "--inh-caps=+dac_override", "--ambient-caps=+dac_override")


def find_guest_user(host: Host) -> GuestUser:
    """Return the user that qemu.conf names, or else that of the distribution's libvirt."""
    settings = qemu_conf.read(host)
    names = (settings["user"],) if "user" in settings else DEFAULT_USERS
    for name in names:
        ids = host.find_user(name.lstrip("+"), settings.get("group", "").lstrip("+"))
        if ids is not None:
            return GuestUser(name=name, uid=ids[0], gid=ids[1])
    return GuestUser()


def is_refused_to_root(host: Host, path: str, *, write: bool) -> bool:
    """Tell whether a server refuses a file to root. A device is not opened."""
    try:
        if host.kind(path) == "file":
            host.try_open(path, write=write)
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def launcher_for(host: Host, path: str, *, write: bool) -> tuple[str, ...]:
    """Return what has to stand before a command that opens this file; nothing if root may open it."""
    return find_guest_user(host).server_launcher if is_refused_to_root(host, path, write=write) else ()


def launcher_for_new_file(host: Host, folder: str, subject: str) -> tuple[str, ...]:
    """Return what makes a new file one that QEMU can open: on a server with root_squash, libvirt cannot give it one.

    Raises UserError, which begins with ``subject``, if nobody may make such a file.
    """
    mount = mountinfo.resolve_path(host, folder, mountinfo.read(host))[1]
    user = find_guest_user(host)
    if mount is None or not mount.may_hang or not user.uid:
        return ()
    probe = f"{folder}/.kvmha-{os.getpid()}"
    try:
        host.write(probe, "")
        is_squashed = host.mode_and_owner(probe)[1] != 0
        host.remove(probe)
    except OSError:
        is_squashed = True
    if is_squashed and not passes_test(host, user, "-w", folder):
        raise UserError(
            about(
                subject,
                f"neither root nor {user.name} may make a file for QEMU in {folder} (on the "
                f"file server, run chown {user.uid}:{user.gid} on that folder)",
            )
        )
    return user.server_launcher if is_squashed else ()


def passes_test(host: Host, user: GuestUser, condition: str, path: str) -> bool:
    """Tell whether test(1) succeeds as the user of QEMU."""
    return host.run(*user.launcher, "test", condition, path, timeout=TEST_TIMEOUT_S, ok=(0, 1)).rc == 0
