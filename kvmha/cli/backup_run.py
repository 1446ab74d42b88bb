"""kvmha backup run: back up guests now, each on its own node, or those that are due on this one."""

from __future__ import annotations

import functools
import json
import sys

from kvmha import alert
from kvmha.alert import Alert
from kvmha.backup import cluster_records, peer_backup, progress, proof_schedule, repository, schedule, upkeep
from kvmha.backup.run import back_up_guest
from kvmha.backup.schedule import BackupOutcome
from kvmha.backup.store import BackupRequest
from kvmha.cli.backup_choice import print_progress
from kvmha.cli.backup_prove import format_proof
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.nodes import own_name
from kvmha.policy import backup_plan
from kvmha.record import plain
from kvmha.tools import ssh

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence
    from typing import TextIO

    from kvmha.backup.proof_schedule import ProofOutcome
    from kvmha.backup.upkeep import UpkeepProblem
    from kvmha.host import Host

FAILED = 1

NOT_BACKED_UP = "not backed up: "
"""What comes before the reason."""

NICENESS = 15
"""Guests and the cluster come first, also when a backup is started by hand; kvmha-backup.service has the same."""

ALERT_TIMEOUT_S = 30.0


def run_backups(args: argparse.Namespace, host: Host) -> int:
    """Make the backups, and print what came of each."""
    if bool(args.guests) + args.all + args.due + args.from_snapshot != 1:
        raise UserError("expected GUEST, --all or --due, and only one of them")
    if args.due and (args.full or args.override):
        raise UserError("--full and --override are for backups by hand (expected GUEST or --all)")
    host.lower_priority(NICENESS)
    if args.from_snapshot:
        restic = repository.open_repository(host, cluster_records.read_known(host).settings)
        with Interruptible():
            # Printing fails once the connection from the guest's node is gone.
            print(peer_backup.store_snapshot(host, restic, sys.stdin.read(), lambda: print(flush=True)))
        return 0
    outcomes: list[BackupOutcome] = []

    def make_backups() -> None:
        for outcome in schedule.make_due_backups(host, back_up_guest) if args.due else _make_now(args, host):
            outcomes.append(outcome)
            if not args.json:
                _print_outcome(outcome)
            if outcome.is_alert_due and (args.due or outcome.record is not None):
                alert.send(host, _backup_alert(outcome), seconds=ALERT_TIMEOUT_S)

    # Whoever ends it, the guest's own disks are in use again before this process goes.
    with Interruptible():
        make_backups()
        problems = upkeep.do_upkeep(host, make_backups) if args.due else ()
        for problem in problems:
            _report_upkeep(host, problem)
        proven = proof_schedule.prove_due_backup(host) if args.due else None
    is_unproven = proven is not None and _report_proof(host, proven, sys.stderr if args.json else sys.stdout)
    if args.json:
        print(json.dumps(plain(outcomes), indent=2))
    # What the cluster has ended is begun again by itself, but not for who waits here.
    has_failed = any(each.failure and not (args.due and each.is_interrupted) for each in outcomes)
    return FAILED if has_failed or problems or is_unproven else 0


def _make_now(args: argparse.Namespace, host: Host) -> Iterator[BackupOutcome]:
    snapshot = schedule.gather_snapshot(host)
    if snapshot.backups is None:
        raise UserError(cluster_records.NOT_SET_UP)
    settings = snapshot.backups.settings
    names = [guest.name for guest in snapshot.guests]
    for name in args.guests:
        if name not in names:
            raise no_such("guest", name, names)
    chosen = args.guests or [name for name in names if settings.of_guest(name).every_s]
    here, options = own_name(host), [f"--{name}" for name in ("full", "override") if getattr(args, name)]
    make = functools.partial(
        back_up_guest, request=BackupRequest(is_full=args.full, is_by_hand=True), say=print_progress
    )
    for guest in [guest for guest in snapshot.guests if guest.name in chosen]:
        node, obstacle = backup_plan.choose_node(snapshot, guest) if guest.nodes else (here, "")
        if obstacle:
            yield BackupOutcome(guest=guest.name, failure=obstacle)
        elif node == here:
            yield schedule.make_backup(host, guest.name, make, is_told=args.override)
        else:
            yield _make_on_node(host, guest.name, node, options)


def _make_on_node(host: Host, guest: str, node: str, options: Sequence[str]) -> BackupOutcome:
    """Have another node back up a guest that runs there."""
    print_progress(f"{guest}: runs on {node}, which makes the backup")
    last = ""

    def take(line: str) -> None:
        nonlocal last
        if progress.is_line(line):
            print_progress(line)
        else:
            last = line.strip() or last

    try:
        code = ssh.follow(host, node, ("kvmha", "backup", "run", guest, *options), take)
    except CommandError as error:
        return BackupOutcome(guest=guest, failure=f"{node}: {error}")
    if code == 0:
        return BackupOutcome(guest=guest, record=cluster_records.read_known(host).backups.get(guest))
    reason = last.rpartition(NOT_BACKED_UP)[2].removeprefix("kvmha: ") or f"exited with {code}"
    return BackupOutcome(guest=guest, failure=f"{node}: {reason}")


def _print_outcome(outcome: BackupOutcome) -> None:
    if outcome.failure:
        print(f"kvmha: {outcome.guest}: {NOT_BACKED_UP}{outcome.failure}", file=sys.stderr, flush=True)
    elif outcome.record is not None:
        suffix = "" if outcome.record.is_frozen else ", without frozen file systems"
        print(f"{outcome.guest}: backed up in {outcome.record.seconds:.0f} s{suffix}", flush=True)
        if outcome.record.warning:
            print(f"kvmha: {outcome.guest}: {outcome.record.warning}", file=sys.stderr, flush=True)


def _report_proof(host: Host, outcome: ProofOutcome, out: TextIO) -> str:
    """Print what came of starting a guest from its backup, and tell people if it did not start; return the failure."""
    if outcome.proof is None:
        print(f"kvmha: {outcome.guest}: not started from its backup: {outcome.failure}", file=sys.stderr)
        return outcome.failure
    sentence = format_proof(outcome.guest, outcome.proof)
    if not outcome.proof.has_failed:
        print(sentence, file=out)
        return ""
    print(f"kvmha: {sentence}", file=sys.stderr)
    if outcome.is_alert_due:
        alert.send(
            host, Alert(kind="backup-not-started", subject=outcome.guest, sentence=sentence), seconds=ALERT_TIMEOUT_S
        )
    return sentence


def _report_upkeep(host: Host, problem: UpkeepProblem) -> None:
    sentence = f"{problem.address}: {'damaged: ' * problem.is_damage}{problem.said}"
    print(f"kvmha: upkeep of the repositories: {sentence}", file=sys.stderr, flush=True)
    if problem.is_alert_due:
        damaged = Alert(
            kind="backup-damaged", subject=problem.address, sentence=f"{sentence} (see kvmha backup status)"
        )
        alert.send(host, damaged, seconds=ALERT_TIMEOUT_S)


def _backup_alert(outcome: BackupOutcome) -> Alert:
    guest = outcome.guest
    if outcome.record is not None:
        return Alert(kind="backup-unusual", subject=guest, sentence=f"{guest}: backup: {outcome.record.warning}")
    sentence = f"{guest}: no backup that is fresh enough, and another one failed: {outcome.failure}"
    return Alert(kind="backup-failed", subject=guest, sentence=sentence)
