"""The progress of a migration that copies the guest's disks, kept on its source in case the command is killed.

Invariant: the source's disks get their names back only if the cluster has held the guest on its source ever since it
was stopped: then no other node has started it, and these disks are the current ones.
"""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.record import Record
from kvmha.store.files import DISK_COPIES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain


CIB_LIMIT = 10.0
"""Seconds to read the cluster's configuration."""


class DiskCopyState(Record):
    """A migration with its disks, under way or interrupted."""

    source: str
    target: str
    pid: int
    """The process of the command that controls it."""
    names: dict[str, str] = {}  # noqa: RUF012 (a default that nobody changes: records are frozen)
    """The names to which the source's disks are renamed, by path."""
    copies: tuple[str, ...] = ()
    """The files that were made on the target."""


def read(host: Host, resource: str) -> DiskCopyState | None:
    """Return the state of a guest's migration; None if there is none, or none that can be read."""
    return DISK_COPIES.entry(resource).read(host, DiskCopyState)


def write(host: Host, resource: str, state: DiskCopyState) -> None:
    """Write the state to the disk. Raises OSError."""
    DISK_COPIES.entry(resource).write(host, state)


def forget(host: Host, resource: str) -> None:
    """Remove the state. Raises OSError."""
    DISK_COPIES.entry(resource).remove(host)


def restore_disk_names(host: Host, state: DiskCopyState) -> tuple[str, ...]:
    """Rename the source's disks back, and return those that were renamed. Raises OSError."""
    renamed = renamed_disks(host, state)
    for path in renamed:
        host.rename(state.names[path], path)
    return renamed


def renamed_disks(host: Host, state: DiskCopyState) -> tuple[str, ...]:
    """Return the disks that exist only under their new names."""
    return tuple(path for path, new_path in state.names.items() if host.exists(new_path) and not host.exists(path))


def restore_before_start(agent: VirtualDomain) -> None:
    """Rename back the disks of a guest that starts here after an interrupted migration. Raises OcfError if it must not.

    The cluster does so by itself when the constraint that holds the guest has run out (moves.hold).
    """
    resource = agent.env.resource
    state = agent.use_disk(DISK_COPIES.path, lambda: read(agent.host, resource))
    if state is None:
        return
    renamed = agent.use_disk("its storage", lambda: renamed_disks(agent.host, state))
    if not renamed:
        return
    if _find_copy_source(agent, resource) != state.source:
        reason = (
            f"{renamed[0]}: renamed to {state.names[renamed[0]].rpartition('/')[2]}, as {state.target} has the disks "
            f"since an interrupted migration (kvmha migrate {resource} here shows more)"
        )
        raise OcfError(codes.ERR_GENERIC, reason)
    try:
        agent.use_disk(renamed[0], lambda: restore_disk_names(agent.host, state))
    except OSError as error:
        raise OcfError(
            codes.ERR_GENERIC,
            f"{renamed[0]}: cannot get its name back after an interrupted migration: {error.strerror}",
        ) from None
    agent.report.log(f"gave {', '.join(renamed)} their names back after an interrupted migration", warning=True)


def _find_copy_source(agent: VirtualDomain, resource: str) -> str:
    """Return the node to which the cluster ties the guest; empty if there is none or no answer."""
    from kvmha.errors import UserError
    from kvmha.host import CommandError
    from kvmha.tools.pacemaker import cib
    from kvmha.tools.pacemaker.cib import holds

    try:
        live = cib.query_document(agent.host, timeout=min(CIB_LIMIT, agent.time_left() * 0.3))
        return holds.find_copy_source(live.root, resource)
    except (CommandError, UserError):
        # The target may have started it.
        return ""
