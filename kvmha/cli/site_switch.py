"""kvmha site switch, back, watch and answer."""

from __future__ import annotations

import contextlib
import functools
import os
import sys
from typing import TYPE_CHECKING

from kvmha.cli.messages import check_confirmation, confirm
from kvmha.cli.output import ChangeReport, start_report
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.policy.site import format_loss
from kvmha.policy.site_messages import Arrival
from kvmha.policy.site_switch import STANDBY
from kvmha.remedy import with_remedy

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterator, Sequence

    from kvmha.actions.command_frame.frame import Operation
    from kvmha.features.site.lost import LostSwitch
    from kvmha.host import Host

LONGEST_WAIT_S = 86_400


def _start(args: argparse.Namespace) -> ChangeReport:
    """Return the report. Raises UserError for arguments that do not go together."""
    if bool(args.guests) == args.all:
        raise UserError("name the guests, or give --all")
    if args.confirm is not None and not args.lost:
        raise UserError("--confirm: only with --lost")
    if not 0 <= args.wait <= LONGEST_WAIT_S:
        raise UserError(f"--wait: not valid: {args.wait} (expected 0 to {LONGEST_WAIT_S} seconds)")
    return start_report(args)


def switch_guests(args: argparse.Namespace, host: Host) -> int:
    """Have guests run at this site."""
    from kvmha.cli.site_points import parse_points
    from kvmha.features.site import switch
    from kvmha.features.site.link import link_to_home
    from kvmha.features.site.this_site import open_standby

    report = _start(args)
    standby = open_standby(host, report.step)
    link = link_to_home(standby)
    points = parse_points(args, standby)
    with _operate(args, host, "site switch") as operation:
        if args.lost:
            from kvmha.features.site.lost import LostSwitch

            plan = LostSwitch(standby, link, args.guests, points)
            return operation.end(_switch_lost(args, operation, report, standby.name, link.other, plan))
        guests = switch.check_switch(standby, link, args.guests, points)
        move = functools.partial(switch.switch_guest, standby, link, wait_s=args.wait, points=points)
        ways_on = functools.partial(switch.format_switch_remedies, home=link.other)
        return operation.end(_move_each(operation, report, guests, move, standby.name, ways_on))


@contextlib.contextmanager
def _operate(args: argparse.Namespace, host: Host, verb: str) -> Iterator[Operation]:
    """Be the frame; each guest is claimed for the time of its own move."""
    from kvmha.actions.command_frame.frame import operate

    with operate(host, verb, details="--lost" if args.lost else "", is_dry_run=args.dry_run) as operation:
        operation.name_guests(*args.guests)
        yield operation


def return_guests(args: argparse.Namespace, host: Host) -> int:
    """Have guests run at their home again."""
    from kvmha.features.site import way_back
    from kvmha.features.site.link import link_to_home
    from kvmha.features.site.this_site import open_standby

    report = _start(args)
    if args.lost and args.keep == STANDBY:
        raise UserError(
            f"--keep {STANDBY}: cannot be used with --lost, which always uses the newest backup of the standby site"
        )
    with _operate(args, host, "site back") as operation:
        if args.lost:
            return operation.end(_reclaim(args, host, operation, report))
        standby = open_standby(host, report.step)
        link = link_to_home(standby)
        guests = way_back.check_back(standby, link, args.guests, args.keep)
        move = functools.partial(way_back.return_guest, standby, link, wait_s=args.wait, keep=args.keep)
        way_on = "kvmha site switch {} runs it at this site".format
        return operation.end(_move_each(operation, report, guests, move, link.other, way_on))


def _move_each(
    operation: Operation,
    report: ChangeReport,
    guests: Sequence[str],
    move: Callable[[str], Arrival],
    site: str,
    remedy: Callable[[str], str],
) -> int:
    """Move guests one after the other, until one does not answer."""
    from kvmha.features.site.arrival import describe_failure

    results: list[Arrival] = []
    for guest in guests:
        operation.remedy = f"{guest} may be down; the same command continues"
        if not operation.proceed():
            report.step(f"{guest}: would be moved to {site}")
            results.append(Arrival(guest=guest))
            continue
        try:
            results.append(move(guest))
        except (UserError, CommandError) as error:
            results.append(describe_failure(guest, error))
            _print_result(report, results[-1], site)
            break
        _print_result(report, results[-1], site)
        if results[-1].error:
            _warn(with_remedy(f"{guest}: stays at {site}", remedy(guest)))
            break
    left = guests[len(results) :]
    if left:
        _warn(f"not moved: {', '.join(left)}")
    return _finish(report, results, site=site, left=left)


