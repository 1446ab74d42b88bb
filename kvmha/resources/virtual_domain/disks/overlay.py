"""Make a guest's copy-on-write image beside its definition, completely or not at all."""

from __future__ import annotations

from kvmha.host import CommandError, CommandMissing
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.tools.guest_images import virt_copy_in
from kvmha.tools.qemu import qemu_img

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

LIMIT = 20.0
"""Seconds for one command of qemu-img, which only writes a few blocks."""


def needed_programs(agent: VirtualDomain) -> tuple[tuple[str, str], ...]:
    """Return the programs that are needed, each with the parameter that needs it."""
    pairs = ((qemu_img.PROGRAM, "backingfile"), (virt_copy_in.PROGRAM, "copyindirs"))
    return tuple(pair for pair in pairs if agent.param(pair[1]))


def make_overlay(agent: VirtualDomain) -> None:
    """Make the image if it does not exist, or if each start makes a new one. Raises OcfError; the old image then stays.

    A guest that still has the old image open keeps it: the new image takes over the name and not the content.
    """
    base = agent.param("backingfile")
    if not base:
        return
    path = qemu_img.overlay_path(agent.param("config"))
    if not agent.param("stateless") and agent.use_disk(path, lambda: agent.host.exists(path)):
        return
    draft = f"{path}.new"
    try:
        qemu_img.make_overlay(agent.host, base, draft, min(LIMIT, agent.time_left() * 0.3))
        folders = tuple(agent.param("copyindirs").split())
        if folders:
            virt_copy_in.copy(agent.host, draft, folders, agent.time_left() * 0.5)
        agent.use_disk(path, lambda: agent.host.rename(draft, path))
    except CommandMissing:
        _discard(agent, draft)
        raise
    except (CommandError, OSError) as error:
        _discard(agent, draft)
        raise OcfError(codes.ERR_GENERIC, f"backingfile={base}: the image {path} was not made: {error}") from None
    agent.report.log(f"made the image {path} on top of {base}")


def _discard(agent: VirtualDomain, draft: str) -> None:
    try:
        agent.use_disk(draft, lambda: agent.host.remove(draft))
    except (CommandError, OSError) as error:
        agent.report.log(f"cannot remove {draft}: {error}", warning=True)
