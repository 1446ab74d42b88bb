"""What an apply does about guests and their DRBD disks beyond the differences between two configurations."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.guest_config import live_description, open_disks
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.configuration.resources import guests_hold_disks, role_ties
from kvmha.cluster.description.primary_role import GUEST, RESOURCE
from kvmha.errors import UserError
from kvmha.remedy import about, advise
from kvmha.tools.pacemaker.cib import applied_digests, editor
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.cib.difference import CHANGE, MAKE, Difference, FieldChange

if TYPE_CHECKING:
    from collections.abc import Collection

    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Cib, Colocation, Element

CONVERSION = Difference(
    act=CHANGE,
    live_id="replication",
    kept=(),
    fields=(FieldChange(field="primary", live=RESOURCE, wanted=GUEST),),
    item=Item(
        id="replication", kind="replication", title="replication, as by kvmha drbd convert", fields={"primary": GUEST}
    ),
)


def needs_conversion(described: ClusterDescription, live: Cib) -> bool:
    """Tell whether a description asks for the conversion of a cluster. Raises UserError if it asks for the reverse."""
    if not described.uses_drbd:
        return False
    if guests_hold_disks(described):
        return primary_role.find(live) != GUEST and not primary_role.is_new(live)
    if primary_role.find(live) == GUEST and primary_role.list_held(live):
        raise UserError(
            "replication.primary: resource, but the guests of this cluster hold their disks, and that cannot be "
            "undone (write guest, or leave the field out)"
        )
    return False


def keep_open_disks(host: Host, described: ClusterDescription, live: Cib) -> tuple[ClusterDescription, set[str]]:
    """Return a description whose guests keep the disks that their QEMU has open, and these. Raises UserError."""
    ties = primary_role.list_ties(live)
    resources = {each.name: each for each in described.drbd}
    applied = applied_digests.read(live)
    recorded = open_disks.read(live)
    guests = []
    kept = set[str]()
    needed = {disk: name for name, disk in primary_role.list_disks(live).items()}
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


def find_untied_roles(described: ClusterDescription, live: Cib) -> Difference | None:
    """Return the ties between roles that the guests lack which are not described; None if they lack none."""
    missing = {each.id: each.with_resource for each in _list_missing_ties(described, live)}
    item = Item(id="role-ties", kind="replication", title=f"constraints {', '.join(missing)}", fields=missing)
    fields = tuple(FieldChange(field=name, live=None, wanted=other) for name, other in missing.items())
    return Difference(act=MAKE, item=item, live_id="", fields=fields, kept=()) if missing else None


def _list_missing_ties(described: ClusterDescription, live: Cib) -> list[Colocation]:
    own = {guest.name for guest in described.guests} | applied_digests.read(live).keys()
    ties = primary_role.list_ties(live) if primary_role.list_primaries(live) else {}
    present = {(each.resource, each.with_resource) for each in live.colocations}
    wanted = {tie.id: tie for guest, disks in ties.items() if guest not in own for tie in role_ties(disks)}
    return [tie for tie in wanted.values() if (tie.resource, tie.with_resource) not in present]


def write(root: Element, described: ClusterDescription, live: Cib, still_open: Collection[str]) -> None:
    """Write those ties, the form of the cluster and the open disks into a configuration, which was ``live``."""
    if not described.uses_drbd:
        return
    for tie in _list_missing_ties(described, live):
        values = {"id": tie.id, "rsc": tie.resource, "with-rsc": tie.with_resource, "score": tie.score}
        if all(editor.find_element(root, name) is not None for name in (tie.resource, tie.with_resource)):
            section = editor.find_or_add_section(root, "constraints")
            editor.replace_or_append(root, section, root.makeelement("rsc_colocation", values))
    if not guests_hold_disks(described):
        primary_role.write(root, RESOURCE)
    elif not needs_conversion(described, live):
        primary_role.write(root, GUEST)
    open_disks.write(root, add=still_open, remove=[disk for guest in described.guests for disk in guest.disks])
