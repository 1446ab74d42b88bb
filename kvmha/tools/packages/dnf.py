"""dnf: what can be updated, and how it is installed (dnf(8))."""

from __future__ import annotations

import re

from kvmha.policy.maintenance.package_updates import RPM_INSTALLED, PackageManager, PackageUpdate

# A repository that is away would otherwise be skipped, where the configuration says so.
DNF = "dnf --quiet --assumeyes --setopt=*.skip_if_unavailable=False"

# bash.x86_64    5.1.8-9.el9    baseos; a long name has the rest in the next line. The last column is padded too.
_AVAILABLE = re.compile(r"^(\S+)\.[^\s.]+\s+(\S+)\s+\S+ *$", re.MULTILINE)


def parse_updates(text: str) -> tuple[PackageUpdate, ...]:
    """Return the packages that ``dnf check-update`` lists; it does not print the installed versions."""
    # Below "Obsoleting Packages" stand those that take the place of others, and those others indented.
    found = dict(_AVAILABLE.findall(text))
    return tuple(PackageUpdate(name=name, version=version) for name, version in found.items())


def find_error(text: str) -> str:
    """Return the first error."""
    errors = [line.strip() for line in text.splitlines() if line.startswith("Error: ")]
    return errors[0].removeprefix("Error: ") if errors else ""


MANAGER = PackageManager(
    name="dnf",
    found_by="/usr/bin/dnf",
    refresh=(*DNF.split(), "--refresh", "makecache"),
    list_updates=(*DNF.split(), "check-update"),
    list_all=(*DNF.split(), "--disableexcludes=all", "--disableplugin=versionlock*", "check-update"),
    list_installed=RPM_INSTALLED,
    # 100: there are updates.
    list_codes=(0, 100),
    parse_updates=parse_updates,
    install=f"{DNF} upgrade",
    find_error=find_error,
    kernels=("kernel",),
    # What dnf needs-restarting(8) looks at, and the libraries that all daemons use.
    needs_reboot=("glibc", "systemd", "dbus", "linux-firmware", "microcode_ctl", "openssl-libs", "gnutls"),
)
