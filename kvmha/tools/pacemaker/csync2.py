"""csync2, which copies files to the other nodes of a cluster."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROGRAM = "csync2"


def sync(host: Host, path: str, timeout: float) -> None:
    """Copy a file to the other nodes if it has changed (csync2(1): -x is -c and -u). Raises CommandError."""
    host.run(PROGRAM, "-x", path, timeout=timeout)
