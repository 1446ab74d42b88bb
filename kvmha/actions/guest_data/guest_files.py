"""What a backup has of a guest beside its disks: the definition, the firmware's variables, and the state of its TPM."""

from __future__ import annotations

import base64
import functools
import os
from collections.abc import Mapping

from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.errors import UserError
from kvmha.firmware import paths
from kvmha.firmware.copies import MAX_BYTES
from kvmha.firmware.paths import NVRAM, TPM_FOLDER, TPM_STATES
from kvmha.firmware.state import GuestFirmware
from kvmha.host import Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.storage import guest_user
from kvmha.tools.domain import parse_identity

FILE_LIMIT = 30.0


class FirmwareNotes(Record):
    """What there is to know after a restore of firmware, in sentences."""

    restored: tuple[str, ...] = ()
    lacking: tuple[str, ...] = ()
    not_copied: tuple[str, ...] = ()

    def list_all(self) -> list[str]:
        """Return them in the order in which they are printed."""
        return [*self.restored, *self.lacking, *self.not_copied]


def read_guest_files(host: Host, definition: str, *, has_run: bool = True) -> dict[str, bytes]:
    """Return these files of a guest that runs here, or can run nowhere else, by name. Raises OSError, CommandError."""
    # The definition of a persistent domain may have gained a TPM since the start; its variables are there in any case.
    wanted = paths.parse_paths(definition).items()
    firmware = {
        name: _read_file(host, path) for name, path in wanted if (name == NVRAM and has_run) or _is_there(host, path)
    }
    return {"domain.xml": definition.encode(), **firmware}


def read_stopped_guest_files(host: Host, guest: str, params: Mapping[str, str], definition: str) -> dict[str, bytes]:
    """Return the same of a stopped guest, wherever it has run last; one that has never run has only its definition.

    Raises OSError, CommandError.
    """
    local = paths.find_local_paths(host, definition)
    files = _firmware(host, guest, params, definition, local).read_current()[0] if local else {}
    for name, path in paths.parse_paths(definition).items():
        if name not in local and _is_there(host, path):
            files[name] = _read_file(host, path)
    return {"domain.xml": definition.encode(), **files}


def find_firmware_error(files: Mapping[str, bytes]) -> str:
    """Return why a backup's variables must not be given to QEMU, which would show the guest a file of the host.

    That is a qcow2 image with a backing file or an external data file (QEMU's docs/interop/qcow2).
    """
    image = files.get(NVRAM, b"")
    has_data_file = image[7:8] != b"\2" and int.from_bytes(image[72:80], "big") & 4
    if image.startswith(b"QFI\xfb") and (any(image[8:16]) or has_data_file):
        return "its UEFI variables are an image that names another file"
    return ""


def refuse_firmware(backup: Backup, files: Mapping[str, bytes]) -> None:
    """Raise UserError for a backup whose UEFI variables must not be given to QEMU."""
    if error := find_firmware_error(files):
        raise UserError(about(backup.guest, f"backup {backup.id} cannot be used: {error}"))


def restore_firmware(
    host: Host, guest: str, params: Mapping[str, str], definition: str, files: Mapping[str, bytes]
) -> FirmwareNotes:
    """Make a backup's variables and TPM those of a stopped guest. Raises OSError, CommandError."""
    wanted = paths.parse_paths(definition)
    local = paths.find_local_paths(host, definition)
    restored = {name: files[name] for name in wanted if name in files}
    notes = FirmwareNotes(restored=(f"{paths.describe(restored)} restored",) if restored else ())
    if lacking := wanted.keys() - restored.keys():
        notes = notes.replace(lacking=(f"{paths.describe(lacking)} not in the backup, and not changed",))
    for name in restored.keys() - local.keys():
        _write_shared_file(host, wanted[name], restored[name])
    if restored.keys() & local.keys():
        firmware = _firmware(host, guest, params, definition, local)
        kept = firmware.read_current()[0] if local.keys() - restored.keys() else {}
        missed = firmware.replace({**kept, **{name: restored[name] for name in local if name in restored}})
        not_copied = tuple(f"{firmware.what} not copied to {node}: {reason}" for node, reason in missed.items())
        notes = notes.replace(not_copied=not_copied)
    return notes


def _firmware(
    host: Host, guest: str, params: Mapping[str, str], definition: str, local: Mapping[str, str]
) -> GuestFirmware:
    identity = parse_identity(definition.encode())
    return GuestFirmware(host, guest, identity.uuid or guest, local, peer_uri=functools.partial(libvirt_uri, params))


def _is_there(host: Host, path: str) -> bool:
    return host.exists(path) or guest_user.is_refused_to_root(host, path, write=False)


def _read_file(host: Host, path: str) -> bytes:
    launcher = guest_user.launcher_for(host, path, write=False)
    if not launcher:
        return host.read_bytes(path, MAX_BYTES)
    return base64.b64decode(host.run(*launcher, "base64", "--", path, timeout=FILE_LIMIT).out)


def _write_shared_file(host: Host, path: str, content: bytes) -> None:
    """Write a file in place, so that it keeps its owner."""
    launcher = guest_user.launcher_for(host, path, write=True)
    script = 'umask 077 && mkdir -p "${1%/*}" && base64 --decode | dd of="$1" conv=fsync status=none'
    host.run(*launcher, "sh", "-c", script, "sh", path, given=base64.b64encode(content).decode(), timeout=FILE_LIMIT)


def write_tpm_state(files: Mapping[str, bytes], uuid: str) -> None:
    """Have a guest that is started next find the TPM of a backup.

    libvirt gives the files to the user of swtpm, and removes them when a transient guest ends.
    """
    for name, folder in TPM_STATES.items():
        if name in files:
            os.makedirs(f"{TPM_FOLDER}/{uuid}/{folder}", exist_ok=True)
            path = f"{TPM_FOLDER}/{uuid}/{folder}/{name}"
            with open(path, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
                file.write(files[name])
