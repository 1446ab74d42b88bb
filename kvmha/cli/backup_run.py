"""kvmha backup run: back up guests now, each on its own node, or those that are due on this one."""

from __future__ import annotations

import json
import sys

from kvmha import alert
from kvmha.alert import Alert
from kvmha.backup import cluster_records, peer_backup, proof_schedule, repository, schedule, upkeep
from kvmha.backup.run import back_up_guest
from kvmha.backup.schedule import BackupOutcome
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
    from collections.abc import Iterator
    from typing import TextIO

    from kvmha.backup.proof_schedule import ProofOutcome
    from kvmha.host import Host

FAILED = 1

NOT_BACKED_UP = "not backed up: "
"""What comes before the reason."""

NICENESS = 15
"""Guests and the cluster come first, also when a backup is started by hand; kvmha-backup.service has the same."""

ALERT_TIMEOUT_S = 30.0

REMOTE_TIMEOUT_S = 24 * 3600.0
"""Seconds for another node to back up a guest."""


def run_backups(args: argparse.Namespace, host: Host) -> int:
    """Make the backups, and print what came of each."""
    if bool(args.guests) + args.all + args.due + args.from_snapshot != 1:
        raise UserError("expected GUEST, --all or --due, and only one of them")
    host.lower_priority(NICENESS)
    if args.from_snapshot:
        restic = repository.open_repository(host, cluster_records.read_known(host).settings)
        with Interruptible():
            # Printing fails once the connection from the guest's node is gone.
            print(peer_backup.store_snapshot(host, restic, sys.stdin.read(), lambda: print(flush=True)))
        return 0
    outcomes = []
    # Whoever ends it, the guest's own disks are in use again before this process goes.
    with Interruptible():
        for outcome in schedule.make_due_backups(host, back_up_guest) if args.due else _make_now(args, host):
            outcomes.append(outcome)
            if not args.json:
                _print_outcome(outcome)
            if args.due and outcome.is_alert_due:
                alert.send(host, _failure_alert(outcome), seconds=ALERT_TIMEOUT_S)
        problem = upkeep.do_upkeep(host) if args.due else ""
        if problem:
            print(f"kvmha: upkeep of the repositories: {problem}", file=sys.stderr, flush=True)
        proven = proof_schedule.prove_due_backup(host) if args.due else None
    if proven is not None:
        problem = _report_proof(host, proven, sys.stderr if args.json else sys.stdout) or problem
    if args.json:
        print(json.dumps(plain(outcomes), indent=2))
    # What the cluster has ended is begun again by itself, but not for who waits here.
    has_failed = any(each.failure and not (args.due and each.is_interrupted) for each in outcomes)
    return FAILED if has_failed or problem else 0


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
    here = own_name(host)
    for guest in [guest for guest in snapshot.guests if guest.name in chosen]:
        node, obstacle = backup_plan.choose_node(snapshot, guest) if guest.nodes else (here, "")
        if obstacle:
            yield BackupOutcome(guest=guest.name, failure=obstacle)
        elif node == here:
            yield schedule.make_backup(host, guest.name, back_up_guest)
        else:
            yield _make_on_node(host, guest.name, node)


def _make_on_node(host: Host, guest: str, node: str) -> BackupOutcome:
    """Have another node back up a guest that runs there."""
    print(f"{guest}: runs on {node}, which makes the backup", file=sys.stderr, flush=True)
    try:
        done = host.run(*ssh.argv(node, "kvmha", "backup", "run", guest), timeout=REMOTE_TIMEOUT_S, ok=None)
    except CommandError as error:
        return BackupOutcome(guest=guest, failure=f"{node}: {error}")
    if done.rc == 0:
        known = cluster_records.read_known(host)
        return BackupOutcome(guest=guest, record=known.backups.get(guest))
    lines = [line.strip() for line in (done.err or done.out).splitlines() if line.strip()]
    reason = lines[-1].rpartition(NOT_BACKED_UP)[2].removeprefix("kvmha: ") if lines else f"exited with {done.rc}"
    return BackupOutcome(guest=guest, failure=f"{node}: {reason}")


def _print_outcome(outcome: BackupOutcome) -> None:
    if outcome.failure:
        print(f"kvmha: {outcome.guest}: {NOT_BACKED_UP}{outcome.failure}", file=sys.stderr, flush=True)
    elif outcome.record is not None:
        suffix = "" if outcome.record.is_frozen else ", without frozen file systems"
        print(f"{outcome.guest}: backed up in {outcome.record.seconds:.0f} s{suffix}", flush=True)


def _report_proof(host: Host, outcome: ProofOutcome, out: TextIO) -> str:
    """Print what came of starting a guest from its backup, and tell people if it did not start; return the failure."""
    if outcome.proof is None:
        print(f"kvmha: {outcome.guest}: not started from its backup: {outcome.failure}", file=sys.stderr)
        return outcome.failure
    sentence = format_proof(outcome.guest, outcome.proof)
    if outcome.proof.has_passed:
        print(sentence, file=out)
        return ""
    print(f"kvmha: {sentence}", file=sys.stderr)
    if outcome.is_alert_due:
        alert.send(
            host, Alert(kind="backup-not-started", subject=outcome.guest, sentence=sentence), seconds=ALERT_TIMEOUT_S
        )
    return sentence


def _failure_alert(outcome: BackupOutcome) -> Alert:
    return Alert(
        kind="backup-failed", subject=outcome.guest,
        sentence=f"{outcome.guest}: no backup that is fresh enough, and another one failed: {outcome.failure}",
    )  # fmt: skip
