"""A new replica of DRBD 8.4 that is sent only the blocks in use, and not its whole size.

With new metadata DRBD compares every block. Instead, the new replica gets the generation from which its peer's bitmap
counts, and a bitmap of its own with all that either thin volume has blocks for. DRBD then copies what one of the two
bitmaps marks. Any other block was zeros on both nodes, and the peer has not written it since.

Invariant: the replica stays Inconsistent until that resync has ended, and gets its generation last, once its bitmap has
been read back. So after an interruption, with a bitmap that lacks a part, or with a generation that no longer fits,
DRBD compares everything.
"""

from __future__ import annotations

import base64
import contextlib

from kvmha.actions.pools import used_parts
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.cluster.description.pool_resources import drbd_resource, metadata_volume
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.byte_ranges import Ranges
from kvmha.policy.disks.pools import PoolDisk
from kvmha.storage.page_sums import PAGE
from kvmha.store.files import METADATA_DUMPS
from kvmha.tools.drbd import generation, metadata_dump

TIMEOUT_S = 600.0

# drbdmeta reads its input twice.
RESTORE = 'set -e; cat > "$0"; "$@" "$0"; rm "$0"'

READ_PAGES = f'dd if="$0" bs={PAGE} skip="$1" count="$2" iflag=direct status=none | base64 --wrap=0'
WRITE_PAGES = f'base64 --decode | dd of="$0" bs={PAGE} seek="$1" iflag=fullblock oflag=direct conv=fsync status=none'


def limit_first_resync(access: NodeAccess, disk: PoolDisk, new: DrbdNode, source: DrbdNode) -> None:
    """Change the metadata that were just created, if the blocks of both nodes are known, and no step fails."""
    with contextlib.suppress(CommandError):
        _limit_to_used_parts(access, disk, new, source)


def _limit_to_used_parts(access: NodeAccess, disk: PoolDisk, new: DrbdNode, source: DrbdNode) -> None:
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
    is_marked = _mark_parts(new, disk, metadata, size, byte_ranges.merge((*there, *here)))
    if is_marked and _copy_end(source, new, resource.disk, size):
        new.run(*metadata_dump.set_generation_argv(disk.minor, metadata, shared))


def _mark_parts(new: DrbdNode, disk: PoolDisk, metadata: str, size: int, used: Ranges) -> bool:
    """Write a bitmap with these parts, and tell whether drbdmeta reads all of them from it."""
    script = ("sh", "-c", RESTORE, METADATA_DUMPS.path + disk.name)
    restore = metadata_dump.restore_argv(disk.minor, metadata)
    new.host.run(*script, *restore, given=metadata_dump.format_dump(size), timeout=TIMEOUT_S)
    new.host.run(*metadata_dump.mark_argv(metadata), given=metadata_dump.format_bits(size, used), timeout=TIMEOUT_S)
    marked = metadata_dump.parse_bits(new.run(*metadata_dump.dump_argv(disk.minor, metadata), timeout=TIMEOUT_S))
    return not byte_ranges.subtract(used, marked)


def _copy_end(source: DrbdNode, new: DrbdNode, path: str, size: int) -> bool:
    """Copy the part of the bitmap's last word from one volume to the other, and tell whether it is there.

    The kernel clears that word when it reads a bitmap of whole words (bm_count_bits in drbd_bitmap.c; seen with
    8.4.11). What the guest writes there after the generation was read is in the source's bitmap.
    """
    first = str(size // PAGE - metadata_dump.WORD // PAGE)
    read = ("sh", "-c", READ_PAGES, path, first, str(metadata_dump.WORD // PAGE))
    end = source.run(*read)
    if new.run(*read) != end:
        new.host.run("sh", "-c", WRITE_PAGES, path, first, given=end, timeout=TIMEOUT_S)
    return len(base64.b64decode(end)) == metadata_dump.WORD and new.run(*read) == end
