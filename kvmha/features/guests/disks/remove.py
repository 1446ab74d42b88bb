"""Take a disk from a guest: out of the definition, then out of QEMU, and only then out of its constraints."""

from __future__ import annotations

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.features.guests.disks.changed_guest import DiskOutcome, GuestDisks, claim_guest
from kvmha.host import Host
from kvmha.policy.cluster.unfinished_work import ADD, REMOVE
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import disk_elements
from kvmha.tools.domain.disk_elements import FIXED_BUSES, name_source
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable

POLL_S = 0.2


def remove_disk(host: Host, name: str, word: str, options: ChangeOptions, *, timeout_s: float) -> DiskOutcome:
    """Remove a disk, waiting so long for the guest. Raises UserError, CommandError."""
    with claim_guest(host, name, options, word) as guest:
        target = guest.find_target(word)
        guest.operation.check_unfinished(guest.live.document, disk=target)
        guest.refuse_jobs()
        source = _find_half_removed(guest, target) or name_source(guest.find_disk(target))
        made = guest.pools.find_by_source(source)
        is_open = target in guest.running
        bus = disk_elements.find_bus(guest.running_xml, target) if is_open else ""
        xml = disk_elements.remove_disk(guest.xml, target)
        marks = [lambda root: guest.pools.edit(root, made, work=REMOVE, guest=name, target=target)] if made else []
        first = guest.plan(xml, *marks) if is_open else guest.plan_release(xml, source)
        if target in guest.defined:
            guest.store.check(first, objections=[*_find_objections(guest, target), *guest.find_saved_state()])
        if guest.operation.proceed():
            if made is not None and target not in guest.defined and not is_open:
                guest.abandon(made)
            else:
                guest.live.edit(first.apply)
            if is_open and bus not in FIXED_BUSES:
                _detach(guest, target, source, timeout_s)
    outcome = DiskOutcome(
        guest=name,
        target=target,
        result="removed",
        source=source,
        left=source,
        pool=made.pool if made else "",
        size=made.size if made else 0,
    )
    if bus in FIXED_BUSES:
        steps = "run " + advise(f"kvmha guest restart {name}") + ", then repeat this command"
        options.report(
            with_remedy(f"{name}: keeps {target} until its next start: {bus} disks cannot be unplugged", steps)
        )
        return outcome.replace(result="waiting", left="")
    options.report(f"{name}: {target} {'would be ' if options.is_dry_run else ''}removed")
    guest.report_left(source)
    return outcome


def _find_half_removed(guest: GuestDisks, target: str) -> str:
    """Return the source of a target that the definition does not have, and the guest is not rid of; or nothing."""
    if target in guest.defined:
        return ""
    if target in guest.running:
        return "" if guest.running[target].is_drive else name_source(guest.running[target])
    if (made := guest.find_unfinished(REMOVE, target) or guest.find_unfinished(ADD, target)) is not None:
        return made.source
    # A disk that kvmha has not made has no record.
    current = change.read_kept_definition(guest.live.document, guest.name)
    for earlier in guest.store.history(guest.name).revisions(guest.identity.name, current)[1:2]:
        source = disk_elements.find_source(earlier.xml, target)
        if source not in map(name_source, guest.defined.values()) and not guest.pools.find_by_source(source):
            return source
    return ""


def _find_objections(guest: GuestDisks, target: str) -> list[str]:
    is_boot_disk = target == disk_elements.find_boot_disk(guest.xml) and not guest.find_unfinished(ADD, target)
    return [f"{guest.name}: {target} is the disk that it boots from"] if is_boot_disk else []


def _detach(guest: GuestDisks, target: str, source: str, timeout_s: float) -> None:
    """Unplug a disk that the definition no longer has, and give it up. Fails if the guest keeps it."""
    libvirt = guest.libvirt
    identity = guest.identity
    reason = f"has not released {target} within {timeout_s:g} s"
    try:
        libvirt.request_detach(identity, target)
        for _ in guest.host.poll(timeout_s, POLL_S):
            if disk_elements.find_element(libvirt.query_running(identity), target) is None:
                break
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        reason = f"{target} cannot be unplugged: {error}"
    guest.read()
    if target in guest.running:
        remedy = (
            "unmount it in the guest, or run "
            + advise(f"kvmha guest restart {guest.name}")
            + "; then repeat this command"
        )
        state = "The guest may still release the disk, and will not have it after its next start"
        raise UnfinishedError(with_remedy(about(guest.name, f"{reason}. {state}"), remedy))
    if source in map(name_source, guest.defined.values()):
        raise UnfinishedError(about(guest.name, f"its definition has {source} again, but the running guest does not"))
    guest.live.edit(guest.plan_release(guest.xml, source).apply)
    guest.demote_closed(source)
