"""What a thin pool's answer proves after some writes. sim/test_thin_disks.py has the questions."""

from __future__ import annotations

from kvmha.policy.values.units import KIB, MIB
from kvmha.storage.thin_blocks import ThinBlocks


def test_a_write_takes_its_whole_chunk_out_of_the_zeros_as_a_pool_may_not_zero_it():
    blocks = ThinBlocks(size=8 * MIB, chunk_size=MIB, unmapped=((MIB, 7 * MIB),))
    assert blocks.find_zeros(((3 * MIB + 64 * KIB, 64 * KIB),)) == ((MIB, 2 * MIB), (4 * MIB, 4 * MIB))
