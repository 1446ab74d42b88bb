"""Link pip's copy of the agents, DRBD's handlers and systemd's units to where they run; copy libvirt's hook.

The agents run with the system's Python and without its search path (-IS), whatever Python pip put kvmha into.
They look for the library in OCF's tree: resource.d/kvmha/AGENT finds lib/kvmha/kvmha.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterable
from pathlib import Path

import kvmha
from kvmha.errors import UNCHANGED, UserError
from kvmha.host import Host
from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.libvirt import hook
from kvmha.tools.linux.useradd import add_service_user
from kvmha.tools.systemd import systemctl

LIBRARY = Path(kvmha.__file__).resolve().parent

HANDLERS = Path("usr/lib/kvmha")
"""Where DRBD's configuration names the handlers, below the root."""

UNITS = Path("usr/local/lib/systemd/system")
"""Where systemd finds units that no package has installed (systemd.unit(5))."""

COMMAND = Path("usr/bin/kvmha")
"""What the units start."""

HOOK = Path(hook.PATH).relative_to("/")
"""A copy and no link: AppArmor judges the file that a link leads to, and lets libvirtd start none there."""

HOOK_MARK = "\n# kvmha's hook:"

COMPLETION = Path("usr/local/share/bash-completion/completions/kvmha")

UPGRADE_CHECK = LIBRARY / "upgrade_check.sh"

SYSTEM_PYTHON = "/usr/bin/python3"
"""What the agents run with."""

OLDEST_PYTHON = (3, 9)

CLUSTER_MANAGERS = ("pacemaker.service", "pacemaker_remote.service")

DAEMONS = ("kvmha-exporter.service",)
"""What runs all the time once it is enabled."""

EXPORTER_USER = "kvmha-exporter"

SYSTEMD_TIMEOUT_S = 90.0
PYTHON_TIMEOUT_S = 30.0
UPGRADE_CHECK_TIMEOUT_S = 900.0


class LinkChanges(Record):
    """The links that were made or removed; in a dry run those that would be."""

    linked: dict[str, str]
    """The target of each link."""
    removed: tuple[str, ...]
    copied: tuple[str, ...] = ()


def check_system_python(host: Host) -> None:
    """Raise UserError if no agent could run on this system, whatever Python pip has used."""
    command = "import sys; print(*sys.version_info[:2])"
    version = host.run(SYSTEM_PYTHON, "-IS", "-c", command, timeout=PYTHON_TIMEOUT_S).out.split()
    if tuple(map(int, version)) < OLDEST_PYTHON:
        oldest = ".".join(map(str, OLDEST_PYTHON))
        raise UserError(
            about(
                SYSTEM_PYTHON,
                f"version {'.'.join(version)}, and the agents need {oldest} or later (on SLES 15, install "
                "the RPM that ./dev rpm builds)",
            )
        )


def check_upgrade(host: Host, root: Path) -> None:
    """Raise UserError if the cluster cannot take this version: the packages make the same check."""
    folder = "" if root == Path("/") else str(root)
    done = host.run("sh", str(UPGRADE_CHECK), folder, timeout=UPGRADE_CHECK_TIMEOUT_S, ok=(0, 1))
    if done.rc:
        raise UserError(done.err.strip(), is_unchanged=True)


def install(host: Host, root: Path, ocf: Path, *, is_dry_run: bool, report: Callable[[str], None]) -> LinkChanges:
    """Make the links in the system below ``root``, and start its timers. Raises UserError, CommandError, OSError."""
    if root == Path("/"):
        check_system_python(host)
    check_upgrade(host, root)
    links = {ocf / "resource.d/kvmha" / agent.name: agent for agent in shipped_files("agents")}
    links.update({root / HANDLERS / handler.name: handler for handler in shipped_files("handlers")})
    links[ocf / "lib/kvmha/kvmha"] = LIBRARY
    links.update(_service_links(root))
    _check_foreign([*links, root / HOOK])
    targets = {link: Path("/", to.relative_to(root)) if root in to.parents else to for link, to in links.items()}
    changed = {link: to for link, to in targets.items() if not link.is_symlink() or Path(os.readlink(link)) != to}
    for link, target in changed.items():
        if is_dry_run:
            _check_writable(link)
        else:
            _make_link(link, target)
        report(f"{'would link ' if is_dry_run else ''}{link} -> {target}")
    copied = _copy_hook(host, root, is_dry_run=is_dry_run, report=report)
    if root / UNITS in {link.parent for link in links}:
        # Also without a new link: what the old ones lead to may have changed. Services belong to a boot.
        units = [link.name for link in links if link.parent.suffix == ".wants" and link.suffix != ".service"]
        if is_dry_run:
            report(f"would add the user {EXPORTER_USER}, unless it exists")
        elif add_service_user(host, EXPORTER_USER, str(root)):
            report(f"{EXPORTER_USER}: user added")
        if is_running_system(root, host):
            if is_dry_run:
                report(f"would start {', '.join(units)}, and restart the services of kvmha that run")
            else:
                start_units(host, units)
    if not changed:
        report(f"{ocf}: all links exist")
    return LinkChanges(linked={str(link): str(target) for link, target in changed.items()}, removed=(), copied=copied)


