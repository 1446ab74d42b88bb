"""kvmha snapshot: local snapshots of a guest's disks."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Sequence

from kvmha.actions.guest_data.snapshot_create import NewSnapshot
from kvmha.cli import output
from kvmha.cli.backups.backup_choice import confirm_loss
from kvmha.cli.change_options import make_options
from kvmha.cli.messages import check_confirmation
from kvmha.cli.output import start_report
from kvmha.cluster.state import cluster_source
from kvmha.errors import UserError
from kvmha.features.snapshots import new_snapshot, reversible_restore, snapshot_records, snapshot_restore
from kvmha.features.snapshots.cluster_snapshots import ClusterSnapshots, ListedSnapshot, find_node
from kvmha.features.snapshots.snapshot_timer import SnapshotTimer
from kvmha.host import Host, dates
from kvmha.nodes import own_name
from kvmha.policy.backups.disk_snapshots import MANUAL, DiskSnapshot
from kvmha.policy.values.formats import format_bytes
from kvmha.record import plain
from kvmha.remedy import about

FAILED = 1

COLUMNS = ("guest", "made at", "id", "kind", "on", "file systems")


def create(args: argparse.Namespace, host: Host) -> int:
    """Make a snapshot of a guest, or those that are due."""
    label = snapshot_records.parse_label(args.guest or "--due", args.name, args.note)
    if args.due:
        if label != new_snapshot.NO_LABEL:
            raise UserError("--due: cannot be used with --name or --note (name a guest instead of --due)")
        timer = SnapshotTimer(host, is_dry_run=args.dry_run)
        timer.run()
        return _print_created(args, timer.created, timer.removed, timer.problems, timer.extended)
    cluster = cluster_source.gather_live_snapshot(host)
    node = find_node(host, cluster, args.guest)
    if node != own_name(host):
        words = (f"--{option}={text}" for option, text in (("name", label.name), ("note", label.note)) if text)
        return _run_on_node(args, host, node, "create", args.guest, *words)
    if label.name:
        ClusterSnapshots(host, cluster, args.guest).refuse_taken_name(label.name)
    new, problems = new_snapshot.snapshot_guest(
        host, cluster, args.guest, MANUAL, is_dry_run=args.dry_run, label=label, warn=output.print_progress
    )
    return _print_created(args, [new], [], problems)


def _run_on_node(args: argparse.Namespace, host: Host, node: str, *words: str) -> int:
    return new_snapshot.run_on_node(host, node, [*words, *_list_options(args)])


def _list_options(args: argparse.Namespace) -> list[str]:
    return [*(["--dry-run"] if args.dry_run else []), *(["--json"] if args.json else [])]


def _print_created(
    args: argparse.Namespace,
    created: Sequence[NewSnapshot],
    removed: Sequence[DiskSnapshot],
    problems: Sequence[str],
    extended: Sequence[str] = (),
) -> int:
    """Print what was done, except for the timer, which runs every minute; return the exit code."""
    report = start_report(args)
    for new in created:
        snapshot = new.snapshot
        place = new_snapshot.format_place(new.nodes)
        if args.dry_run:
            report.step(f"{snapshot.guest}: would make a snapshot {place}")
        elif not args.due:
            called = f" ({args.name})" if args.name else ""
            report.step(f"{snapshot.guest}: snapshot {snapshot.id}{called} {place}, file systems {_state(snapshot)}")
    if args.dry_run:
        for text in extended:
            report.step(f"would extend {text}")
        for snapshot in removed:
            report.step(f"{snapshot.guest}: would remove snapshot {snapshot.id} on this node")
    code = _report(problems)
    rows = [{**plain(new.snapshot), "nodes": new.nodes, "name": args.name or "", "note": args.note} for new in created]
    report.finish(created=rows, removed=removed, problems=problems)
    return code


def print_snapshots(args: argparse.Namespace, host: Host) -> int:
    """Print the snapshots, and which nodes have each."""
    cluster = cluster_source.gather_live_snapshot(host)
    listed = ClusterSnapshots(host, cluster, args.guest)
    if args.guest and not listed.snapshots:
        find_node(host, cluster, args.guest)
    if args.json:
        print(json.dumps([_as_json(row) for row in listed.snapshots], indent=2))
    elif any(map(_format_label, listed.snapshots)):
        output.print_table((*COLUMNS, "name"), ((*_format_row(row), _format_label(row)) for row in listed.snapshots))
    elif listed.snapshots:
        output.print_table(COLUMNS, map(_format_row, listed.snapshots))
    else:
        print("no snapshots")
    return _report(listed.problems)


def _as_json(listed: ListedSnapshot) -> dict[str, object]:
    note = listed.record.note if listed.record is not None else ""
    return {
        **plain(listed.snapshot),
        "nodes": listed.nodes,
        "missing": listed.missing,
        "name": listed.name,
        "note": note,
        "has_definition": listed.record is not None,
    }


def _format_label(listed: ListedSnapshot) -> str:
    return ": ".join(filter(None, (listed.name, listed.record.note))) if listed.record is not None else ""


def _format_row(listed: ListedSnapshot) -> tuple[str, ...]:
    snapshot = listed.snapshot
    places = ", ".join([*listed.nodes, *(["its images"] if listed.is_in_images else [])])
    lacks = f" (lacks {', '.join(listed.missing)})" if listed.missing else ""
    return snapshot.guest, dates.format_local(snapshot.at), snapshot.id, snapshot.kind, places + lacks, _state(snapshot)


def remove(args: argparse.Namespace, host: Host) -> int:
    """Remove a snapshot from all nodes, and from the guest's images."""
    check_confirmation(args.guest, args.guest if args.confirm is None else args.confirm)
    cluster = cluster_source.gather_live_snapshot(host)
    listed = ClusterSnapshots(host, cluster, args.guest)
    if any(row.is_in_images and args.id in (row.snapshot.id, row.name) for row in listed.snapshots):
        node = find_node(host, cluster, args.guest)
        if node != own_name(host):
            return _run_on_node(args, host, node, "remove", args.guest, args.id)
    report = start_report(args)
    code = _report(listed.problems)
    chosen = listed.choose(args.id)
    verb = "would be removed" if args.dry_run else "removed"

    def print_removed(nodes: Sequence[str]) -> None:
        report.step(f"{args.guest}: snapshot {args.id} {verb} {new_snapshot.format_place(nodes)}")

    listed.remove(chosen, print_removed, is_dry_run=args.dry_run)
    report.finish(snapshot=chosen.snapshot, nodes=chosen.nodes, problems=listed.problems)
    return code


