"""kvmha guest add, start, stop, restart, rename, set, edit, take, undo and remove: the verbs that change guests."""

from __future__ import annotations

import argparse
import functools

from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data import running_guest
from kvmha.cli.change_options import make_options
from kvmha.cli.messages import check_confirmation
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.errors import UserError
from kvmha.features.guests import add, power, remove, run_states, take, undo, update_definition
from kvmha.host import Host
from kvmha.record import plain
from kvmha.remedy import advise, with_remedy

FAILED = 1
REFUSED = 2

ENDINGS = {
    running_guest.SHUTDOWN: "shut down",
    running_guest.POWER_CUT: "did not shut down: its power was cut",
    running_guest.SAVED: "its memory is saved, and its next start continues from there",
    running_guest.CRASHED: "crashed",
    running_guest.UNKNOWN: "not known whether it shut down or lost its power (libvirt does not tell)",
}


def run_verb(args: argparse.Namespace, host: Host) -> int:
    """Run the verb that the arguments name. Raises UserError if nothing was changed."""
    report = start_report(args)
    options = make_options(args, host, f"guest {args.verb}", report)
    verbs = {"add": _add, "remove": _remove, "undo": _undo, "rename": _rename}
    verb = _switch if args.verb in ("start", "stop", "restart") else verbs.get(args.verb, _update)
    return verb(args, host, options, report)


