"""The file systems below /run and /var that are full or read-only."""

from __future__ import annotations

import posix

from kvmha.host import Host

FULL = "full"
READ_ONLY = "read-only"

FOLDERS = ("/run", "/var", "/var/lib/kvmha", "/var/lib/libvirt", "/var/lib/pacemaker", "/var/log")
LEAST_BYTES = 16 << 20

TIMEOUT_S = 10.0


def list_faults(host: Host) -> list[str]:
    """Return FAULT:PATH for each, with the first of its folders. Raises CommandError."""
    return host.call_with_timeout(lambda: _find_faults(host), what="/var", timeout=TIMEOUT_S)


def _find_faults(host: Host) -> list[str]:
    failed = []
    faults: dict[int, str] = {}
    for folder in FOLDERS:
        try:
            device = host.inode(folder)[0]
            space = posix.statvfs(folder)
        except FileNotFoundError:
            continue
        except OSError:
            failed.append(f"{READ_ONLY}:{folder}")
            continue
        # Pacemaker is not root, and gets none of the reserved blocks. btrfs counts no inodes.
        is_full = space.f_bavail * space.f_frsize < LEAST_BYTES or (space.f_files and not space.f_favail)
        if space.f_flag & posix.ST_RDONLY:
            faults.setdefault(device, f"{READ_ONLY}:{folder}")
        elif is_full:
            faults.setdefault(device, f"{FULL}:{folder}")
    return [*failed, *faults.values()]
