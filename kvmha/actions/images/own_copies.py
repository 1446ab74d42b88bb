"""This node's copies of the images: written under another name until they are whole, and removed again."""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Callable, Iterable, Iterator

from kvmha.actions.images.catalog import FILE, ISO, NAME, Image
from kvmha.errors import UserError, cannot_write
from kvmha.host import Host
from kvmha.nodes import lock, own_name
from kvmha.policy.values.formats import format_bytes
from kvmha.policy.values.units import GIB
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.storage import guest_user
from kvmha.store.files import CLUSTER_LOCKS, IMAGE_FILES

# The smaller of these stays free: Pacemaker keeps its configuration on the same file system, as a rule.
RESERVE_BYTES = 2 * GIB
RESERVE_PERCENT = 5

DRAFT = ".draft-"


class Draft(Record):
    """A file that has arrived, and is no image yet."""

    path: str
    size: int
    sha256: str


def query_room(host: Host) -> int:
    """Return the bytes that images may still take on this node."""
    folder = IMAGE_FILES.path
    while not host.exists(folder):
        folder = os.path.dirname(folder)
    space = os.statvfs(folder)
    reserve = min(RESERVE_BYTES, space.f_blocks * space.f_frsize * RESERVE_PERCENT // 100)
    return max(space.f_bavail * space.f_frsize - reserve, 0)


def no_room_error(name: str, node: str, size: int, room: int) -> UserError:
    """Return the error for an image that does not fit on a node."""
    sizes = f"needs {format_bytes(size)}, and {node} has {format_bytes(room)} for it in {IMAGE_FILES.path}"
    return UserError(
        about(name, f"the image {sizes}"),
        "free some space there, or remove another image with " + advise("kvmha image remove NAME", blanks=["NAME"]),
    )


def list_sizes(host: Host) -> dict[str, int]:
    """Return the bytes of each copy, by the name of its file."""
    sizes = {}
    for file in filter(FILE.fullmatch, IMAGE_FILES.list_entries(host)):
        with contextlib.suppress(FileNotFoundError):
            sizes[file] = host.size(f"{IMAGE_FILES.path}/{file}")
    return sizes


def list_drafts(host: Host) -> list[str]:
    """Return the names of the images that are being written here, or were when their command died."""
    prefix = os.path.basename(_draft_path(host, ""))
    names = (file.removeprefix(prefix) for file in IMAGE_FILES.list_entries(host) if file.startswith(prefix))
    return list(filter(NAME.fullmatch, names))


def _draft_path(host: Host, name: str) -> str:
    # The nodes may share the folder.
    return f"{IMAGE_FILES.path}/{DRAFT}{own_name(host)}={name}"


def _lock_path(name: str) -> str:
    return f"{CLUSTER_LOCKS.path}/image-{name}"


def is_free(host: Host, name: str) -> bool:
    """Tell whether no command holds an image on this node."""
    with lock.try_to_hold(host, _lock_path(name)) as is_taken:
        return is_taken


@contextlib.contextmanager
def hold(host: Host, name: str, *, timeout: float = lock.WAIT_S) -> Iterator[None]:
    """Be the only one on this node who writes or removes files of an image; no draft stays. Raises HeldError."""
    with lock.try_to_hold(host, _lock_path(name), timeout=timeout) as is_taken:
        if not is_taken:
            raise lock.HeldError(
                about(name, f"another command writes the image on {own_name(host)}"), "wait for its end"
            )
        try:
            yield
        finally:
            with contextlib.suppress(OSError):
                host.remove(_draft_path(host, name))


def write_draft(host: Host, name: str, chunks: Iterable[bytes], on_bytes: Callable[[int], None]) -> Draft:
    """Write what arrives of an image that is held. Raises UserError, also before the file system is full."""
    path = _draft_path(host, name)
    digest = hashlib.sha256()
    size = 0
    try:
        host.remove(path)
        if not IMAGE_FILES.exists(host):
            os.makedirs(IMAGE_FILES.path, exist_ok=True)
            # QEMU's user has to pass, whatever the caller's umask is.
            os.chmod(IMAGE_FILES.path, 0o755)
        with open(path, "xb", opener=lambda file, flags: os.open(file, flags, 0o600)) as draft:
            for chunk in chunks:
                if len(chunk) > (room := query_room(host)):
                    raise no_room_error(name, own_name(host), size + len(chunk), size + room)
                draft.write(chunk)
                digest.update(chunk)
                size += len(chunk)
                on_bytes(len(chunk))
            draft.flush()
            os.fsync(draft.fileno())
    except OSError as error:
        raise cannot_write(f"{name}: {IMAGE_FILES.path} on {own_name(host)}", error) from None
    return Draft(path=path, size=size, sha256=digest.hexdigest())


def keep(host: Host, draft: Draft, image: Image) -> None:
    """Make a draft the copy of an image; an installer may have passwords, so other users cannot read it."""
    if image.kind == ISO:
        user = guest_user.find_guest_user(host)
        host.set_owner(draft.path, user.uid, user.gid)
    host.rename(draft.path, image.path)
