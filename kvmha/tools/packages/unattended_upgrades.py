"""Programs that install updates by themselves: unattended-upgrades of Debian and Ubuntu, and dnf-automatic."""

from __future__ import annotations

import contextlib
import re

from kvmha.host import Host

APT = "unattended-upgrades"
DNF = "dnf-automatic"

PACKAGES = ("corosync", "pacemaker")

APT_PROGRAM = "/usr/bin/unattended-upgrade"
APT_SETTINGS = ("apt-config", "dump", "--format", "%f=%v%n", "APT::Periodic", "Unattended-Upgrade::Package-Blacklist")

TIMERS = "/etc/systemd/system/timers.target.wants"
DNF_SETTINGS = ("/etc/dnf/automatic.conf", "/etc/dnf/dnf.conf")


def find_active(host: Host, *, timeout: float) -> tuple[str, ...]:
    """Return those of them that would install a new corosync or Pacemaker. Raises CommandError, OSError."""
    is_apt = host.exists(APT_PROGRAM) and _does_apt_install(host.run(*APT_SETTINGS, timeout=timeout).out)
    return (*([APT] if is_apt else []), *([DNF] if _does_dnf_install(host) else []))


def _does_apt_install(settings: str) -> bool:
    pairs = [line.partition("=")[::2] for line in settings.lower().splitlines()]
    values = dict(pairs)
    if values.get("apt::periodic::enable") == "0" or values.get("apt::periodic::unattended-upgrade", "0") in ("", "0"):
        return False
    patterns = [value for name, value in pairs if name.startswith("unattended-upgrade::") and value]
    with contextlib.suppress(re.error):
        return not all(any(re.match(pattern, package) for pattern in patterns) for package in PACKAGES)
    return True


def _does_dnf_install(host: Host) -> bool:
    from fnmatch import fnmatch

    timers = [name for name in host.list_names(TIMERS) if name.startswith(DNF)]
    text = "\n".join(host.read(path) for path in DNF_SETTINGS if timers and host.exists(path))
    is_applied = re.search(r"(?im)^apply_updates\s*=\s*(yes|true|on|1)\s*$", text) is not None
    if f"{DNF}-install.timer" not in timers and not (f"{DNF}.timer" in timers and is_applied):
        return False
    patterns = " ".join(re.findall(r"(?m)^exclude(?:pkgs)?\s*=(.*)$", text)).replace(",", " ").split()
    return not all(any(fnmatch(package, pattern) for pattern in patterns) for package in PACKAGES)
