"""What becomes of the record of a pool's disk when a definition that names it is written or removed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.policy.disks.pool_users import is_named
from kvmha.policy.disks.pools import DELETING
from kvmha.remedy import about, advise
from kvmha.store.blocks import DISKS
from kvmha.tools.domain import parse_identity
from kvmha.tools.pacemaker.cib import Element, editor, pool_disks

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.guest_definitions import StoredDefinition


def keep(root: Element, before: Mapping[str, StoredDefinition], after: Mapping[str, StoredDefinition]) -> None:
    """Note whose the disks of changed definitions are, and end the seven days of those that they name.

    Raises UserError for one that is being deleted.
    """
    if editor.find_element(root, DISKS.place) is None:
        return
    try:
        disks = pool_disks.read(root)
    except UserError:
        # Nothing is deleted while a record cannot be read, and an agent has to store a definition all the same.
        return
    for name in sorted(before.keys() | after.keys()):
        old, new = (definitions[name].xml if name in definitions else "" for definitions in (before, after))
        if new != old:
            for disk in list(disks.values()):
                was_named = is_named(disk, old)
                is_kept = is_named(disk, new)
                if disk.state == DELETING and is_kept and not was_named:
                    raise UserError(
                        about(name, f"{disk.source} is being deleted"), advise("kvmha pool prune", "finishes that")
                    )
                if disk.state != DELETING and (was_named or is_kept):
                    uuid = (was_named and disk.guest_uuid) or parse_identity((new or old).encode()).uuid
                    disks[disk.name] = disk.replace(guest_uuid=uuid, unused_since=0.0 if is_kept else disk.unused_since)
                    if disks[disk.name] != disk:
                        pool_disks.write(root, disks[disk.name])
