"""Ranges of addresses, which are given as their bytes.

Python's module ipaddress does the same, and takes longer to import than a floating IP takes to start.
"""

from __future__ import annotations


def can_be_taken_over(packed: bytes) -> bool:
    """Tell whether an address can move between nodes: it is none of a group, of every node or of nobody."""
    if len(packed) == 4:
        return packed[0] != 127 and packed[0] & 0xF0 != 0xE0 and packed not in (bytes(4), b"\xff" * 4)
    return packed[0] != 0xFF and packed not in (bytes(16), bytes(15) + b"\1")


def is_in_network(packed: bytes, other: bytes, prefix: int) -> bool:
    """Tell whether an address is in the network of another one."""
    shift = 8 * len(other) - prefix
    return len(packed) == len(other) and int.from_bytes(packed, "big") >> shift == int.from_bytes(other, "big") >> shift
