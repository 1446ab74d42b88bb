"""A disk in the words of QEMU's block layer (its qapi/block-core.json), for qemu-nbd and qemu-img.

Every layer is named, so QEMU guesses none.
"""

from __future__ import annotations

import json

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from kvmha.tools.domain.disks import Disk, Image, Secret

PROTOCOLS = {"rbd": "0", "nbd": "10809", "iscsi": "3260"}
"""The network disks that can be opened, and the port where a server has none; with 0 Ceph tries its own."""


class BlockAccess(Record):
    """What a program of QEMU needs to see a disk as its guest does."""

    options: Mapping[str, Any]
    secret_files: tuple[str, ...] = ()
    """Files with secrets in base64; the options name them by their numbers."""
    launcher: tuple[str, ...] = ()
    """What stands before the command, if the disk's server refuses it to root."""
    is_device: bool = False
    is_secret: bool = False
    """What the guest sees must not lie on the host in clear."""

    def arguments(self, **more: object) -> tuple[str, ...]:
        """Return the secrets and, last, the disk as arguments; ``more`` are further options of its top layer."""
        objects = (
            f"--object=secret,id=secret{number},format=base64,file={path.replace(',', ',,')}"
            for number, path in enumerate(self.secret_files)
        )
        added = {name.replace("_", "-"): value for name, value in more.items()}
        return (*objects, format_name({**self.options, **added}))


def format_name(options: Mapping[str, Any]) -> str:
    """Return options as the name of an image."""
    return f"json:{json.dumps(options)}"


def format_slice(options: Mapping[str, Any], offset: int, size: int) -> dict[str, Any]:
    """Return the options of a part of a disk or file; it has whole sectors."""
    return {"driver": "raw", "offset": offset, "size": -(-size // 512) * 512, "file": options}


def layers_error(disk: Disk) -> str:
    """Return what of a disk cannot be opened outside of its guest; nothing if all can."""
    for image in disk.images:
        if image.unknown:
            return f"kvmha does not know its {', '.join(image.unknown)}"
        if image.kind not in ("file", "block", "volume") and image.protocol not in PROTOCOLS:
            return (
                f"kvmha opens no disk of the {'protocol' if image.protocol else 'type'} {image.protocol or image.kind}"
            )
        if not image.image_format:
            return "its format is not named (add type to its <driver>)"
        is_luks = image.encryption == "luks" and image.image_format in ("raw", "qcow2")
        if image.encryption and not (is_luks and image.key):
            return f"kvmha opens only LUKS with a secret, and not {image.encryption} in {image.image_format}"
        if not image.label or _lacks_server(image):
            return "it has no source"
    return ""


def format_options(disk: Disk, secrets: tuple[Secret, ...]) -> dict[str, Any]:
    """Return the options of a disk for which ``layers_error`` is empty, and whose volumes have their paths."""
    ids = {secret: f"secret{number}" for number, secret in enumerate(secrets)}
    below: dict[str, Any] = {"backing": None} if disk.is_chain_whole else {}
    options: dict[str, Any] = {}
    for image in reversed(disk.images):
        storage = _storage_options(image, ids)
        if image.slice:
            storage = {"driver": "raw", "offset": image.slice[0], "size": image.slice[1], "file": storage}
        options = {"driver": image.image_format, "file": storage, **({} if image.image_format == "raw" else below)}
        if image.key and image.image_format == "raw":
            options |= {"driver": "luks", "key-secret": ids[image.key]}
        elif image.key:
            options["encrypt"] = {"format": "luks", "key-secret": ids[image.key]}
        below = {"backing": options}
    return options


def open_network_image(image: Image, secret_file: str) -> BlockAccess | None:
    """Return the way to the plain bytes of an image of RBD, NBD or iSCSI; None for any other."""
    ids = {image.password: "secret0"} if image.password else {}
    if image.protocol not in PROTOCOLS or _lacks_server(image):
        return None
    storage = _storage_options(image, ids)
    return BlockAccess(options={"driver": "raw", "file": storage}, secret_files=(secret_file,) * len(ids))


def format_address(server: Mapping[str, str]) -> str:
    """Return a server of a network disk as HOST or HOST:PORT."""
    name = server.get("name", "")
    return (f"[{name}]" if ":" in name else name) + (f":{server['port']}" if server.get("port") else "")


def _lacks_server(image: Image) -> bool:
    return image.protocol in ("nbd", "iscsi") and not image.servers


def _iscsi_options(image: Image, ids: Mapping[Secret, str]) -> dict[str, Any]:
    target, _, lun = image.name.partition("/")
    login = {"user": image.user, "password-secret": ids[image.password]} if image.password else {}
    place = {"portal": format_address(image.servers[0]), "target": target, "lun": lun or "0"}
    initiator = {"initiator-name": image.initiator} if image.initiator else {}
    return {"driver": "iscsi", "transport": "tcp", **place, **login, **initiator}


def _storage_options(image: Image, ids: Mapping[Secret, str]) -> dict[str, Any]:
    if image.path:
        return {"driver": "host_device" if image.kind == "block" else "file", "filename": image.path}
    if image.protocol == "iscsi":
        return _iscsi_options(image, ids)
    port = PROTOCOLS[image.protocol]
    servers = [{"host": server.get("name", ""), "port": server.get("port", port)} for server in image.servers]
    if image.protocol == "nbd":
        socket = image.servers[0].get("socket")
        server = {"type": "unix", "path": socket} if socket else {"type": "inet", **servers[0]}
        return {"driver": "nbd", "server": server, **({"export": image.name} if image.name else {})}
    pool, _, rest = image.name.partition("/")
    namespace, _, name = rest.rpartition("/")
    options = {"pool": pool, "namespace": namespace, "image": name, "server": servers, "conf": image.config}
    if image.password:
        options |= {"user": image.user, "key-secret": ids[image.password], "auth-client-required": ["cephx", "none"]}
    return {"driver": "rbd", **{name: value for name, value in options.items() if value}}
