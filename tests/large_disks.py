"""Sparse disks of 5 TiB, with marks on both sides of the limits that 32 bits give to bytes, sectors and blocks."""

from __future__ import annotations

import json

from kvmha.policy.values.units import GIB, KIB, TIB

SIZE = 5 * TIB
MARK = 4 * KIB

LIMITS = (4 * GIB, TIB, 2 * TIB, 4 * TIB)
PLACES = (0, *(place for limit in LIMITS for place in (limit - MARK, limit)), SIZE - MARK)


def make_marks(first, places=PLACES):
    """Return a byte for each place, from this one on."""
    return {place: byte for byte, place in enumerate(places, first)}


def format_writes(marks):
    """Return the commands of qemu-io that write marks."""
    return [f"write -q -P {byte} {place} {MARK}" for place, byte in marks.items()]


def read_marks(sh, path, image_format):
    """Return the byte of each block of an image that is not zeros; ``sh`` runs a script where the image is."""
    import nbd

    parts = json.loads(sh(f"qemu-img map -U --output=json -f {image_format} {path}"))
    assert sum(part["length"] for part in parts) == SIZE
    data = [(part["start"], part["length"]) for part in parts if part["data"]]
    assert sum(length for _start, length in data) < GIB, "the image has lost its holes"
    handle = nbd.NBD()
    name = json.dumps({"driver": image_format, "force-share": True, "file": {"driver": "file", "filename": str(path)}})
    handle.connect_systemd_socket_activation(["qemu-nbd", "--read-only", f"json:{name}"])
    marks = {}
    for place in (place for start, length in data for place in range(start, start + length, MARK)):
        block = bytes(handle.pread(MARK, place))
        assert block == block[:1] * MARK
        if block[0]:
            marks[place] = block[0]
    handle.shutdown()
    return marks
