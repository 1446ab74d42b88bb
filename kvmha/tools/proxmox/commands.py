"""What is run on a host of Proxmox, and how its backup tools name files."""

from __future__ import annotations

import re

from kvmha.record import Record

FIND_VOLUME = """\
path=$(pvesm path "$0") || exit
case $path in /*) ;; *) printf '%s\\n\\n\\n' "$path"; exit ;; esac
[ -e "$path" ] || perl -MPVE::Storage -e 'PVE::Storage::activate_volumes(PVE::Storage::config(), [@ARGV])' "$0" >&2
if [ -b "$path" ]; then
    block=/sys/class/block/$(basename "$(readlink -f "$path")")
    writes=$(awk '$3 > 0 {print $7, $14}' "$block/stat") && [ -n "$writes" ] && number=$(cat "$block/diskseq") &&
        stamp="$(cat /proc/sys/kernel/random/boot_id) $number $writes"
    printf '%s\\ndevice\\n%s\\n' "$path" "$stamp"
else
    stamp=$(stat -L -c '%i %s %y' "$path") && printf '%s\\nfile\\n%s\\n' "$path" "$stamp"
fi
"""
"""Proxmox deactivates the LVM volume of a guest that is off. A device has no time of its last change; but the kernel
counts the sectors that are written to it and discarded, provided that it has counted those that udev has read."""


class Volume(Record):
    """A volume on its host."""

    path: str
    """As QEMU opens it; for Ceph that is not a file."""
    is_file: bool
    stamp: str
    """Another one after each write; empty if the host cannot tell."""


def conf_path(number: str) -> str:
    """Return the configuration of a guest on the host that has it."""
    return f"/etc/pve/qemu-server/{number}.conf"


def find_container_argv(number: str) -> tuple[str, ...]:
    """Return the command that succeeds if that number is a container's."""
    return ("test", "-e", f"/etc/pve/lxc/{number}.conf")


def status_argv(number: str) -> tuple[str, ...]:
    """Return the command that tells whether a guest runs."""
    return ("qm", "status", number)


def parse_status(out: str) -> str:
    """Return its word: stopped, running, paused and others."""
    match = re.search(r"^status: (\S+)", out, re.M)
    return match[1] if match else "unknown"


def volume_argv(volume: str) -> tuple[str, ...]:
    """Return the command that finds a volume, such as local-lvm:vm-101-disk-0."""
    return ("sh", "-c", FIND_VOLUME, volume)


def parse_volume(out: str) -> Volume:
    """Return what that command has found; a login may have printed lines before."""
    path, kind, stamp = ["", "", "", *out.removesuffix("\n").split("\n")][-3:]
    return Volume(path=path, is_file=kind == "file", stamp=stamp)


def is_file_of_drive(name: str, key: str) -> bool:
    """Tell whether ``vma extract`` or proxmox-backup-client gives a drive's raw image that name."""
    return re.fullmatch(rf"(tmp-)?(disk-)?drive-{key}(-backup)?\.(raw|img)", name) is not None
