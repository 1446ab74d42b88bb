"""Give the Linux on a clone's disks an identity of its own, by libguestfs.

Files are overwritten in place, so they keep their owners and their labels of SELinux. No program of the guest is run.
"""

from __future__ import annotations

import os
import re
import tempfile
import uuid
from collections.abc import Sequence
from typing import Any

from kvmha.host import Host
from kvmha.record import Record
from kvmha.tools.guest_images import guest_cloud_init
from kvmha.tools.guest_images.guest_cloud_init import CloudInit
from kvmha.tools.guest_images.guestfs import WINDOWS, launched, mount_linux, read_text

MACHINE_ID = "machine-id"
HOST_KEYS = "ssh host keys"
HOST_NAME = "host name"

KEY_TYPES = ("rsa", "ecdsa", "ed25519")

SSHD_CONFIGS = ("/etc/ssh/sshd_config", "/etc/ssh/sshd_config.d/*.conf")

NAMED_KEY = re.compile(r'^[ \t]*HostKey[ \t=]+(?:"(/[^"\n]+)"|(/\S+))', re.IGNORECASE | re.MULTILINE)

DROPBEAR_KEYS = "/etc/dropbear/dropbear_*_host_key"
"""ssh-keygen does not write their format."""

FORGOTTEN = (
    "/etc/ssh/ssh_host_dsa_key*",
    "/var/lib/systemd/random-seed",
    "/var/lib/dhcp/*.leases",
    "/var/lib/dhclient/*.lease*",
    "/var/lib/NetworkManager/*.lease",
    "/var/lib/NetworkManager/secret_key",
)
"""What the system makes anew, or does without. With a lease it would ask for the address of its origin."""

KEYGEN_TIMEOUT_S = 120.0


class System(Record):
    """What was found on the disks."""

    obstacle: str = ""
    """Why nothing was renewed."""
    has_old_keys: bool = False
    """The rest was renewed, but not each ssh host key."""
    cloud_init: CloudInit = CloudInit()
    takes_seed: bool = False
    """Its cloud-init is switched on, and a first boot has to follow."""


def renew(host: Host, sockets: Sequence[str], name: str, *, has_seed: bool) -> System:
    """Renew machine-id, ssh host keys and host name on the disks at these sockets of NBD. Raises CommandError.

    cloud-init is switched on again if there is a seed, or if a first boot with one has switched it off: the addresses
    that it has set then are those of the origin, and for the origin's cards.
    """
    with launched(sockets) as handle:
        if obstacle := mount_linux(handle):
            return System(obstacle="it is not Linux; run sysprep in it" if obstacle == WINDOWS else obstacle)
        _renew_machine_id(handle)
        has_old_keys = not _renew_host_keys(host, handle, name)
        _rename(handle, name)
        for path in (path for pattern in FORGOTTEN for path in handle.glob_expand(pattern)):
            handle.rm_f(path)
        found = guest_cloud_init.inspect(handle)
        takes_seed = found.is_installed and (has_seed or found.was_seeded)
        if takes_seed:
            guest_cloud_init.switch_on(handle)
        if takes_seed and not found.ignores_addresses:
            guest_cloud_init.remove_network_files(handle)
        handle.umount_all()
        handle.shutdown()
        return System(has_old_keys=has_old_keys, cloud_init=found, takes_seed=takes_seed)


def _renew_machine_id(handle: Any) -> None:
    new = f"{uuid.uuid4().hex}\n".encode()
    for path in ("/etc/machine-id", "/var/lib/dbus/machine-id"):
        # An image that has never booted has none, and makes its own.
        if re.fullmatch(r"[0-9a-f]{32}\s*", _read_linked(handle, path)):
            handle.write(path, new)


def _read_linked(handle: Any, path: str) -> str:
    """Return the text of a file, or of the one that a link leads to; nothing if there is none."""
    return read_text(handle, handle.realpath(path)) if handle.is_file(path, followsymlinks=True) else ""


def _list_host_keys(handle: Any) -> list[str]:
    """Return where sshd looks for its keys."""
    texts = (_read_linked(handle, path) for pattern in SSHD_CONFIGS for path in handle.glob_expand(pattern))
    named = ("".join(groups) for text in texts for groups in NAMED_KEY.findall(text))
    return sorted({*named, *(f"/etc/ssh/ssh_host_{kind}_key" for kind in KEY_TYPES)})


def _renew_host_keys(host: Host, handle: Any, name: str) -> bool:
    """Replace the keys that are there, and tell whether those were all. Debian would make no missing ones."""
    is_whole = not handle.glob_expand(DROPBEAR_KEYS)
    with tempfile.TemporaryDirectory(prefix="kvmha-keys-", dir="/run") as folder:
        for number, path in enumerate(_list_host_keys(handle)):
            old = _read_linked(handle, path)
            if "PRIVATE KEY" in old:
                hint = _read_linked(handle, f"{path}.pub").partition(" ")[0] or path
                kind = next((kind for kind in KEY_TYPES if kind in hint), "ed25519")
                new = os.path.join(folder, str(number))
                host.run("ssh-keygen", "-q", "-t", kind, "-N", "", "-C", name, "-f", new, timeout=KEYGEN_TIMEOUT_S)
                for suffix in ("", ".pub"):
                    handle.write(path + suffix, host.read_bytes(new + suffix))
            elif old or handle.is_symlink(path):
                # An agent has the private key, or a file system that is not mounted here.
                is_whole = False
    return is_whole


def _rename(handle: Any, name: str) -> None:
    old, dot, domain = read_text(handle, "/etc/hostname").strip().partition(".")
    new = name.replace("_", "-")
    handle.write("/etc/hostname", f"{new if '.' in new else new + dot + domain}\n".encode("utf-8", "surrogateescape"))
    hosts = read_text(handle, "/etc/hosts")
    if old and old != "localhost" and hosts:
        word = re.compile(rf"(?<=\s){re.escape(old)}(?=[.\s]|$)")
        # Any other line with the old name is the address of the origin, and stays true.
        lines = (word.sub(new, line) if line.startswith(("127.", "::1")) else line for line in hosts.splitlines(True))
        handle.write("/etc/hosts", "".join(lines).encode("utf-8", "surrogateescape"))
