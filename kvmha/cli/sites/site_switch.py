"""kvmha site switch, back, watch and answer."""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
from typing import TYPE_CHECKING

from kvmha.cli.messages import check_confirmation, confirm
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.host.interruption import Interruptible
from kvmha.policy.sites.site_messages import Arrival
from kvmha.policy.sites.site_switch import STANDBY

if TYPE_CHECKING:
    from kvmha.features.site.guest_moves import MoveRequest, MoveResult

LONGEST_WAIT_S = 86_400


class TerminalOperator:
    """The person at the terminal, with the options --confirm and --json."""

    def __init__(self, args: argparse.Namespace) -> None:
        self._confirmation: str | None = args.confirm
        self._report = start_report(args)

    def say(self, line: str) -> None:
        """Print a step."""
        self._report.step(line)

    def warn(self, text: str) -> None:
        """Print a problem on standard error."""
        _warn(text)

    def show_arrival(self, arrival: Arrival, site: str) -> None:
        """Print how the move of a guest has ended."""
        for error in filter(None, (arrival.hook_error, arrival.error)):
            _warn(error)
        if arrival.error:
            return
        state = "runs at" if arrival.node else "stays stopped at"
        if arrival.service:
            state = f"{arrival.service} answers at"
        outage = "" if arrival.outage_s is None else f", after an outage of at most {arrival.outage_s + 0.5:.0f} s"
        self.say(f"{arrival.guest}: {state} {site}{outage}")

    def check_confirmation(self, site: str) -> None:
        """Raise UserError if --confirm has another name."""
        if self._confirmation is not None:
            check_confirmation(site, self._confirmation)

    def confirm(self, site: str, question: str) -> bool:
        """Have the site's name typed, unless --confirm has it; tell whether it was asked for. Raises UserError."""
        with contextlib.redirect_stdout(sys.stderr if self._report.is_json else sys.stdout):
            confirm(site, self._confirmation, question)
        return self._confirmation is None

    def finish(self, result: MoveResult) -> int:
        """Print the result, and return the exit code."""
        losses = {} if result.losses is None else {"losses": result.losses}
        self._report.finish(guests=result.arrivals, site=result.site, left=result.left, **losses)
        return result.exit_code


def _make_request(args: argparse.Namespace) -> MoveRequest:
    """Raises UserError for arguments that do not go together."""
    from kvmha.features.site.guest_moves import MoveRequest

    if bool(args.guests) == args.all:
        raise UserError("name the guests, or give --all")
    if args.confirm is not None and not args.lost:
        raise UserError("--confirm: only with --lost")
    if not 0 <= args.wait <= LONGEST_WAIT_S:
        raise UserError(f"--wait: not valid: {args.wait} (expected 0 to {LONGEST_WAIT_S} seconds)")
    return MoveRequest(guests=tuple(args.guests), wait_s=args.wait, is_lost=args.lost, is_dry_run=args.dry_run)


def switch_guests(args: argparse.Namespace, host: Host) -> int:
    """Have guests run at this site."""
    from kvmha.cli.sites.site_points import parse_points
    from kvmha.features.site import guest_moves
    from kvmha.features.site.this_site import open_standby

    request = _make_request(args)
    operator = TerminalOperator(args)
    standby = open_standby(host, operator.say)
    return operator.finish(guest_moves.switch_guests(standby, request, parse_points(args, standby), operator))


def return_guests(args: argparse.Namespace, host: Host) -> int:
    """Have guests run at their home again."""
    from kvmha.features.site import guest_moves

    request = _make_request(args).replace(is_overridden=args.override)
    if args.lost and args.keep == STANDBY:
        raise UserError(
            f"--keep {STANDBY}: cannot be used with --lost, which always uses the newest backup of the standby site"
        )
    operator = TerminalOperator(args)
    return operator.finish(guest_moves.return_guests(host, request, args.keep, operator))


def _warn(text: str) -> None:
    for line in text.splitlines():
        print(f"kvmha: {line}", file=sys.stderr, flush=True)


def watch_standby(args: argparse.Namespace, host: Host) -> int:
    """Ask the standby what it has taken, and stop that here."""
    from kvmha.features.site import watch

    report = start_report(args)
    with Interruptible():
        result = (watch.watch_at_boot if args.boot else watch.watch_once)(host, report.step, is_dry_run=args.dry_run)
    if result.taken or result.is_answered:
        report.step(f"taken by the standby site: {', '.join(taken.guest for taken in result.taken) or 'nothing'}")
    _warn("\n".join(result.errors))
    report.finish(is_answered=result.is_answered, taken=result.taken, errors=result.errors)
    return int(bool(result.errors))


def answer_other(args: argparse.Namespace, host: Host) -> int:
    """Answer a request of the other site, in lines of JSON."""
    from kvmha.features.site import answer

    output = answer.Output(host)
    request = args.request or answer.parse_forced(os.environ.get("SSH_ORIGINAL_COMMAND", ""))
    reply = answer.answer(host, request, output.say)
    output.send(reply)
    return 2 if reply.is_refused else int(bool(reply.error))
