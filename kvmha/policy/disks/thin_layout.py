"""The chunks, metadata and sectors of thin pools: what a new one gets, and what is wrong with one that is there."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.values.formats import format_bytes
from kvmha.policy.values.units import GIB, MIB
from kvmha.record import Record

POOL_PERCENT = 90
"""Of the volume group. The rest is for the metadata, and for the pool to grow."""

SMALLEST_CHUNK = 64 << 10
LARGEST_GOOD_CHUNK = 256 << 10

# The kernel addresses little more than 15.8 GiB.
LEAST_METADATA = 8 * MIB
MOST_METADATA = 16128 * MIB

BYTES_PER_CHUNK = 64
"""Of metadata, as lvmthin(7) estimates it. A pool gets twice as much where it can, for snapshots and clones."""

SECTOR_REMEDY = "give all disks one size: nvme format --lbaf, which erases the disk, or another disk"


class ThinLayout(Record):
    """What cannot be changed about a thin pool, in bytes."""

    chunk_size: int
    sector_size: int
    """0 while the pool is not active."""


def choose_sizes(size: int) -> tuple[int, int]:
    """Return the sizes of chunks and metadata for a new pool on so many bytes."""
    chunk = SMALLEST_CHUNK
    while size // chunk * BYTES_PER_CHUNK * (2 if chunk < LARGEST_GOOD_CHUNK else 1) > 16 * GIB:
        chunk *= 2
    metadata = -(-2 * BYTES_PER_CHUNK * (size // chunk) // MIB) * MIB
    return chunk, min(max(metadata, LEAST_METADATA), MOST_METADATA)


def find_chunk_warning(thin_pool: str, chunk_size: int) -> str:
    """Return what such chunks cost; nothing if they are small enough."""
    if chunk_size <= LARGEST_GOOD_CHUNK:
        return ""
    cost = "each first write costs that much space and time, and fstrim can fill the pool"
    return f"{thin_pool} has chunks of {format_bytes(chunk_size)}: {cost}"


def find_sector_error(sizes: Mapping[str, int]) -> str:
    """Return how the logical sectors of the nodes differ; nothing if those that are known are equal."""
    known = {node: size for node, size in sorted(sizes.items()) if size}
    if len(set(known.values())) < 2:
        return ""
    listed = ", ".join(f"{size} bytes on {node}" for node, size in known.items())
    return f"the sectors have {listed}, so a small write of a guest detaches a replica"