def _switch_lost(
    args: argparse.Namespace, operation: Operation, report: ChangeReport, site: str, home: str, plan: LostSwitch
) -> int:
    if args.confirm is not None:
        check_confirmation(home, args.confirm)
    with plan.prepare() if operation.proceed(by_transaction=True) else contextlib.nullcontext():
        quotes = plan.quote()
        for quote in quotes:
            loss = f"up to {format_loss(quote.loss_s)}" if quote.loss_s else "nothing"
            report.step(
                f"{quote.guest} cannot be started: {quote.error}" if quote.error else f"{quote.guest} loses {loss}"
            )
        if quotes and all(quote.error for quote in quotes):
            raise UserError("no guest can be started")
        results = [Arrival(guest=quote.guest, error=quote.error) for quote in quotes]
        if quotes and operation.proceed(by_transaction=True):
            _confirm(args, home, f"If {home} is only cut off, these guests run at both sites until the link is back.")
            if args.confirm is None:
                # The question may have stood there for an hour.
                plan.refuse_alive()
            results = plan.start(quotes, wait_s=args.wait)
            for result in results:
                _print_result(report, result, site)
    return _finish(report, results, site=site, left=[], losses={quote.guest: quote.loss_s for quote in quotes})


def _reclaim(args: argparse.Namespace, host: Host, operation: Operation, report: ChangeReport) -> int:
    from kvmha.features.site import reclaim
    from kvmha.features.site.home_cluster import open_home

    cluster = open_home(host, report.step)
    if args.confirm is not None:
        check_confirmation(cluster.standby, args.confirm)
    guests = reclaim.check_reclaim(cluster, args.guests)
    plans = reclaim.plan_reclaim(cluster, guests, args.keep)
    for plan in plans:
        loss = "all" if plan.loss_s is None else f"up to {format_loss(plan.loss_s)} of"
        source = "the newest backup from there" if plan.at else "its disks here"
        report.step(
            f"{plan.guest.guest} loses {loss} what it has written at {cluster.standby}, and goes on from {source}"
        )
    results = [Arrival(guest=guest.guest) for guest in guests]
    if guests and operation.proceed(by_transaction=True):
        text = (
            f"If {cluster.standby} still runs these guests, they run at both sites until you run kvmha site back "
            f"--keep at {cluster.standby}."
        )
        _confirm(args, cluster.standby, text)
        results = [reclaim.reclaim_guest(cluster, plan, wait_s=args.wait) for plan in plans]
        for result in results:
            _print_result(report, result, cluster.name)
    losses = {plan.guest.guest: plan.loss_s for plan in plans}
    return _finish(report, results, site=cluster.name, left=[], losses=losses)


def _confirm(args: argparse.Namespace, site: str, question: str) -> None:
    with contextlib.redirect_stdout(sys.stderr if args.json else sys.stdout):
        confirm(site, args.confirm, question)


def _print_result(report: ChangeReport, result: Arrival, site: str) -> None:
    for error in filter(None, (result.hook_error, result.error)):
        _warn(error)
    if not result.error:
        state = f"{result.service} answers at" if result.service else "runs at" if result.node else "stays stopped at"
        outage = "" if result.outage_s is None else f", after an outage of at most {result.outage_s + 0.5:.0f} s"
        report.step(f"{result.guest}: {state} {site}{outage}")


def _warn(text: str) -> None:
    for line in text.splitlines():
        print(f"kvmha: {line}", file=sys.stderr, flush=True)


def _finish(report: ChangeReport, results: Sequence[Arrival], **more: object) -> int:
    report.finish(guests=results, **more)
    return int(any(result.error or result.hook_error for result in results))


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
