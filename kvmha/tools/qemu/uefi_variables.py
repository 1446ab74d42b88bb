"""UEFI variables for a guest that has lost its own: OVMF's template, with an entry that starts the guest's loader."""

from __future__ import annotations

import json
import struct
import uuid

from kvmha.host import Host
from kvmha.policy.imports.boot_choice import EfiLoader

DESCRIPTORS = ("/usr/share/qemu/firmware", "/etc/qemu/firmware")
"""libvirt takes the first by name that fits (QEMU's docs/interop/firmware.json)."""

GLOBAL = uuid.UUID("8be4df61-93ca-11d2-aa0d-00e098032b8c").bytes_le
AUTHENTICATED_STORE = uuid.UUID("aaf32c78-947b-439a-a180-2e144ec37792").bytes_le

VARIABLE = struct.Struct("<HBxI28xII16s")
"""Its mark, state, attributes, sizes of name and value, and vendor (edk2's VariableFormat.h)."""

MARK = 0x55AA
ADDED = 0x3F
DELETED = 0x3C
LASTING = 7

STORE = 0x48
STORE_HEADER = 0x1C

ENTRY = 0x80
"""A number that no template has."""


def read_template(host: Host, *, is_secure: bool) -> bytes:
    """Return the variables that libvirt gives a new guest on q35. Raises ValueError, OSError."""
    paths = {name: f"{folder}/{name}" for folder in DESCRIPTORS for name in host.list_names(folder)}
    for name in sorted(name for name in paths if name.endswith(".json")):
        descriptor = json.loads(host.read(paths[name]) or "{}")
        features = descriptor.get("features", ())
        template = descriptor.get("mapping", {}).get("nvram-template", {})
        is_for_pc = any(target.get("architecture") == "x86_64" for target in descriptor.get("targets", ()))
        fits = ("secure-boot" in features, "enrolled-keys" in features) == (is_secure, is_secure)
        if is_for_pc and fits and template.get("format") == "raw":
            return host.read_bytes(template["filename"], limit=16 << 20)
    raise ValueError("no template of OVMF's variables is installed")


def with_boot_entry(variables: bytes, loader: EfiLoader) -> bytes:
    """Return the variables with this loader as all of the boot order. Raises ValueError."""
    if variables[STORE : STORE + 16] != AUTHENTICATED_STORE:
        raise ValueError("the template of OVMF's variables has an unknown format")
    store = bytearray(variables)
    at = STORE + STORE_HEADER
    while at + VARIABLE.size <= len(store) and (header := VARIABLE.unpack_from(store, at))[0] == MARK:
        if store.startswith(_encode("BootOrder"), at + VARIABLE.size):
            store[at + 2] = DELETED
        at += -(-(VARIABLE.size + header[3] + header[4]) // 4) * 4
    for name, value in ((f"Boot{ENTRY:04X}", _format_entry(loader)), ("BootOrder", struct.pack("<H", ENTRY))):
        variable = VARIABLE.pack(MARK, ADDED, LASTING, len(_encode(name)), len(value), GLOBAL) + _encode(name) + value
        if at + len(variable) > len(store):
            raise ValueError("the template of OVMF's variables is truncated or full")
        store[at : at + len(variable)] = variable
        at += -(-len(variable) // 4) * 4
    return bytes(store)


def _format_entry(loader: EfiLoader) -> bytes:
    """Return an EFI_LOAD_OPTION with the device path HD(partition)/File(path)."""
    table = 2 if len(loader.signature) == 16 else 1
    disk = struct.pack(
        "<BBHIQQ16sBB", 4, 1, 42, loader.number, loader.start, loader.size, loader.signature, table, table
    )
    file = _encode(loader.path)
    path = disk + struct.pack("<BBH", 4, 4, 4 + len(file)) + file + b"\x7f\xff\x04\0"
    return struct.pack("<IH", 1, len(path)) + _encode("Imported system") + path


def _encode(text: str) -> bytes:
    return f"{text}\0".encode("utf-16-le")
