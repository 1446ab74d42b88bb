"""Files with passwords that have to be the same on every node: whether they are here, and who can read them."""

from __future__ import annotations

from kvmha.policy.node_facts import SecretFile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host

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
