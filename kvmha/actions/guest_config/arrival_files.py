"""What the nodes need of a guest of a backup before it is added: its firmware's state."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_data import guest_files
from kvmha.cluster.description import render
from kvmha.host import CommandError, Host
from kvmha.tools.pacemaker import cib


def install_firmware(host: Host, planned: GuestChange, files: Mapping[str, bytes]) -> guest_files.FirmwareNotes:
    """Give all nodes the guest's UEFI variables and TPM. Raises CommandError."""
    if not files:
        return guest_files.FirmwareNotes()
    # They say how the libvirt of other nodes is reached.
    resource = cib.parse(render.render_guests(planned.after)).resource(planned.name)
    try:
        return guest_files.restore_firmware(
            host, planned.name, resource.params if resource else {}, planned.stored.xml, files
        )
    except OSError as error:
        raise CommandError((f"{error.filename}:",), f"cannot be written: {error.strerror}") from None
