"""Take over the disks that moved while a guest runs into the definition that the cluster keeps.

After an external snapshot, or a copy to another storage, a start from the old definition would lose what the guest has
written since. This is the only thing that an agent changes in a definition, and only for a disk that the definition
named where it was before: one that was edited for the next start stays as it was edited. Disks that were attached or
detached stay as they are in the definition, and the monitor reports them.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.remedy import without_subject
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.cluster_definition import query_stored
from kvmha.resources.virtual_domain.disks.running_disks import describe_difference, disks_by_target, is_same_disk
from kvmha.tools.domain import DomainXmlError, disk_sources
from kvmha.tools.domain.disks import PATH_ATTRIBUTES, Disk, parse_lasting_disks
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.definition_copies import NodeCopy
    from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

ANY_REVISION = 1_000_000
"""For a mark that speaks against all earlier definitions."""

SHARE = 1 / 5
"""Share of the action's time for one command; a change takes four."""


def compare(agent: VirtualDomain, guest: GuestIdentity, disks: str) -> int:
    """Take over the disks, and return the exit code for a healthy guest whose ``disks`` have changed."""
    error = take_over(agent, guest, disks)
    return agent.degraded(f"{guest.label}: {error}") if error else codes.SUCCESS


def take_over(agent: VirtualDomain, guest: GuestIdentity, disks: str) -> str:
    """Have the cluster's definition name the disks of a running guest; return why it does not, or nothing.

    ``disks`` are those of now, as qemu_process.read_disks returns them.
    """
    started = agent.read_started()
    remedy = f"kvmha guest take {agent.env.instance} keeps what runs"
    before = disks_by_target(started.disks if started is not None else "")
    now = disks_by_target(disks)
    try:
        running = parse_lasting_disks(agent.host.read(f"{qemu_process.STATUS_FOLDER}/{guest.name}.xml"))
        stored, copy = query_stored(agent, guest.name, timeout=agent.time_left() * SHARE)
        defined = parse_lasting_disks(stored.xml)
        moved = [
            target
            for target in sorted(running.keys() & defined.keys())
            if (not before or before.get(target) != now.get(target))
            and not is_same_disk(agent, running[target], defined[target])
        ]
        places = {target: (running[target].image.label, defined[target].image.label) for target in moved}
        for target, (new, old) in places.items():
            if not is_same_disk(agent, _parse_source(before.get(target, "")), defined[target]):
                return f"{target} is {new}, the cluster's definition says {old}: a restart would go to that ({remedy})"
    except OcfError as refusal:
        _mark_left_disks(agent, guest, before, running)
        return without_subject(guest.name, refusal)
    except (CommandError, DomainXmlError, OSError) as error:
        return f"cannot compare its disks with the cluster's definition: {error}"
    try:
        if moved:
            _write(agent, guest, stored, moved, copy)
    except (CommandError, DefinitionsError, OSError) as error:
        if copy is not None:
            _mark_left_disks(agent, guest, before, running)
        new, old = places[moved[0]]
        return f"{moved[0]} is {new}, the cluster's definition says {old}, and cannot be changed: {error}"
    for target, (new, old) in places.items():
        agent.report.log(f"{guest.label}: {target} is {new} now, and was {old}: the cluster's definition follows")
    # Without a record, a disk that only the definition has may wait for the next start.
    odd = [
        target
        for target in sorted(running.keys() ^ defined.keys())
        if (before.get(target) != now.get(target) if before else target in running)
    ]
    messages = [each for name in odd for each in describe_difference(agent, name, running.get(name), defined.get(name))]
    if messages:
        # These are found again by the next monitor.
        recorded = {
            **{name: now[name] for name in now if name not in odd},
            **{n: before[n] for n in odd if n in before},
        }
        disks = "\t".join(f"{name} {source}" for name, source in recorded.items())
    if started is not None and not any(disk.merges_into for disk in running.values()):
        started_domains.try_write(agent.host, agent.env.instance, started.replace(disks=disks))
    return f"{messages[0]} ({remedy})" if messages else ""


def _mark_left_disks(
    agent: VirtualDomain, guest: GuestIdentity, before: dict[str, str], running: Mapping[str, Disk]
) -> None:
    """Keep the other nodes from starting the guest from their copies, where no definition can follow its disks."""
    from kvmha.storage import left_disks

    for target in sorted(before.keys() & running.keys()):
        old = _parse_source(before[target])
        if not is_same_disk(agent, old, running[target]):
            mark = left_disks.LeftDisk(
                uuid=guest.uuid,
                source=old.image.label,
                successor=running[target].image.label,
                revision=ANY_REVISION,
                changed_at=agent.host.wall_clock(),
            )
            left_disks.keep(agent.host, [mark], wait_s=agent.time_left() / 10)
            left_disks.write_beside(agent.host, mark)


def _parse_source(source: str) -> Disk:
    """Return what a disk was written to, from the attributes that qemu_process.read_disks has returned for it."""
    kind = next((kind for kind, name in PATH_ATTRIBUTES.items() if f" {name}='" in f" {source}"), "")
    disk = f"<disk type='{kind}'><source {source}/><target dev='vda'/></disk>"
    return parse_lasting_disks(f"<domain><devices>{disk}</devices></domain>")["vda"]


def _write(
    agent: VirtualDomain, guest: GuestIdentity, stored: StoredDefinition, moved: list[str], copy: NodeCopy | None
) -> None:
    """Write the new places of these disks. Raises CommandError, DefinitionsError."""
    # Not the definition for a restart, which may be that of a persistent domain.
    running = agent.libvirt().live_definition(guest)
    if not running:
        raise DefinitionsError("the guest has just ended")
    # Only now, as libvirt's binding has made the libraries of this node known.
    from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions

    changed = stored.replace(
        xml=disk_sources.move_disks(stored.xml, running, moved),
        revision=stored.revision + 1,
        changed_at=agent.host.wall_clock(),
        changed_by=f"{guest_definitions.AGENT} {agent.env.action}",
        changed_on=agent.env.node,
    )
    timeout = agent.time_left() * SHARE
    if copy is None:
        cib_definitions.replace(agent.host, guest.name, stored, changed, timeout=timeout)
    else:
        # That outdates the copies of all nodes.
        cib_definitions.replace(agent.host, guest.name, None, changed, timeout=timeout, lost_records=copy.lost_records)
