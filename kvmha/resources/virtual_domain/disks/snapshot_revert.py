"""Let a guest go back to a snapshot of libvirt: QEMU loads none from an image with a bitmap, and the guest would stop.

For ``virsh snapshot-revert`` libvirt ends the guest's QEMU, and starts a new one (since 8.0). Its hook runs in between,
and removes the bitmaps that backups have left. The next backup reads the whole disk.

Invariant: no image is touched for a guest that arrives, as its source has it open.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError, Host
from kvmha.ocf import state_file
from kvmha.policy.guests.guest import IMAGE_PREFIX
from kvmha.storage.guest_user import launcher_for
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt import hook
from kvmha.tools.qemu import qemu_block, qemu_block_commands, qemu_img

ARRIVING = "arriving"
"""The state file of a domain from the begin of its migration to this node until its QEMU is prepared."""

LIMIT_S = 30.0


def note_arrival(host: Host, domain: str) -> None:
    """Note that a domain's next QEMU is the target of a migration. A crash may have left files of its snapshots."""
    if hook.has_snapshots(host, domain):
        with contextlib.suppress(OSError):
            state_file.write(host, ARRIVING, domain, {})


def remove_bitmaps(host: Host, domain: str, xml: str) -> None:
    """Remove our bitmaps from the images with snapshots of libvirt, before QEMU starts. A failure stops no start."""
    if host.exists(state_file.path(ARRIVING, domain)):
        state_file.remove(host, ARRIVING, domain)
        return
    for disk in filter(hook.can_open, parse_hard_disks(xml).values() if hook.has_snapshots(host, domain) else ()):
        with contextlib.suppress(CommandError, OSError):
            options = qemu_block.format_options(disk.replace(chain=(), is_chain_whole=True), ())
            access = qemu_block.BlockAccess(options=options, launcher=launcher_for(host, disk.path, write=True))
            info = host.run(*access.launcher, *qemu_img.info_argv(disk.path, "qcow2"), timeout=LIMIT_S).out
            if qemu_img.has_snapshots(info, except_prefix=IMAGE_PREFIX):
                for name in (name for name in qemu_img.parse_bitmaps(info) if name.startswith(hook.BITMAP_PREFIX)):
                    host.run(*access.launcher, *qemu_block_commands.remove_bitmap_argv(access, name), timeout=LIMIT_S)
