"""UEFI variables and a TPM's state as Proxmox keeps them in volumes, turned into the files that libvirt keeps."""

from __future__ import annotations

import struct

from kvmha.policy.imports.foreign_machine import SourceError

# Bytes of the variables of OVMF's builds of 2 and of 4 MiB; the volume may be larger.
SMALL = 0x20000
LARGE = 0x84000

# The header of the firmware volume, and where its variables end (OvmfPkg/VarStore.fdf.inc).
HEADER = 0x48
SMALL_STORE = 0xE000
LARGE_STORE = 0x40000

TPM_MAGIC = b"nilmptws"
"""What a state in one file begins with; the first entry of its table is the lasting state (swtpm_nvstore_linear.h)."""


def extract_variables(key: str, volume: bytes) -> bytes:
    """Return the variables for a firmware of 4 MiB, which is the only one in Debian 13. Raises SourceError."""
    size = int.from_bytes(volume[32:40], "little")
    if volume[40:44] != b"_FVH" or size not in (SMALL, LARGE) or len(volume) < size:
        raise SourceError(f"{key}: does not hold the variables of OVMF (detach that disk, then import again)")
    if size == LARGE:
        return volume[:size]
    # The firmware sets up its spare areas by itself where they are erased.
    variables = bytearray(volume[:SMALL_STORE].ljust(LARGE, b"\xff"))
    struct.pack_into("<Q", variables, 32, LARGE)
    struct.pack_into("<I", variables, 56, LARGE >> 12)
    struct.pack_into("<I", variables, HEADER + 16, LARGE_STORE - HEADER)
    struct.pack_into("<H", variables, 50, 0)
    struct.pack_into("<H", variables, 50, -sum(struct.unpack_from(f"<{HEADER // 2}H", variables)) & 0xFFFF)
    return bytes(variables)


def extract_tpm_state(key: str, volume: bytes) -> bytes:
    """Return swtpm's file permall; nothing of a TPM that has never run. Raises SourceError."""
    if not volume.strip(b"\0"):
        return b""
    offset, size = (int.from_bytes(volume[at : at + 4], "little") for at in (12, 16))
    if volume[:9] != TPM_MAGIC + b"\1" or not offset or not 0 < size <= len(volume) - offset:
        raise SourceError(f"{key}: does not hold the state of swtpm (detach that disk, then import again)")
    return volume[offset : offset + size]
