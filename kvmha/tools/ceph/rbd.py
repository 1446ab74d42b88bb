"""Images of RBD, each named POOL/IMAGE (rbd(8)). Seen with Ceph 16.2."""

from __future__ import annotations

import errno
from typing import Any

from kvmha.host import Host
from kvmha.tools.ceph import cluster

LONG_TIMEOUT_S = 3600.0
"""For what touches each object of an image."""


class Rbd:
    """The commands of one user. Methods raise CommandError."""

    def __init__(self, host: Host, user: str) -> None:
        self._host = host
        self._user = user

    def _run(self, *words: str, timeout: float = 0.0) -> None:
        cluster.require_success(cluster.run_as(self._host, self._user, "rbd", *words, timeout=timeout))

    def _query(self, *words: str) -> Any:
        return cluster.parse_json(cluster.run_as(self._host, self._user, "rbd", *words, "--format=json"))

    def list_images(self, pool: str) -> set[str]:
        """Return the names of a pool's images, without the pool."""
        return set(self._query("list", f"--pool={pool}"))

    def query_size(self, image: str) -> int:
        """Return the bytes of an image."""
        return int(self._query("info", image)["size"])

    def is_open(self, image: str) -> bool:
        """Tell whether a client has an image open for writing. One that has died counts for another 30 s."""
        done = cluster.run_as(self._host, self._user, "rbd", "status", image, "--format=json")
        return done.rc != errno.ENOENT and bool(cluster.parse_json(done)["watchers"])

    def read_metadata(self, image: str, key: str) -> str:
        """Return a value of an image's metadata; empty if it has none."""
        done = cluster.run_as(self._host, self._user, "rbd", "image-meta", "get", image, key)
        return "" if done.rc == errno.ENOENT else cluster.require_success(done).out.strip()

    def write_metadata(self, image: str, key: str, value: str) -> None:
        """Set a value of an image's metadata."""
        self._run("image-meta", "set", image, key, value)

    def create(self, image: str, size: int) -> None:
        """Make an image of that many bytes, which take no room."""
        self._run("create", f"--size={size}B", image)

    def clone(self, origin: str, snapshot: str, image: str) -> None:
        """Make an image that shares the data and copies the metadata of a snapshot, which may then be removed."""
        self._run("clone", "--rbd-default-clone-format=2", f"{origin}@{snapshot}", image)

    def rename(self, image: str, new: str) -> None:
        """Rename an image."""
        self._run("rename", image, new)

    def grow(self, image: str, size: int) -> None:
        """Give an image that many bytes; rbd refuses fewer than it has."""
        self._run("resize", "--no-progress", f"--size={size}B", image)

    def remove(self, image: str) -> None:
        """Remove an image with its snapshots. Ceph keeps what clones need in its trash, until the last one goes."""
        done = cluster.run_as(self._host, self._user, "rbd", "snap", "purge", image, timeout=LONG_TIMEOUT_S)
        # A removal that was interrupted leaves a name that cannot be opened.
        if done.rc != errno.ENOENT:
            cluster.require_success(done)
        self._run("remove", "--no-progress", "--rbd-move-parent-to-trash-on-remove=true", image, timeout=LONG_TIMEOUT_S)

    def list_snapshots(self, image: str) -> set[str]:
        """Return the names of an image's snapshots; none if there is no such image."""
        done = cluster.run_as(self._host, self._user, "rbd", "snap", "list", image, "--format=json")
        return set() if done.rc == errno.ENOENT else {snapshot["name"] for snapshot in cluster.parse_json(done)}

    def create_snapshot(self, image: str, snapshot: str) -> None:
        """Make a snapshot."""
        self._run("snap", "create", f"{image}@{snapshot}")

    def remove_snapshot(self, image: str, snapshot: str) -> None:
        """Remove a snapshot."""
        self._run("snap", "remove", f"{image}@{snapshot}")


def can_qemu_open(host: Host) -> bool:
    """Tell whether a node's QEMU has its driver for RBD, which is a package of its own. Raises CommandError."""
    # Without a pool it reaches no Ceph: it only tells what it misses first.
    done = host.run("qemu-img", "info", "--image-opts", "driver=rbd", timeout=cluster.TIMEOUT_S, ok=(1,))
    return "Unknown driver" not in done.err


def format_qemu_path(image: str, user: str) -> str:
    """Return the name by which qemu-img opens an image with the user's keyring."""
    return f"rbd:{image}:id={user}:conf={cluster.CONFIG}"
