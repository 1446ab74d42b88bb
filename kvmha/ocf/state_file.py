"""State files: a few values, by name, that a resource keeps on this node from its start to its stop.

The files lie below /run, and so do not survive a reboot, as the resources do not. They are written on a change only; a
healthy monitor just reads.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

FOLDER = "/run/kvmha"


def path(agent: str, instance: str) -> str:
    """Return the path of a resource's state file."""
    return f"{FOLDER}/{agent}/{instance.replace('/', '_')}"


def read(host: Host, agent: str, instance: str) -> dict[str, str]:
    """Return the values by name; empty if the file cannot be read."""
    try:
        text = host.read(path(agent, instance))
    except OSError:
        return {}
    return dict(line.partition("=")[::2] for line in text.split("\n") if "=" in line)


def write(host: Host, agent: str, instance: str, values: dict[str, str]) -> None:
    """Replace the file's content with these values. Raises OSError."""
    text = "".join(f"{name}={' '.join(value.split())}\n" for name, value in values.items() if value)
    write_text(host, path(agent, instance), text)


def write_text(host: Host, file: str, text: str) -> None:
    """Replace a state file; in its place where /run has no room for a new one. Raises OSError."""
    try:
        host.write(file, text, mode=0o600)
    except OSError:
        if not host.exists(file):
            raise
        host.overwrite(file, text)


def remove(host: Host, agent: str, instance: str) -> None:
    """Remove the file."""
    host.remove(path(agent, instance))


def discard(host: Host, agent: str, instance: str) -> None:
    """Remove the file if that can be done: no stop, monitor or migration fails for it."""
    try:
        remove(host, agent, instance)
    except OSError:
        pass
