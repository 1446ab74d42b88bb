"""What an apply does about guests and their DRBD disks beyond the differences between two configurations."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.actions.guest_config import live_description, open_disks
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.remedy import about, advise
from kvmha.tools.pacemaker.cib import Cib, Element, applied_digests


def keep_open_disks(host: Host, described: ClusterDescription, live: Cib) -> tuple[ClusterDescription, set[str]]:
    """Return a description whose guests keep the disks that their QEMU has open, and these. Raises UserError."""
    ties = primary_role.list_ties(live)
    resources = {each.name: each for each in described.drbd}
    applied = applied_digests.read(live)
    recorded = open_disks.read(live)
    guests = []
    kept = set[str]()
    needed = {disk: name for name, disk in primary_role.list_held(live).items()}
    for guest in described.guests:
        resource = live.resource(guest.name)
        # A tie that was made by hand stays anyway.
        leaving = [
            disk
            for disk in ties.get(guest.name, ())
            if disk not in guest.disks
            and (not guest.config or disk in recorded or f"{guest.name}-with-{needed[disk]}" in applied)
        ]
        known = [
            *described.drbd,
            *(live_description.describe_resource(host, each) for each in leaving if each not in resources),
        ]
        still_open = open_disks.find_open(host, resource, leaving, known) if resource is not None else set()
        for disk in sorted(still_open - resources.keys()):
            remedy = "keep it under drbd in cluster.yaml until you have run " + advise(
                f"kvmha guest restart {guest.name}"
            )
            raise UserError(about(guest.name, f"may still have {disk} open, which is no longer described"), remedy)
        guests.append(guest.replace(disks=(*guest.disks, *sorted(still_open))))
        kept |= still_open
    return described.replace(guests=tuple(guests)), kept


def write(root: Element, described: ClusterDescription, still_open: Collection[str]) -> None:
    """Write the open disks into a configuration."""
    if described.uses_drbd:
        open_disks.write(root, add=still_open, remove=[disk for guest in described.guests for disk in guest.disks])
