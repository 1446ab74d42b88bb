"""qemu-img, which makes disk images."""

from __future__ import annotations

import os

from kvmha import COPY_MARK
from kvmha.host import CommandError, Host

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any


PROGRAM = "qemu-img"


def info_argv(path: str, image_format: str) -> tuple[str, ...]:
    """Return the command that tells of an image, also of one that a guest has open (-U)."""
    return (PROGRAM, "info", "-U", "-f", image_format, "--output=json", path)


def probe_argv(path: str) -> tuple[str, ...]:
    """Return the command that guesses the format of a file by its bytes. Never for the disk of a guest."""
    return (PROGRAM, "info", "-U", "--output=json", path)


def _parse_object(out: str) -> dict[str, Any]:
    """Return the JSON object that a command has printed; an empty one for any other text."""
    import json

    try:
        info = json.loads(out)
    except ValueError:
        return {}
    return info if isinstance(info, dict) else {}


def _parse_number(out: str, key: str) -> int:
    try:
        return int(_parse_object(out).get(key, 0))
    except (ValueError, TypeError):
        return 0


def parse_format(out: str) -> str:
    """Return the format that ``info`` found, as QEMU calls it; empty where it does not tell."""
    return str(_parse_object(out).get("format", ""))


def parse_backing(out: str) -> str:
    """Return another file that an image's data are in, as ``info`` found it; empty for one that stands by itself."""
    info = _parse_object(out)
    try:
        details = info.get("format-specific", {}).get("data", {})
        extents = (extent["filename"] for extent in details.get("extents", ()))
        names = (info.get("full-backing-filename"), info.get("backing-filename"), details.get("data-file"), *extents)
    except (ValueError, KeyError, TypeError, AttributeError):
        return ""
    return next((str(name) for name in names if name and name != info.get("filename")), "")


def parse_bitmaps(out: str) -> tuple[str, ...]:
    """Return the names of the lists of written blocks that are kept in an image, as ``info`` found them."""
    try:
        details = _parse_object(out)["format-specific"]["data"]
        return tuple(str(bitmap["name"]) for bitmap in details.get("bitmaps", ()))
    except (ValueError, KeyError, TypeError, AttributeError):
        return ()


def has_snapshots(out: str, *, except_prefix: str) -> bool:
    """Tell whether there are snapshots in an image, as ``info`` found them, other than those whose names begin so."""
    snapshots = _parse_object(out).get("snapshots", ())
    try:
        return any(not snapshot["name"].startswith(except_prefix) for snapshot in snapshots)
    except (ValueError, KeyError, AttributeError):
        return False


def parse_size(out: str) -> int:
    """Return the size in bytes of the disk in an image, as ``info`` found it; 0 where it does not tell."""
    return _parse_number(out, "virtual-size")


def is_encrypted(out: str) -> bool:
    """Tell whether an image needs a key, as ``info`` found it."""
    return bool(_parse_object(out).get("encrypted"))


def map_argv(path: str, image_format: str) -> tuple[str, ...]:
    """Return the command that prints where an image has data; it fails while another program writes to it."""
    return (PROGRAM, "map", "--output=json", "-f", image_format, path)


def is_empty(out: str) -> bool:
    """Tell whether that command has found no data."""
    return '"data": false' in out and '"data": true' not in out


def parse_data_ends(lines: Iterable[str]) -> tuple[int, int]:
    """Return where the data that ``map`` has found end in the file, and where the compressed ones end in the disk."""
    import json

    in_file = in_disk = 0
    for line in lines:
        if '"data": true' in line:
            part = json.loads(line.strip("[],\n"))
            if "offset" in part:
                in_file = max(in_file, part["offset"] + part["length"])
            else:
                in_disk = part["start"] + part["length"]
    return in_file, in_disk


def measure_argv(image_format: str, *image: str) -> tuple[str, ...]:
    """Return the command that tells how much a copy of an image takes; all of a device counts."""
    return (
        PROGRAM,
        "measure",
        "-U",
        *(("-f", image_format) if image_format else ()),
        "-O",
        "qcow2",
        "--output=json",
        *image,
    )


def parse_required(out: str) -> int:
    """Return the bytes that ``measure`` has found; 0 where it does not tell."""
    return _parse_number(out, "required")


def parse_error(errors: str) -> str:
    """Return the last line of its errors without the name of an image that was given as options."""
    line = errors.strip().rpartition("\n")[2].removeprefix(f"{PROGRAM}: ")
    return line.rpartition("}': ")[2]


CHECK_PASSED = (0, 3)
"""The exit codes of ``check`` for an image that has all its data; with 3 it wastes room."""


def check_argv(path: str, image_format: str) -> tuple[str, ...]:
    """Return the command that looks for errors in the tables of an image, and repairs none."""
    return (PROGRAM, "check", "-q", "-f", image_format, path)


def extract_argv(image: str, path: str) -> tuple[str, ...]:
    """Return the command that writes a raw image to a file, whose mode stays."""
    return (PROGRAM, "convert", "-f", "raw", "-O", "raw", image, path)


def chain_argv(path: str) -> tuple[str, ...]:
    """Return the command that tells of a qcow2 image and of all that it stands on."""
    return (PROGRAM, "info", "-U", "--backing-chain", "-f", "qcow2", "--output=json", path)


def parse_chain(out: str) -> tuple[tuple[str, str], ...]:
    """Return path and format of each image below the first, the nearest first. Raises ValueError.

    A format counts only if the image above names it: the bytes of a raw image are the guest's, and may look like any.
    """
    import json

    chain = []
    for image in json.loads(out):
        path = image.get("full-backing-filename")
        image_format = image.get("backing-filename-format")
        if not image.get("backing-filename"):
            break
        if not (path and image_format and path.startswith("/")):
            raise ValueError(
                f"{image['backing-filename']}: the base image is not a file, or its format is not recorded"
            )
        chain.append((path, image_format))
    return tuple(chain)


