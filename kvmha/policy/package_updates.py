"""Packages of the operating system that have a newer version, and how a package manager is told to install them."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable


class PackageUpdate(Record):
    """A package that would be installed."""

    name: str
    version: str
    installed: str = ""
    """The version that is installed; empty for a new package, and where it is not known."""


def merge_updates(earlier: Iterable[PackageUpdate], later: Iterable[PackageUpdate]) -> tuple[PackageUpdate, ...]:
    """Return the packages of an installation that was repeated: from their first version to their last one."""
    merged = {update.name: update for update in earlier}
    for update in later:
        first = merged.get(update.name, update)
        merged[update.name] = update.replace(installed=first.installed)
    return tuple(merged.values())


class PackageManager(Record):
    """A package manager: how it is found, and its commands."""

    name: str
    found_by: str
    """A path that only a system with this package manager has."""
    refresh: tuple[str, ...]
    """Fetch the lists of packages; fails if a repository is away."""
    list_updates: tuple[str, ...]
    """Print what would be installed, and change nothing."""
    list_codes: tuple[int, ...]
    """The exit codes of ``list_updates`` that are answers; all but 0 say that there are updates."""
    parse_updates: Callable[[str], tuple[PackageUpdate, ...]]
    """It may raise ValueError."""
    install: str
    """A shell script that installs all of it and asks nothing. It may be run again after it was killed."""
    find_error: Callable[[str], str]
    """Return the reason from the output of a command that has failed; empty if there is none."""
    kernels: tuple[str, ...]
    """How the names of kernels begin."""
    needs_reboot: tuple[str, ...]
    """How the names of other packages begin that take effect only after a reboot."""

    def has_kernel(self, updates: Iterable[PackageUpdate]) -> bool:
        """Tell whether a kernel is among the packages."""
        return any(update.name.startswith(self.kernels) for update in updates)

    def is_reboot_needed(self, updates: Iterable[PackageUpdate]) -> bool:
        """Tell whether the packages take effect only after a reboot."""
        return any(update.name.startswith((*self.kernels, *self.needs_reboot)) for update in updates)
