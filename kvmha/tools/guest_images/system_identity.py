"""Give the Linux on a clone's disks an identity of its own, by libguestfs.

Files are overwritten in place, so they keep their owners and their labels of SELinux. No program of the guest is run.
"""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
import uuid
from typing import TYPE_CHECKING

from kvmha.record import Record
from kvmha.tools.guest_images.guestfs import launched

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

    from kvmha.host import Host

MACHINE_ID = "machine-id"
HOST_KEYS = "ssh host keys"
HOST_NAME = "host name"

KEY_TYPES = ("rsa", "ecdsa", "ed25519")

FORGOTTEN = (
    "/etc/ssh/ssh_host_dsa_key*",
    "/var/lib/systemd/random-seed",
    "/var/lib/dhcp/*.leases",
    "/var/lib/dhclient/*.lease*",
    "/var/lib/NetworkManager/*.lease",
    "/var/lib/NetworkManager/secret_key",
)
"""What the system makes anew, or does without. With a lease it would ask for the address of its origin."""

CLOUD_INIT_OFF = "/etc/cloud/cloud-init.disabled"

KEYGEN_TIMEOUT_S = 120.0


class System(Record):
    """What was found on the disks."""

    obstacle: str = ""
    """Why nothing was renewed."""
    has_cloud_init: bool = False
    takes_seed: bool = False
    """Its cloud-init is switched on, and a first boot has to follow."""


def renew(host: Host, sockets: Sequence[str], name: str, *, has_seed: bool) -> System:
    """Renew machine-id, ssh host keys and host name on the disks at these sockets of NBD. Raises CommandError.

    cloud-init is switched on again if there is a seed, or if a first boot with one has switched it off: the addresses
    that it has set then are those of the origin, and for the origin's cards.
    """
    with launched(sockets, is_written=True) as handle:
        roots = handle.inspect_os()
        if len(roots) != 1:
            return System(obstacle="its disks have several systems" if roots else "no system is found on its disks")
        if handle.inspect_get_type(roots[0]) != "linux":
            remedy = "; run sysprep in it" if handle.inspect_get_type(roots[0]) == "windows" else ""
            return System(obstacle=f"it is not Linux{remedy}")
        for folder, device in sorted(handle.inspect_get_mountpoints(roots[0]).items()):
            # A server's folder, or a disk that is gone, may be among them.
            with contextlib.suppress(RuntimeError) if folder != "/" else contextlib.nullcontext():
                handle.mount(device, folder)
        _renew_machine_id(handle)
        _renew_host_keys(host, handle, name)
        _rename(handle, name)
        for path in (path for pattern in FORGOTTEN for path in handle.glob_expand(pattern)):
            handle.rm_f(path)
        has_cloud_init = bool(handle.exists("/etc/cloud/cloud.cfg"))
        # Ubuntu's installer leaves that file too, with a text in it.
        is_off = handle.exists(CLOUD_INIT_OFF) and not _read(handle, CLOUD_INIT_OFF)
        was_seeded = is_off and "NoCloud" in _read(handle, "/var/lib/cloud/instance/datasource")
        takes_seed = has_cloud_init and bool(has_seed or was_seeded)
        if takes_seed:
            handle.rm_f(CLOUD_INIT_OFF)
        handle.umount_all()
        handle.shutdown()
        return System(has_cloud_init=has_cloud_init, takes_seed=takes_seed)


def _read(handle: Any, path: str) -> str:
    return str(handle.read_file(path), "utf-8", "surrogateescape") if handle.is_file(path) else ""


def _renew_machine_id(handle: Any) -> None:
    new = f"{uuid.uuid4().hex}\n".encode()
    for path in ("/etc/machine-id", "/var/lib/dbus/machine-id"):
        # An image that has never booted has none, and makes its own.
        if re.fullmatch(r"[0-9a-f]{32}\s*", _read(handle, path)):
            handle.write(path, new)


def _renew_host_keys(host: Host, handle: Any, name: str) -> None:
    """Replace the keys that are there: without cloud-init, Debian makes no missing ones."""
    with tempfile.TemporaryDirectory(prefix="kvmha-keys-", dir="/run") as folder:
        for kind in KEY_TYPES:
            path = f"/etc/ssh/ssh_host_{kind}_key"
            new = os.path.join(folder, kind)
            if handle.is_file(path):
                host.run("ssh-keygen", "-q", "-t", kind, "-N", "", "-C", name, "-f", new, timeout=KEYGEN_TIMEOUT_S)
                for suffix in ("", ".pub"):
                    handle.write(path + suffix, host.read_bytes(new + suffix))


def _rename(handle: Any, name: str) -> None:
    old, dot, domain = _read(handle, "/etc/hostname").strip().partition(".")
    new = name.replace("_", "-")
    handle.write("/etc/hostname", f"{new if '.' in new else new + dot + domain}\n".encode("utf-8", "surrogateescape"))
    hosts = _read(handle, "/etc/hosts")
    if old and old != "localhost" and hosts:
        word = re.compile(rf"(?<=\s){re.escape(old)}(?=[.\s]|$)")
        # Any other line with the old name is the address of the origin, and stays true.
        lines = (word.sub(new, line) if line.startswith(("127.", "::1")) else line for line in hosts.splitlines(True))
        handle.write("/etc/hosts", "".join(lines).encode("utf-8", "surrogateescape"))