def _copy_hook(host: Host, root: Path, *, is_dry_run: bool, report: Callable[[str], None]) -> tuple[str, ...]:
    """Put the hook in place, and have a running libvirt find it; return its path if it is new or changed."""
    path = root / HOOK
    in_checkout = LIBRARY.parent / "packaging/libvirt-hook/kvmha"
    text = (in_checkout if in_checkout.exists() else shipped_files("libvirt-hook")[0]).read_text()
    is_current = path.exists() and path.read_text() == text and os.access(path, os.X_OK)
    if not is_current and is_dry_run:
        _check_writable(path)
    elif not is_current:
        path.parent.mkdir(parents=True, exist_ok=True)
        # libvirt would run a draft in its folder of hooks.
        draft = path.parent.with_name(".kvmha.new")
        draft.write_text(text)
        draft.chmod(0o755)
        draft.replace(path)
    if not is_current:
        report(f"{'would write' if is_dry_run else 'wrote'} {path}")
    # Also for a hook that is there: an earlier run may have ended before this.
    if not is_dry_run and is_running_system(root, host):
        systemctl.reload_active(host, *hook.DAEMONS, timeout=SYSTEMD_TIMEOUT_S)
    return () if is_current else (str(path),)


def _make_link(link: Path, target: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    # A link cannot be rewritten in place; a cluster that asks for the agent meanwhile must find one.
    draft = link.with_name(f".{link.name}.new")
    draft.unlink(missing_ok=True)
    draft.symlink_to(target)
    draft.replace(link)


def _check_writable(link: Path) -> None:
    """Raise PermissionError if a link cannot be made or removed."""
    folder = next(parent for parent in link.parents if parent.exists())
    if not os.access(folder, os.W_OK):
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(folder))


def _service_links(root: Path) -> dict[Path, Path]:
    """Return the links of what a package has beside the agents; none in a checkout, which has no command to start."""
    units = {unit.name: unit for unit in installed_files("share/kvmha/systemd")}
    if not units:
        return {}
    preset = units.pop("kvmha.preset")
    links = {root / UNITS / name: unit for name, unit in units.items()}
    for name in systemctl.parse_preset(preset.read_text()):
        target = systemctl.parse_wanted_by(units[name].read_text())
        links[root / UNITS / f"{target}.wants" / name] = units[name]
    for file in installed_files("share/kvmha/cluster-templates/shared/systemd"):
        if file.name == "pacemaker.conf":
            links.update({root / UNITS / f"{service}.d/kvmha.conf": file for service in CLUSTER_MANAGERS})
    for place, folder in ((COMMAND, "bin"), (COMPLETION, "share/bash-completion/completions")):
        links.update((root / place, file) for file in installed_files(folder) if file.name == "kvmha")
    # With the prefix /usr or /usr/local pip has put some of them there itself.
    return {link: target for link, target in links.items() if link.parent.resolve() / link.name != target}


def is_running_system(root: Path, host: Host) -> bool:
    """Tell whether the system below ``root`` is the one that runs, under systemd."""
    return root == Path("/") and systemctl.is_running(host)


def start_units(host: Host, units: list[str]) -> None:
    """Start what is to run from now on, have running services use the new code, and order a cluster manager that runs
    already (see pacemaker.conf). Units that an administrator has masked stay off.
    """
    systemctl.reload(host, SYSTEMD_TIMEOUT_S)
    known = systemctl.query_units(host, *units, *DAEMONS, *CLUSTER_MANAGERS, timeout=SYSTEMD_TIMEOUT_S)
    active = {unit.name for unit in known if unit.is_active and unit.is_installed}
    wanted = [unit.name for unit in known if unit.name in units and unit.is_installed]
    if active.intersection(CLUSTER_MANAGERS):
        wanted.append("virt-guest-shutdown.target")
    if wanted:
        systemctl.start(host, *wanted, timeout=SYSTEMD_TIMEOUT_S)
    if active.intersection(DAEMONS):
        systemctl.try_restart(host, *sorted(active.intersection(DAEMONS)), timeout=SYSTEMD_TIMEOUT_S)


