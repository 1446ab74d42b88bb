"""A new replica of DRBD 8.4 that is sent only the blocks in use, and not its whole size.

With new metadata DRBD compares every block. Instead, the new replica gets the generation from which its peer's bitmap
counts, and a bitmap of its own with all that either thin volume has blocks for. DRBD then copies what one of the two
bitmaps marks. Any other block was zeros on both nodes, and the peer has not written it since.

Invariant: the replica stays Inconsistent until that resync has ended, and gets its generation last, once its bitmap has
been read back. So after an interruption, with a bitmap that lacks a part, or with a generation that no longer fits,
DRBD compares everything.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from kvmha.actions.pools import used_parts
from kvmha.cluster.description.pool_resources import drbd_resource, metadata_volume
from kvmha.host import CommandError
from kvmha.policy import byte_ranges
from kvmha.tools.drbd import generation, metadata_dump

if TYPE_CHECKING:
    from kvmha.actions.pools.drbd_node import DrbdNode
    from kvmha.nodes.access import NodeAccess
    from kvmha.policy.pools import PoolDisk

TIMEOUT_S = 600.0

# drbdmeta reads its input twice.
RESTORE = 'set -e; cat > "$0"; "$@" "$0"; rm "$0"'


def limit_first_resync(access: NodeAccess, disk: PoolDisk, new: DrbdNode, source: DrbdNode) -> None:
    """Change the metadata that were just created, if the blocks of both nodes are known, and no step fails."""
    with contextlib.suppress(CommandError):
        _mark_used_parts(access, disk, new, source)


def _mark_used_parts(access: NodeAccess, disk: PoolDisk, new: DrbdNode, source: DrbdNode) -> None:
    current = source.query_replica(disk) if new.survey.version.startswith("8.") else None
    if current is None or not current.is_up_to_date:
        return
    resource = drbd_resource(disk)
    size = (current.volumes[0].size_kib or 0) * 1024
    generations = generation.read(source.host, disk.name)
    there = used_parts.query(access, source.name, disk.source, size)
    here = used_parts.query(access, new.name, resource.disk, size)
    if there is None or here is None or len(generations) != 1:
        return
    (own,) = generations
    shared = own.current if own.base == generation.NO_GENERATION else own.base
    metadata = f"/dev/{metadata_volume(disk)}"
    used = byte_ranges.merge((*there, *here))
    restore = (
        "sh",
        "-c",
        RESTORE,
        f"/run/kvmha-metadata-{disk.name}",
        *metadata_dump.restore_argv(disk.minor, metadata),
    )
    new.host.run(*restore, given=metadata_dump.format_dump(size), timeout=TIMEOUT_S)
    new.host.run(*metadata_dump.mark_argv(metadata), given=metadata_dump.format_marks(size, used), timeout=TIMEOUT_S)
    marked = metadata_dump.parse_marks(new.run(*metadata_dump.dump_argv(disk.minor, metadata), timeout=TIMEOUT_S))
    if not byte_ranges.subtract(used, marked):
        new.run(*metadata_dump.set_generation_argv(disk.minor, metadata, shared))
