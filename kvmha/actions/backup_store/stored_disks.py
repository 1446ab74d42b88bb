"""Backups back from the repository: which one, and its disks and firmware into those of a guest."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from kvmha.actions.backup_store.catalog import AHEAD, Catalog
from kvmha.actions.backup_store.stored_pieces import STEP, PieceReader, read_files
from kvmha.actions.command_frame.progress import Progress, Say, say_nothing
from kvmha.actions.guest_data import guest_files
from kvmha.actions.guest_data.live_cluster import find_params, read_definition
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.firmware.paths import parse_paths
from kvmha.host import CommandError, Host
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.disk_pieces import piece_sizes
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_list
from kvmha.remedy import about, advise
from kvmha.storage import layers, thin_blocks
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Restic

SHORTEST_ID = 4


def choose_backup(catalog: Catalog, guest: str, until: Sequence[float] = ()) -> Backup:
    """Return the last backup of a guest that counts, or the last that had been begun at a time. Raises UserError.

    ``until`` has two moments for a local time in the night in which the clocks change.
    """
    own = catalog.of_guest(guest)
    if not own:
        raise UserError(about(guest, "no backup in the repository"))
    first, last = (catalog.newest(guest, at) for at in (min(until, default=None), max(until, default=None)))
    if last is not None and first != last:
        ids = format_list((backup.id for backup in (first, last) if backup is not None), "or")
        raise UserError(f"--at: the clocks change at that time (add an offset such as +02:00, or use --id: {ids})")
    if last is not None:
        return last
    if until and catalog.newest(guest) is not None:
        raise UserError(about(guest, f"no backup from before the time of --at (the oldest backup is {own[0].id})"))
    raise UserError(
        about(guest, f"its newest backup {own[-1].id} {catalog.objection(own[-1])}"),
        "see " + advise("kvmha backup list"),
    )


def find_by_id(catalog: Catalog, guest: str, wanted: str) -> Backup:
    """Return the backup of a guest whose id begins like this, whether it counts or not. Raises UserError."""
    found = [
        backup
        for backup in catalog.backups
        if backup.guest == guest and len(wanted) >= SHORTEST_ID and backup.id.startswith(wanted[: len(backup.id)])
    ]
    if len(found) != 1:
        raise UserError(
            about(guest, f"no such backup: {wanted or 'nothing'}"), "see " + advise(f"kvmha backup list {guest}")
        )
    return found[0]


def choose_by_id(catalog: Catalog, guest: str, wanted: str) -> Backup:
    """Return the same if it is whole, whatever its date. Raises UserError."""
    backup = find_by_id(catalog, guest, wanted)
    if catalog.objection(backup) not in ("", AHEAD):
        raise UserError(about(guest, f"backup {backup.id} {catalog.objection(backup)} (choose another one)"))
    return backup


def choose_targets(backup: Backup, named: Sequence[str]) -> list[str]:
    """Return the named disks of a backup, or without names all. Raises UserError."""
    for target in named:
        if target not in backup.disks:
            raise no_such("disk", target, sorted(backup.disks), option="--disk")
    return [target for target in sorted(backup.disks) if target in named or not named]


def restore_disk(
    host: Host,
    restic: Restic,
    backup: Backup,
    target: str,
    into: Disk | str,
    *,
    watch: Callable[[], object] = lambda: None,
    say: Say = say_nothing,
) -> None:
    """Write a disk of a backup into a guest's disk, or a raw file or device, that is there and is large enough.

    What is the same already is not written, so that holes stay holes, and a DRBD peer gets only the differences.
    A disk that has grown since gets zeros in its new part.
    Raises UserError before anything is written; ResticError and ImageError leave the disk half restored.
    """
    disk = layers.plain_disk(host, into) if isinstance(into, str) else into
    reader = PieceReader(host, restic, backup, target, is_secret=bool(disk.image.encryption), watch=watch, say=say)
    size = backup.disks[target]
    with layers.reach(host, disk, write=True) as access, qemu_nbd.open_image(host, access) as image:
        if image.size < size:
            raise UserError(about(disk.image.label, f"too small: {image.size} bytes ({target} has {size})"))
        empty = thin_blocks.find_zeros(host, disk) or image.find_zeros()

        def write(data: bytes, offset: int) -> None:
            image.write_if_other(data, offset, is_empty=byte_ranges.covers(empty, offset, len(data)))

        reader.read(write)
        rest = list_rest(size, reader.found, image.size, empty)
        progress = Progress(host, say, f"{backup.guest}: emptying the rest of {target}", sum(each for _, each in rest))
        for start, length in rest:
            for offset in range(start, start + length, STEP):
                watch()
                zeros = bytes(min(STEP, start + length - offset))
                image.write_if_other(zeros, offset)
                progress.add(len(zeros))


def list_rest(
    size: int, written: Collection[int], disk_size: int, zeros: Sequence[tuple[int, int]]
) -> list[tuple[int, int]]:
    """Return start and length of what may not be zeros, of the pieces that a backup lacks and behind its end."""
    sizes = piece_sizes(size)
    pieces = ((index * sizes[0], sizes[index]) for index in written)
    return list(byte_ranges.invert((*pieces, *zeros), disk_size))


def read_firmware(host: Host, restic: Restic, backup: Backup) -> Mapping[str, bytes] | None:
    """Return the files of a backup whose guest has UEFI or a TPM; call it before a disk is written.

    Raises UserError for variables that must not be used, and CommandError.
    """
    if not parse_paths(read_definition(host, LiveCluster(host).document, backup.guest)):
        return None
    files = read_files(restic, backup)
    guest_files.refuse_firmware(backup, files)
    return files


def restore_firmware(host: Host, guest: str, files: Mapping[str, bytes] | None) -> list[str]:
    """Give a stopped guest what ``read_firmware`` has returned; return what to know. Raises CommandError."""
    if files is None:
        return []
    document = LiveCluster(host).document
    try:
        params = find_params(document, guest)
        definition = read_definition(host, document, guest)
        return guest_files.restore_firmware(host, guest, params, definition, files).list_all()
    except UserError as error:
        # The disks are written by now.
        raise CommandError((f"{guest}:",), f"its firmware is not restored: {error}") from None
    except OSError as error:
        raise CommandError((f"{error.filename}:",), f"cannot be written: {error.strerror}") from None
