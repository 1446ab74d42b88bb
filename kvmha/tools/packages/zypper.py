"""zypper: what can be updated, and how it is installed (zypper(8))."""

from __future__ import annotations

from kvmha.policy.maintenance.package_updates import RPM_INSTALLED, PackageManager, PackageUpdate

LOCK_TIMEOUT_S = 300
"""Seconds to wait for another program, such as PackageKit: without this, zypper fails at once."""

ZYPPER = f"env ZYPP_LOCK_TIMEOUT={LOCK_TIMEOUT_S} zypper --non-interactive"

# 102: a reboot is needed; 103: zypper itself was updated.
INSTALL = f"""\
{ZYPPER} update --auto-agree-with-licenses
code=$?
case $code in 102 | 103) exit 0 ;; esac
exit $code
"""


def parse_updates(text: str) -> tuple[PackageUpdate, ...]:
    """Return the packages that ``zypper --xmlout list-updates`` lists. Raises ValueError for another text."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise ValueError(str(error)) from None
    if root.find(".//update-list") is None:
        raise ValueError("no <update-list>")
    return tuple(
        PackageUpdate(
            name=update.get("name", ""), version=update.get("edition", ""), installed=update.get("edition-old", "")
        )
        for update in root.iter("update")
        if update.get("kind", "package") == "package"
    )


def find_error(text: str) -> str:
    """Return what is wrong with a repository, or else the last line that is not empty."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    # [updates|https://...] Valid metadata not found at specified URL
    return next((line for line in lines if line.startswith("[") and "|" in line), lines[-1] if lines else "")


MANAGER = PackageManager(
    name="zypper",
    found_by="/usr/bin/zypper",
    refresh=(*ZYPPER.split(), "refresh"),
    list_updates=(*ZYPPER.split(), "--xmlout", "list-updates"),
    list_all=(*ZYPPER.split(), "--xmlout", "list-updates", "--all"),
    list_installed=RPM_INSTALLED,
    list_codes=(0,),
    parse_updates=parse_updates,
    install=INSTALL,
    find_error=find_error,
    kernels=("kernel-",),
    needs_reboot=("glibc", "systemd", "dbus-1", "libopenssl", "libgnutls", "ucode-"),
)