def remove(host: Host, root: Path, ocf: Path, *, is_dry_run: bool, report: Callable[[str], None]) -> LinkChanges:
    """Stop the services and timers, and remove the links. Raises UserError, CommandError, OSError."""
    folders = (ocf / "resource.d/kvmha", ocf / "lib/kvmha", root / HANDLERS)
    links = [link for folder in folders if folder.is_dir() for link in sorted(folder.iterdir())]
    _check_foreign(links)
    units = [link for link in sorted((root / UNITS).glob("kvmha[-.]*")) if _is_ours(link)]
    has_started_units = bool(units) and is_running_system(root, host)
    if has_started_units and is_dry_run:
        report(f"would stop and disable {', '.join(unit.name for unit in units)}")
    elif has_started_units:
        systemctl.disable(host, *(unit.name for unit in units), timeout=SYSTEMD_TIMEOUT_S)
    # These folders are for everybody.
    shared = [root / COMMAND, root / COMPLETION, root / HOOK, *sorted((root / UNITS).glob("*.*/kvmha*"))]
    links += [*units, *(link for link in shared if _is_ours(link))]
    for link in links:
        if is_dry_run:
            _check_writable(link)
        else:
            link.unlink()
        report(f"would remove {link}" if is_dry_run else f"{link} removed")
    if not is_dry_run:
        for folder in (*folders, *(root / UNITS).glob("*.*/")):
            if folder.is_dir() and not any(folder.iterdir()):
                folder.rmdir()
        if has_started_units:
            systemctl.reload(host, SYSTEMD_TIMEOUT_S)
    if not links:
        report(f"{ocf}: no links to remove")
    return LinkChanges(linked={}, removed=tuple(map(str, links)))


def _check_foreign(links: Iterable[Path]) -> None:
    """Raise UserError, naming every path that is there and was not made by kvmha install-agents."""
    foreign = [link for link in links if os.path.lexists(link) and not _is_ours(link)]
    if foreign:
        names = format_list(map(str, foreign))
        remedy = "if a package has installed it, remove that package; if not, remove the file"
        raise UserError(about(names, f"not made by kvmha install-agents, so {UNCHANGED}"), remedy, says_unchanged=True)


def _is_ours(link: Path) -> bool:
    """Tell whether kvmha install-agents has made a link or the hook, be it for a kvmha in another place."""
    if not link.is_symlink():
        return link.match(str(HOOK)) and link.is_file() and HOOK_MARK in link.read_text(errors="replace")
    target = Path(os.readlink(link))
    # Packages link relatively, and their links are theirs.
    if not target.is_absolute():
        return False
    if target.name == "pacemaker.conf":
        return link.name == "kvmha.conf"
    kind = target.name == "kvmha" or target.parent.name in ("agents", "handlers", "systemd")
    return kind and target.name == link.name


def shipped_files(kind: str) -> list[Path]:
    """Return the agents, or the handlers, of this kvmha: beside the library in a checkout, else where pip put them."""
    folder = LIBRARY.parent / kind
    in_checkout = sorted(folder.iterdir()) if (LIBRARY.parent / "setup.cfg").exists() else []
    files = in_checkout or installed_files(f"share/kvmha/{kind}")
    if not files:
        raise UserError(
            about(
                LIBRARY,
                f"this copy of kvmha has no {kind} to install (if it is from a Debian package, there is nothing "
                "to do; if not, install kvmha with pip, or run python3 -m kvmha install-agents in a checkout)",
            )
        )
    return files


def installed_files(folder: str) -> list[Path]:
    """Return what pip recorded in a folder below its prefix, for the library that runs now."""
    import importlib.metadata

    try:
        installed = importlib.metadata.distribution("kvmha")
    except importlib.metadata.PackageNotFoundError:
        return []
    if Path(str(installed.locate_file("kvmha"))).resolve() != LIBRARY:
        return []
    recorded = [file for file in installed.files or () if f"/{file.parent}".endswith(f"/{folder}")]
    paths = sorted(Path(str(installed.locate_file(file))).resolve() for file in recorded)
    # A distribution's package has moved what pip's record still names.
    return [path for path in paths if path.exists()]