def create_argv(path: str, image_format: str, size: int, *options: str) -> tuple[str, ...]:
    """Return the command that makes an empty image of that many bytes in the place of any file, for its owner alone."""
    script = 'umask 077 && "$@" && chmod 600 -- "$0"'
    return ("sh", "-c", script, path, PROGRAM, "create", "-q", "-f", image_format, *options, path, str(size))


def resize_argv(path: str, image_format: str, size: int) -> tuple[str, ...]:
    """Return the command that gives an image that many bytes; it fails for fewer, and if a guest has the image open."""
    return (PROGRAM, "resize", "-q", "-f", image_format, path, str(size))


COPY = (PROGRAM, "convert", "--object", COPY_MARK, "-n", "-t", "none")
"""Past the host's cache: qemu-img exits with 0 if its last flush fails, which is where that tells of a full pool."""


def copy_options(bandwidth_mib_s: int, *, is_empty: bool, is_shared: bool, is_cached: bool) -> tuple[str, ...]:
    """Return the options of COPY; it prints its progress."""
    zeros = ("--target-is-zero",) if is_empty else ()
    limit = ("-r", f"{bandwidth_mib_s}M") if bandwidth_mib_s else ()
    return ("-p", *zeros, *limit, *(("-U",) if is_shared else ()), *(() if is_cached else ("-T", "none")))


def parse_progress(output: bytes) -> float:
    """Return the part of its data that a copy has done, from 0 to 1, by what it has printed last; 0 for nothing."""
    import re

    percents = re.findall(rb"\((\d+\.\d+)/100%\)", output)
    return float(percents[-1]) / 100 if percents else 0.0


MAGIC = b"QFI\xfb"

HEADER = 4096
"""Bytes of a qcow2 image in which QEMU writes the name of its backing file."""


def parse_header(head: bytes) -> str:
    """Return the backing file as a qcow2 image names it in its first bytes (QEMU's docs/interop/qcow2.txt); empty for
    an image that has none, and for any other file.
    """
    if head[:4] != MAGIC:
        return ""
    offset = int.from_bytes(head[8:16], "big")
    size = int.from_bytes(head[16:20], "big")
    return head[offset : offset + size].decode("utf-8", "surrogateescape") if offset else ""


def parse_qed_header(head: bytes) -> str:
    """Return the same of a QED image (QEMU's docs/interop/qed_spec.txt)."""
    if head[:4] != b"QED\0" or not int.from_bytes(head[16:24], "little") & 1:
        return ""
    offset = int.from_bytes(head[56:60], "little")
    size = int.from_bytes(head[60:64], "little")
    return head[offset : offset + size].decode("utf-8", "surrogateescape")


# Extensions of a qcow2 header.
BACKING_FORMAT = 0xE2792ACA
DATA_FILE = 0x44415441


def parse_extension(head: bytes, wanted: int) -> str:
    """Return the text of an extension in the first bytes of a qcow2 image; empty if it has none of that type."""
    if head[:4] != MAGIC:
        return ""
    offset = int.from_bytes(head[100:104], "big") if head[7:8] == b"\3" else 72
    while kind := int.from_bytes(head[offset : offset + 4], "big"):
        size = int.from_bytes(head[offset + 4 : offset + 8], "big")
        if kind == wanted:
            return head[offset + 8 : offset + 8 + size].decode("utf-8", "surrogateescape")
        offset += 8 + -(-size // 8) * 8
    return ""


def parse_table(head: bytes) -> tuple[int, int]:
    """Return where the first table of a qcow2 image begins and ends: all zeros while nothing was written."""
    size = int.from_bytes(head[36:40], "big")
    offset = int.from_bytes(head[40:48], "big")
    return offset, offset + 8 * size


def find_tables_end(head: bytes) -> int:
    """Return where the last table of a qcow2 image ends in its file, as far as its first bytes tell."""
    start, end = parse_table(head)
    tables = [int.from_bytes(head[at + 1 : at + 8], "big") & ~511 for at in range(start, min(end, len(head) - 7), 8)]
    return max([end, *(table + (1 << head[23]) for table in tables if table)])


def find_entry(head: bytes, offset: int) -> int:
    """Return where a qcow2 file has the entry for this byte of its disk; 0 if its first bytes do not tell."""
    size = 16 if head[7] == 3 and head[79] & 16 else 8
    number, index = divmod(offset >> head[23], (1 << head[23]) // size)
    at = parse_table(head)[0] + 8 * number
    table = int.from_bytes(head[at + 1 : at + 8], "big") & ~511
    return table and table + index * size


def parse_compressed_end(head: bytes, entry: bytes) -> int:
    """Return where the last sector of a compressed cluster ends in its file; qemu-img fills that sector up."""
    sectors, start = divmod(int.from_bytes(entry, "big") % (1 << 62), 1 << (70 - head[23]))
    return (start // 512 + sectors + 1) * 512


def overlay_path(config: str) -> str:
    """Return the path of the image that is made beside a definition: its name with .qcow2 instead of its suffix."""
    return f"{os.path.splitext(config)[0]}.qcow2"


def make_overlay(host: Host, base: str, path: str, timeout: float) -> None:
    """Make or replace a qcow2 image at ``path``, on top of a base. Raises CommandError."""
    done = host.run(*probe_argv(base), timeout=timeout)
    base_format = parse_format(done.out)
    if not base_format:
        raise CommandError(done.argv, f"did not print the format of {base}")
    # QEMU 6.1 and later want the base's format.
    host.run(PROGRAM, "create", "-q", "-f", "qcow2", "-F", base_format, "-b", base, path, timeout=timeout)
