"""The files of cloud-init in a guest's Linux, by libguestfs: what it has done, and a seed for the next start."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import yaml

from kvmha.record import Record
from kvmha.tools.guest_images.guestfs import launched, mount_linux, read_text

OFF = "/etc/cloud/cloud-init.disabled"

SEED = "/var/lib/cloud/seed/nocloud"
SEED_FILES = ("meta-data", "user-data", "network-config")

CONFIGS = ("/etc/cloud/cloud.cfg", "/etc/cloud/cloud.cfg.d/*.cfg")

NETWORK_FILES = (
    "/etc/NetworkManager/system-connections/cloud-init-*.nmconnection",
    "/etc/systemd/network/10-cloud-init-*.network",
)
"""It writes one for each name of an interface, and removes none. netplan and ifupdown have one file for all."""

SYSCONFIG_FILES = (
    "/etc/sysconfig/network-scripts/ifcfg-*",
    "/etc/sysconfig/network-scripts/route*-*",
    "/etc/sysconfig/network/ifcfg-*",
    "/etc/sysconfig/network/ifroute-*",
)
"""Likewise, but only their first line tells who has written them."""

SYSCONFIG_HEADER = "# Created by cloud-init"


class CloudInit(Record):
    """cloud-init in one system."""

    is_installed: bool = False
    source: str = ""
    """Where it has got its data from, in its own words; empty if it has never run."""
    is_off: bool = False
    """It was switched off by an empty file, as after a seed of kvmha. Ubuntu's installer leaves a text in that file."""
    user: str = ""
    """The administrator of the newest seed that has named one."""
    ignores_addresses: bool = False
    """The system's own settings have the key network, which goes before the network-config of any seed."""
    waiting: Mapping[str, str] = {}
    """The files of a seed for the next start, by name."""

    @property
    def has_run(self) -> bool:
        """Whether the system has booted with it."""
        return bool(self.source)

    @property
    def was_seeded(self) -> bool:
        """Whether a seed has set the addresses of the system, or is about to."""
        return (self.is_off and "NoCloud" in self.source) or bool(self.waiting)

    @property
    def waiting_settings(self) -> dict[str, object]:
        """Those of the seed for the next start."""
        return _parse_settings(self.waiting.get("user-data", ""))


def inspect(handle: Any) -> CloudInit:
    """Return what the files of a mounted system say."""
    waiting = {name: text for name in SEED_FILES if (text := read_text(handle, f"{SEED}/{name}"))}
    paths = handle.glob_expand("/var/lib/cloud/instances/*/cloud-config.txt")
    paths.sort(key=lambda path: handle.statns(path)["st_mtime_sec"], reverse=True)
    texts = (waiting.get("user-data", ""), *(read_text(handle, path) for path in paths))
    own = (_parse_settings(read_text(handle, path)) for pattern in CONFIGS for path in handle.glob_expand(pattern))
    return CloudInit(
        is_installed=bool(handle.exists("/etc/cloud/cloud.cfg")),
        source=read_text(handle, "/var/lib/cloud/instance/datasource"),
        is_off=bool(handle.exists(OFF)) and not read_text(handle, OFF),
        user=next(filter(None, map(_parse_user, texts)), ""),
        ignores_addresses=any(settings.get("network") for settings in own),
        waiting=waiting,
    )


def _parse_settings(text: str) -> dict[str, object]:
    with contextlib.suppress(yaml.YAMLError, ValueError, RecursionError):
        if isinstance(settings := yaml.safe_load(text), dict):
            return settings
    return {}


def _parse_user(text: str) -> str:
    user = _parse_settings(text).get("user")
    name = user.get("name") if isinstance(user, dict) else user
    return name if isinstance(name, str) else ""


def switch_on(handle: Any) -> None:
    """Have cloud-init run at the next start, without a seed that was waiting for that."""
    handle.rm_rf(SEED)
    handle.rm_f(OFF)


def remove_network_files(handle: Any) -> None:
    """Remove the addresses that cloud-init has set: beside new ones, the system might choose these."""
    for path in (path for pattern in NETWORK_FILES for path in handle.glob_expand(pattern)):
        handle.rm_f(path)
    for path in (path for pattern in SYSCONFIG_FILES for path in handle.glob_expand(pattern)):
        if read_text(handle, path).startswith(SYSCONFIG_HEADER):
            handle.rm_f(path)


def store_seed(
    sockets: Sequence[str], make_files: Callable[[CloudInit], Mapping[str, str]], *, has_address: bool
) -> str:
    """Leave a seed on the disks at these sockets of NBD; return why they cannot take one. Raises CommandError."""
    with launched(sockets) as handle:
        if obstacle := mount_linux(handle):
            return obstacle
        found = inspect(handle)
        if not found.is_installed:
            obstacle = "it has no cloud-init"
        elif found.has_run and "NoCloud" not in found.source:
            obstacle = "its cloud-init was set up by an installer, or for a cloud"
        elif has_address and found.ignores_addresses:
            obstacle = "the key network in /etc/cloud keeps its cloud-init from setting addresses"
        else:
            _write_seed(handle, make_files(found))
            if has_address:
                # Last, so that an interruption leaves no system without any address.
                handle.sync()
                remove_network_files(handle)
        handle.umount_all()
        handle.shutdown()
        return obstacle


def _write_seed(handle: Any, files: Mapping[str, str]) -> None:
    """Write it with cloud-init switched off, which would give the guest DHCP for half a seed."""
    handle.touch(OFF)
    handle.sync()
    handle.rm_rf(SEED)
    handle.mkdir_p(SEED)
    # It may have the hash of a password.
    handle.chmod(0o700, SEED)
    for name, text in files.items():
        handle.write(f"{SEED}/{name}", text.encode())
    handle.sync()
    handle.rm_f(OFF)
