"""Compare the disks of a running guest with its definition, from which the cluster would start it again.

A snapshot of a backup tool, a copy to another storage, or a disk that was attached changes the running guest alone.
After a restart the guest would not see what it has written since.
"""

from __future__ import annotations

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.resources.virtual_domain import started_domains
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.disks import Disk, parse_lasting_disks
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

COMPARE_LIMIT = 5.0
"""Seconds to find out whether two paths are the same file."""


def compare(agent: VirtualDomain, guest: GuestIdentity, disks: str) -> int:
    """Return the exit code for a healthy guest whose ``disks`` have changed since they were last compared.

    A disk that is as it was at the start is fine, whatever the definition says now: that was changed on purpose.
    """
    started = agent.read_started()
    both = _read_disks(agent, guest)
    if both is None:
        # A definition that cannot be read says nothing about the running guest.
        return codes.SUCCESS
    running, defined = both
    before = disks_by_target(started.disks if started is not None else "")
    now = disks_by_target(disks)
    differences = [
        difference
        for target in sorted({*running, *defined})
        if not before or before.get(target) != now.get(target)
        for difference in describe_difference(agent, target, running.get(target), defined.get(target))
    ]
    if differences:
        more = f" (and {len(differences) - 1} more)" if len(differences) > 1 else ""
        return agent.degraded(f"{guest.label}: {differences[0]}{more}")
    if started is not None and not any(disk.merges_into for disk in running.values()):
        started_domains.try_write(agent.host, agent.env.instance, started.replace(disks=disks))
    return codes.SUCCESS


def is_shared(agent: VirtualDomain, guest: GuestIdentity) -> bool:
    """Tell whether a running guest uses a disk of the definition."""
    running, defined = _read_disks(agent, guest) or ({}, {})
    return any(is_same_disk(agent, one, other) for one in running.values() for other in defined.values())


def _read_disks(agent: VirtualDomain, guest: GuestIdentity) -> tuple[dict[str, Disk], dict[str, Disk]] | None:
    """Return the disks of a running guest and those of its definition; None if either cannot be read."""
    try:
        running = parse_lasting_disks(agent.host.read(f"{qemu_process.STATUS_FOLDER}/{guest.name}.xml"))
        return running, parse_lasting_disks(agent.read_definition().xml)
    except (OcfError, LibvirtError, DomainXmlError, OSError):
        return None


def disks_by_target(disks: str) -> dict[str, str]:
    """Return what ``qemu_process.read_disks`` has returned, by target."""
    return {target: source for target, _, source in (disk.partition(" ") for disk in disks.split("\t")) if target}


def describe_difference(agent: VirtualDomain, target: str, running: Disk | None, defined: Disk | None) -> Iterator[str]:
    """Yield a message if a restart would change a disk."""
    # With these, an orderly stop writes the disks into the definition.
    event = "a crash" if agent.param("save_config_on_stop") or agent.param("sync_config_on_stop") else "a restart"
    if running is None:
        if defined is not None and not defined.is_optional:
            yield f"{target} was detached, the definition says {defined.image.label}: {event} would attach it again"
    elif defined is None:
        yield f"{target} is {running.image.label}, the definition has no {target}: {event} would detach it"
    elif not is_same_disk(agent, running, defined):
        new = running.image.label
        old = defined.image.label
        yield f"{target} is {new}, the definition says {old}: {event} would go back to that"


def is_same_disk(agent: VirtualDomain, running: Disk, defined: Disk) -> bool:
    """Tell whether a running disk is the defined one, or is just being merged into it."""
    if defined.image.label in (running.image.label, running.merges_into):
        return True
    if running.path and not defined.path:
        # After a block commit libvirt names a volume by its path, which ends with the volume's name.
        return running.image.label.rpartition("/")[2] == defined.image.label.rpartition("/")[2]
    if not (running.path and defined.path):
        return False
    paths = [path for path in (running.image.label, running.merges_into) if path]
    try:
        return agent.host.call_with_timeout(
            lambda: any(_is_one_file(agent.host, place, defined.image.label) for place in paths),
            what=defined.image.label,
            timeout=min(COMPARE_LIMIT, agent.time_left() / 4),
        )
    except CommandTimeout:
        return False


def _is_one_file(host: Host, one: str, other: str) -> bool:
    try:
        return host.is_same_file(one, other)
    except OSError:
        return False
