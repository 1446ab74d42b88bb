"""kvmha backup verify, prune and remove: the upkeep of the repositories by hand."""

from __future__ import annotations

import json
import sys

from kvmha.backup import cluster_records, removal, repository, restore, upkeep
from kvmha.backup.catalog import Catalog
from kvmha.cli.backup_choice import format_made_at, read_settings
from kvmha.cli.messages import confirm
from kvmha.cluster import backup_settings, description
from kvmha.errors import UserError
from kvmha.interruption import Interruptible
from kvmha.record import plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from kvmha.host import Host
    from kvmha.policy.stored_backups import Backup

DAMAGED = 1

REPAIR = "see backup.md, Repair a repository"


def verify(args: argparse.Namespace, host: Host) -> int:
    """Read all data of the repositories, and print what is damaged."""
    known, results = cluster_records.read_known(host), {}
    for is_offsite in (False, True) if known.settings.offsite and known.upkeep.copied_at else (False,):
        address = known.settings.offsite if is_offsite else known.settings.repository
        print(f"{address}: reading all data", file=sys.stderr, flush=True)
        with Interruptible():
            damage = "".join(each.said for each in upkeep.verify(host, known, is_offsite=is_offsite, is_whole=True))
        results[address] = damage
        if not args.json:
            print(f"{address}: damaged: {damage} ({REPAIR})" if damage else f"{address}: whole", flush=True)
    if args.json:
        print(json.dumps([{"address": address, "damage": damage} for address, damage in results.items()], indent=2))
    return DAMAGED if any(results.values()) else 0


def prune(args: argparse.Namespace, host: Host) -> int:
    """Remove what is not to be kept from one repository, and print it."""
    known = None if args.file else cluster_records.read_known(host)
    described = backup_settings.from_description(description.read(host, args.file)) if known is None else known.settings
    if described is None:
        raise UserError(f"{args.file}: no section backup (expected the description of a cluster with backups)")
    settings = read_settings(args, host, described)
    restic = repository.open_repository(host, settings)
    catalog = Catalog(host, restic)
    guests = sorted({backup.guest for backup in catalog.backups})
    guests = guests if known is None else upkeep.list_own_guests(host, catalog, known)
    with Interruptible():
        if args.dry_run:
            old = tuple(backup for guest in guests for backup in removal.choose_old(host, catalog, settings, guest))
        else:
            old = removal.remove_old(host, restic, catalog, settings, guests)
    _print_removed(args, old)
    return 0


def remove(args: argparse.Namespace, host: Host) -> int:
    """Remove some backups of a guest, or all, from both repositories."""
    if bool(args.ids) == args.all:
        raise UserError("expected ID or --all, and only one of them")
    settings, guest = read_settings(args, host), args.guest
    restic = repository.open_repository(host, settings)
    catalog = Catalog(host, restic, guest)
    chosen = [restore.find_by_id(catalog, guest, each) for each in dict.fromkeys(args.ids)] or list(catalog.backups)
    if not chosen:
        raise UserError(f"{guest}: no backup in the repository")
    if not args.all and catalog.newest(guest) in chosen:
        left = (backup for backup in catalog.of_guest(guest) if backup not in chosen)
        if all(catalog.objection(backup) for backup in left):
            raise UserError(f"{guest}: no backup that counts would be left (--all removes all); nothing was changed")
    if not args.dry_run:
        confirm(guest, args.confirm, f"This removes {len(chosen)} of the {len(catalog.backups)} backups of {guest}.")
        # The second one first: a command that fails there can be typed again.
        if settings.offsite and not args.repository and cluster_records.read_known(host).upkeep.copied_at:
            offsite, times = repository.open_repository(host, settings, is_offsite=True), {each.at for each in chosen}
            copies = [each for each in Catalog(host, offsite, guest).backups if args.all or each.at in times]
            removal.remove_backups(offsite, copies, "by kvmha backup remove")
        removal.remove_backups(restic, chosen, "by kvmha backup remove")
    _print_removed(args, chosen)
    return 0


def _print_removed(args: argparse.Namespace, backups: Sequence[Backup]) -> None:
    word = "would remove" if args.dry_run else "removed"
    lines = [f"{each.guest}: {word} backup {each.id} of {format_made_at(each)}" for each in backups]
    print(json.dumps(plain(list(backups)), indent=2) if args.json else "\n".join(lines) or "no backup to remove")
