"""Files with passwords that have to be the same on every node: whether they are here, and who can read them."""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree import ElementTree

from kvmha.host import Host
from kvmha.policy.hosts.node_facts import SecretFile
from kvmha.tools.domain.disks import Secret
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt.start_objects import SECRETS_FOLDER, secret_path

CLUSTER_KEY = "/etc/corosync/authkey"
"""The secret that only the nodes of a cluster share (corosync-keygen(8))."""

DIGEST_LENGTH = 16


def read_secret_files(host: Host, paths: Iterable[str]) -> tuple[SecretFile, ...]:
    """Return what can be told of these files without their contents."""
    return tuple(_read_secret_file(host, path) for path in paths)


def _read_secret_file(host: Host, path: str) -> SecretFile:
    try:
        content = host.read_bytes(path).strip()
        mode, owner = host.mode_and_owner(path)
    except OSError as error:
        return SecretFile(path=path, error=error.strerror or "cannot be read")
    return SecretFile(
        path=path, mode=mode, owner=owner, digest=keyed_digest(host, content), error="" if content else "empty"
    )


def read_guest_secrets(host: Host, xml: str) -> dict[str, str]:
    """Return a keyed digest of each secret of libvirt that a definition names, where its value can be read."""
    digests = {}
    if "secret" in xml:
        for secret in parse_start_needs(xml).secrets:
            try:
                value = host.read_bytes(secret_path(_find_secret_uuid(host, secret))).strip()
            except (OSError, ValueError, ElementTree.ParseError):
                continue
            # With the name in it, two secrets do not show that they have one value.
            if digest := keyed_digest(host, f"{secret.label}\n".encode() + value):
                digests[secret.label] = digest
    return digests


def _find_secret_uuid(host: Host, secret: Secret) -> str:
    """Return the UUID by which this node's libvirt names the files of a secret. Raises ValueError, OSError."""
    import uuid

    if secret.uuid:
        return str(uuid.UUID(secret.uuid))
    for name in (name for name in host.list_names(SECRETS_FOLDER) if name.endswith(".xml")):
        usage = ElementTree.fromstring(host.read(f"{SECRETS_FOLDER}/{name}")).find("usage")
        if usage is not None and usage.get("type") == secret.usage_type and secret.usage in (e.text for e in usage):
            return name.removesuffix(".xml")
    raise ValueError(f"no secret {secret.label}")


def keyed_digest(host: Host, content: bytes) -> str:
    """Return a word that is the same on two nodes for the same content; empty where the nodes share no key.

    With the key, who reads the word cannot try passwords by it.
    """
    import hashlib
    import hmac

    try:
        key = host.read_bytes(CLUSTER_KEY)
    except OSError:
        return ""
    return hmac.new(key, content, hashlib.sha256).hexdigest()[:DIGEST_LENGTH]