def _add(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    if args.config:
        outcome = add.AddOutcome(move=add.return_definition(host, args.definition, args.config, options))
    else:
        outcome = add.add_guest(host, args.definition, args.fields, options, is_stopped=args.stopped)
    move = outcome.move
    addition = outcome.addition
    result = plain(addition) if addition is not None else {}
    if move is not None:
        proof = plain(move.proof) if move.proof is not None else {}
        result = {**proof, **result, "guest": move.guest, "result": move.result}
        if move.result == "unchanged":
            _print_text(report, f"{move.guest}: unchanged")
    if addition is not None and not addition.error:
        _print_text(report, f"{addition.guest}: {_format_addition(addition, is_dry_run=report.is_dry_run)}")
    report.finish(**result)
    if addition is not None and outcome.was_restarted:
        print_progress(f"kvmha: {addition.guest}: was restarted while it was added (it has another QEMU process now)")
        return FAILED
    return 0 if addition is None else _print_error(addition.guest, addition.error)


def _format_addition(addition: Addition, *, is_dry_run: bool) -> str:
    if is_dry_run:
        return "unchanged" if addition.result == "unchanged" else f"would be {addition.result}"
    state = f"running on {addition.node}" if addition.node else "stopped"
    return f"unchanged, {state}" if addition.result == "unchanged" else state


def _switch(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    is_forced = args.verb != "start" and args.force
    if len(args.guests) == 1:
        change = power.switch_guest(host, args.guests[0], args.verb, options, is_forced=is_forced)
        report.finish(**_print_switched(args, host, change, report))
        return _print_error(change.guest, change.error)
    results = []
    for change in power.switch_guests(host, args.guests, args.verb, options, is_forced=is_forced):
        if change.result in (power.REFUSED, power.FAILED):
            print_progress("kvmha: " + change.error)
            results.append(plain(change))
        else:
            results.append(_print_switched(args, host, change, report))
            _print_error(change.guest, change.error)
    report.finish(guests=results)
    if not any(result["error"] for result in results):
        return 0
    is_unchanged = args.dry_run or all(result["result"] in (power.REFUSED, "unchanged") for result in results)
    return REFUSED if is_unchanged else FAILED


def _print_switched(
    args: argparse.Namespace, host: Host, change: power.PowerChange, report: ChangeReport
) -> dict[str, object]:
    """Print what became of a guest, and return that for the JSON."""
    if change.ended:
        is_asked_for = args.force and change.ended == running_guest.POWER_CUT
        _print_text(report, f"{change.guest}: {'its power was cut' if is_asked_for else ENDINGS[change.ended]}")
    standstill = run_states.query_standstill(host, change.guest) if change.node and args.verb == "start" else ""
    state = f"{standstill or 'running'} on {change.node}" if change.node else "stopped"
    state += f" (kvmha guest resume {change.guest} resumes it)" if standstill in ("paused", "asleep") else ""
    if change.result == "unchanged":
        _print_text(report, f"{change.guest}: unchanged, {state}")
    elif args.dry_run:
        result = "cleared of its failures" if change.result == "cleared" else change.result
        _print_text(report, f"{change.guest}: would be {result}")
    elif not change.error:
        _print_text(report, f"{change.guest}: {state}")
    return {**plain(change), **({"run_state": standstill} if standstill else {})}


def _rename(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    from kvmha.features.backup.renamed_guest import BackupArchive
    from kvmha.features.guests import rename

    renaming = rename.rename_guest(host, args.guest, args.name, options, BackupArchive(host))
    _print_text(report, f"{args.guest}: {'would be ' if args.dry_run else ''}renamed to {args.name}")
    for note in renaming.notes:
        _print_text(report, f"{args.name}: {note}")
    report.finish(**plain(renaming))
    return 0


def _update(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    if args.verb == "set":
        update = update_definition.set_values(host, args.guest, args.changes, options)
    elif args.verb == "take":
        update = take.take_definition(host, args.guest, options)
    elif args.file:
        update = update_definition.store_file(host, args.guest, args.file, options)
    else:
        update = update_definition.edit_definition(host, args.guest, options)
    return _print_update(update, report)


def _print_update(update: update_definition.Update, report: ChangeReport) -> int:
    name = update.guest.name
    changed = "would be changed" if report.is_dry_run else f"changed, revision {update.guest.revision}"
    _print_text(report, f"{name}: {changed if update.is_changed else 'unchanged'}")
    # After a dry run they would be about the definition that is to be replaced.
    if not report.is_dry_run:
        for waiting in update.guest.waiting:
            _print_text(report, f"{name}: {waiting} (kvmha guest restart {name})")
    report.finish(**plain(update.guest), result="changed" if update.is_changed else "unchanged", error=update.error)
    return _print_error(name, update.error)


def _undo(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    if bool(args.guest) == args.all:
        raise UserError("give either the name of a guest, or --all")
    if not args.all:
        return _print_update(undo.undo_change(host, args.guest, args.revision, options), report)
    restoration = undo.restore_all(host, options)
    _print_text(report, f"{'would be ' if args.dry_run else ''}taken back: {', '.join(restoration.guests)}")
    report.finish(**plain(restoration))
    for name, error in restoration.errors.items():
        print_progress(f"kvmha: {name}: " + error)
    return FAILED if restoration.errors else 0


def _remove(args: argparse.Namespace, host: Host, options: ChangeOptions, report: ChangeReport) -> int:
    from kvmha.cli.backups.backup_choice import confirm_loss

    name = args.guest
    if args.confirm is not None:
        check_confirmation(name, args.confirm)
    is_dry_run = args.dry_run
    tense = "would be" if is_dry_run else "is"
    if remove.forget_unfinished(host, name, options):
        removal = remove.Removal(name=name, definition="", constraints=())
        report.step(f"{name}: never finished its first boot, and {tense} forgotten; its disk stays")
    else:
        removal = remove.remove_guest(
            host, name, options, is_forced=args.force, confirm=functools.partial(confirm_loss, args)
        )
        if not report.is_json:
            for constraint in removal.constraints:
                print_progress(f"constraint {'would be ' if is_dry_run else ''}removed: {constraint}")
        where = f"; its definition {tense} in {removal.definition}" if removal.definition else ""
        _print_text(report, f"{name}: {'would be stopped and ' if is_dry_run else ''}removed{where}; its disks stay")
        if removal.pool_disks:
            back = "until then, " + advise(("kvmha", "guest", "add", removal.definition), "brings the guest back")
            note = f"{', '.join(removal.pool_disks)}: kvmha pool prune deletes the data after 7 days"
            _print_text(report, with_remedy(note, back))
    report.finish(**plain(removal))
    return 0


def _print_text(report: ChangeReport, line: str) -> None:
    """Print a result that the JSON has in other form."""
    if not report.is_json:
        print(line)


def _print_error(name: str, reason: str) -> int:
    """Print why a guest does not run, if there is a reason; return the exit code."""
    if reason:
        print_progress(f"kvmha: {name}: not running: {reason}")
    return FAILED if reason else 0
