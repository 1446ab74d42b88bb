"""Boot a copy of an imported guest without an uplink, as a proof of a backup does, before the guest is added."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.sandbox import copy_group
from kvmha.actions.sandbox.copy_group import TRY, CopyGroup, GuestCopy
from kvmha.actions.sandbox.copy_watch import CopyWatch
from kvmha.features.imports.imported_disks import ImportedGuest
from kvmha.policy.backups.backup_records import ProofRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.tools.nbd import nbdkit
from kvmha.tools.qemu import qemu_nbd


def plan_copy(guest: ImportedGuest, planned: GuestChange, xml: str, files: Mapping[str, bytes]) -> GuestCopy:
    """Return the copy of a guest with this definition, UEFI variables and TPM."""
    disks = Backup(
        id="",
        guest=guest.name,
        uuid=planned.definition.uuid,
        at=0.0,
        is_frozen=True,
        checkpoint="",
        disks={disk.target: disk.size for disk in guest.disks},
    )
    probe = planned.guest.service.probe if planned.guest.service else ""
    return copy_group.plan_copy(guest.name, TRY, disks, xml, files, probe, has_agent=False)


def boot_copy(guest: ImportedGuest, copy: GuestCopy, limit_s: float) -> ProofRecord:
    """Return what comes of its start; all that it writes is thrown away. Raises CommandError, UserError."""
    host = guest.host
    with CopyWatch(host, copy.identity.name, copy.identity) as watch:
        checks: list[Callable[[], None]] = [watch.check]

        def check() -> None:
            for each in checks:
                each()

        with CopyGroup(host, [copy], check) as group:
            labels = (nbdkit.SOCKET_LABEL, nbdkit.FILE_LABEL) if group.has_labels else None
            for disk in guest.disks:
                access = group.keep(guest.reach(disk, write=False))
                socket = copy.sockets[disk.target]
                checks.append(
                    group.keep(qemu_nbd.serve_scratch(host, access, socket, owner=group.owner, labels=labels))
                )
            ((_name, result),) = group.boot(limit_s)
            return result
