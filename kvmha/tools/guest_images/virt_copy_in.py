"""virt-copy-in of libguestfs, which puts files into a disk image that nobody uses."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROGRAM = "virt-copy-in"


def copy(host: Host, image: str, folders: tuple[str, ...], timeout: float) -> None:
    """Copy whole folders into / of an image; that boots a small machine, and takes seconds. Raises CommandError."""
    host.run(PROGRAM, "-a", image, *folders, "/", timeout=timeout)