def restore(args: argparse.Namespace, host: Host) -> int:
    """Restore a snapshot, once a person has confirmed it."""
    guest = args.guest
    if args.abort:
        return _abort_restore(args, host)
    cluster = cluster_source.gather_live_snapshot(host)
    report = start_report(args)
    node = find_node(host, cluster, guest)
    if args.confirm is not None and node != own_name(host):
        words = [*filter(None, [args.id]), "--confirm", args.confirm, *_list_options(args)]
        words += [
            *([snapshot_restore.WITH_DEFINITION] if args.with_definition else []),
            *(["--override"] if args.override else []),
        ]
        return snapshot_restore.restore_on_node(host, node, guest, words)
    listed = ClusterSnapshots(host, cluster, guest)
    _report(listed.problems)
    chosen = snapshot_restore.choose_snapshot(host, cluster, listed, guest, args.id)
    snapshot = chosen.snapshot
    options = make_options(args, host, "snapshot restore", report)
    confirm_loss(args, f"{guest} is stopped, and goes back to {dates.format_local(snapshot.at)}.")
    restored = reversible_restore.restore_snapshot(host, chosen, options, with_definition=args.with_definition)
    sizes = restored.sizes
    if args.dry_run:
        amounts = ", ".join(f"{format_bytes(size)} of {target}" for target, size in sizes.items())
        report.step(f"{guest}: would be stopped, and restored to {dates.format_local(snapshot.at)}: {amounts}")
    else:
        report.step(
            f"{guest}: restored to {dates.format_local(snapshot.at)}; the cluster starts it, unless it is disabled"
        )
    if restored.kept is not None:
        report.step(about(guest, restored.kept.describe()))
    report.finish(
        snapshot=snapshot,
        node=node,
        changed_bytes=sizes,
        with_definition=args.with_definition,
        problems=listed.problems,
        undo=restored.kept,
    )
    return 0


def _abort_restore(args: argparse.Namespace, host: Host) -> int:
    if args.id is not None or args.with_definition:
        raise UserError("--abort: cannot be used with an ID or --with-definition (leave them out)")
    check_confirmation(args.guest, args.guest if args.confirm is None else args.confirm)
    report = start_report(args)
    reversible_restore.abort_restore(host, args.guest, make_options(args, host, "snapshot restore", report))
    report.step(f"{args.guest}: {'would get' if args.dry_run else 'has'} its data from before the restore again")
    report.finish(guest=args.guest)
    return 0


def _report(problems: Iterable[str]) -> int:
    """Print problems, and return the exit code."""
    lines = [f"kvmha: {problem}\n" for problem in problems]
    sys.stderr.writelines(lines)
    return FAILED if lines else 0


def _state(snapshot: DiskSnapshot) -> str:
    return "frozen" if snapshot.is_frozen else "not frozen"
