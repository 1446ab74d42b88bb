"""qemu-io, which reads a disk as QEMU does."""

from __future__ import annotations

import json
import re

PROGRAM = "qemu-io"

NO_ISCSI_TARGET = "Failed to connect to LUN"
"""libiscsi names no error number (seen with QEMU 7.2)."""


def try_lock_argv(path: str) -> tuple[str, ...]:
    """Return the command that fails if a QEMU on any node has this qcow2 file open, also as a backing file."""
    return (PROGRAM, "-f", "raw", "-c", "quit", path)


def read_sector_argv(*arguments: str) -> tuple[str, ...]:
    """Return the command that reads the first sector of the image that is the last of these arguments."""
    return (PROGRAM, *arguments[:-1], "-r", "-U", "-n", "-c", "read -q 0 512", arguments[-1])


def dump_argv(name: str, image_format: str, offset: int, size: int) -> tuple[str, ...]:
    """Return the command that prints bytes of an image."""
    return (PROGRAM, "-r", "-f", image_format, "-c", f"read -v {offset} {size}", name)


def parse_dump(out: str) -> bytes:
    """Return the bytes that this command has printed."""
    return bytes.fromhex("".join(re.findall(r"^[0-9a-f]{8,}:  ((?:[0-9a-f]{2} ){1,16})", out, re.M)))


def read_rbd_argv(arguments: tuple[str, ...], name: str) -> tuple[str, ...]:
    """Return the command that reads a sector of the RBD image POOL/IMAGE, with the login of the QEMU that has it open.

    ``arguments`` are that QEMU's: they have the key, encrypted by one in a file that only root and QEMU read. The
    command is empty for an image that was attached later.
    """
    options = [
        (option, json.loads(value)) for option, value in zip(arguments, arguments[1:]) if _is_json(option, value)
    ]
    secrets = {value.get("id"): value for _, value in options if value.get("qom-type") == "secret"}
    for option, node in options:
        parts = (node.get("pool"), node.get("namespace"), node.get("image"))
        if option != "-blockdev" or node.get("driver") != "rbd" or "/".join(filter(None, parts)) != name:
            continue
        key = secrets.get(node.get("key-secret"), {})
        objects = [json.dumps(secret) for secret in (secrets.get(key.get("keyid")), key) if secret]
        kept = ("driver", "pool", "namespace", "image", "conf", "server", "user", "auth-client-required", "key-secret")
        image = "json:" + json.dumps({"driver": "raw", "file": {field: node[field] for field in kept if field in node}})
        return read_sector_argv(*(f"--object={text}" for text in objects), image)
    return ()


def _is_json(option: str, value: str) -> bool:
    return option in ("-object", "-blockdev") and value.startswith("{")
