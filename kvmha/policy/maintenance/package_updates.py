"""Packages of the operating system that have a newer version, and how a package manager is told to install them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from kvmha.policy.hosts.program_version import parse_version
from kvmha.record import Record

INSTALL_UNIT = "kvmha-update-install"
"""The service in which packages are installed: it goes on if the connection or this process ends."""

RPM_INSTALLED = ("rpm", "--query", "--all", "--queryformat=installed %{NAME} %{EVR}\\n")
"""``list_installed`` of the managers whose packages are RPMs."""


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


def find_differences(installed: Mapping[str, Mapping[str, str]]) -> tuple[str, ...]:
    """Return a sentence on each package of which nodes have different versions; ``installed`` is by node and name."""
    by_package: dict[str, dict[str, str]] = {}
    for node, packages in sorted(installed.items()):
        for name, version in packages.items():
            by_package.setdefault(name, {})[node] = version
    return tuple(
        f"{name} is {', '.join(f'{version} on {node}' for node, version in versions.items())}"
        for name, versions in sorted(by_package.items())
        if len(set(versions.values())) > 1
    )


def find_rejoin_problem(feature_sets: Mapping[str, str]) -> str:
    """Return which nodes cannot join a cluster that an updated node coordinates; nothing if all can.

    The coordinator rejects a Pacemaker whose feature set is older in its first two numbers (Pacemaker Administration,
    "Rolling (node by node)").
    """
    numbers = {node: parse_version(text)[:2] for node, text in feature_sets.items() if text}
    newest = max(numbers, key=lambda node: numbers[node], default="")
    old = sorted(node for node in numbers if numbers[node] < numbers[newest])
    if not old:
        return ""
    return (
        f"Pacemaker has the feature set {feature_sets[newest]} on {newest}, and {feature_sets[old[0]]} on "
        f"{', '.join(old)}: once an updated node coordinates, an old one that is stopped or fenced cannot join again "
        "until it is updated"
    )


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
    list_all: tuple[str, ...] = ()
    """Like ``list_updates``, with what is held, locked, excluded or kept back as well."""
    list_installed: tuple[str, ...] = ()
    """Print a line for each package: its state, such as "installed", its name and its version."""
    locked: str = ""
    """What ``refresh`` says if it does not wait for another program's lock."""

    def has_kernel(self, updates: Iterable[PackageUpdate]) -> bool:
        """Tell whether a kernel is among the packages."""
        return any(update.name.startswith(self.kernels) for update in updates)

    def is_reboot_needed(self, updates: Iterable[PackageUpdate]) -> bool:
        """Tell whether the packages take effect only after a reboot."""
        return any(update.name.startswith((*self.kernels, *self.needs_reboot)) for update in updates)
