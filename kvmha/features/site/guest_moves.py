"""kvmha site switch and site back as a whole: which guests move, in which order, and when the command ends.

The move of one guest is in ``switch`` and ``way_back``; after the loss of a site, in ``lost`` and ``reclaim``. Each
guest is claimed there, for the time of its own move.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Protocol

from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.errors import UserError
from kvmha.features.site import reclaim, switch, way_back
from kvmha.features.site.arrival import describe_failure
from kvmha.features.site.earlier_point import EarlierPoints
from kvmha.features.site.home_cluster import open_home
from kvmha.features.site.link import link_to_home
from kvmha.features.site.lost import LostSwitch
from kvmha.features.site.standby import Standby
from kvmha.features.site.this_site import open_standby
from kvmha.host import CommandError, Host
from kvmha.policy.sites.site import format_loss
from kvmha.policy.sites.site_messages import Arrival
from kvmha.record import Record
from kvmha.remedy import with_remedy


class Operator(Protocol):
    """The person who moves guests between the sites."""

    def say(self, line: str) -> None:
        """Show a step."""

    def warn(self, text: str) -> None:
        """Show a problem."""

    def show_arrival(self, arrival: Arrival, site: str) -> None:
        """Show how the move of a guest has ended."""

    def check_confirmation(self, site: str) -> None:
        """Raise UserError if another site than this lost one was confirmed in advance."""

    def confirm(self, site: str, question: str) -> bool:
        """Have the loss of a site confirmed; tell whether that meant waiting for an answer. Raises UserError."""


class MoveRequest(Record):
    """What the command is asked for."""

    guests: tuple[str, ...]
    """Without any, all."""
    wait_s: float
    is_lost: bool
    is_dry_run: bool
    is_overridden: bool = False
    """On the way back, changes of a definition may be lost."""


class MoveResult(Record):
    """How the command has ended."""

    site: str
    arrivals: tuple[Arrival, ...]
    left: tuple[str, ...] = ()
    """The guests that were not tried, as an earlier one has failed."""
    losses: Mapping[str, float | None] | None = None
    """After the loss of a site: by guest, the seconds of its writes that are lost; None for all of them."""

    @property
    def exit_code(self) -> int:
        """1 if a guest or the hook has failed."""
        return int(any(arrival.error or arrival.hook_error for arrival in self.arrivals))


def switch_guests(standby: Standby, request: MoveRequest, points: EarlierPoints, operator: Operator) -> MoveResult:
    """Have guests run at the standby site. Raises UserError, CommandError."""
    link = link_to_home(standby)
    with _operate(standby.host, "site switch", request) as operation:
        if request.is_lost:
            plan = LostSwitch(standby, link, request.guests, points)
            result = _switch_lost(operation, request, operator, standby.name, link.other, plan)
        else:
            guests = switch.check_switch(standby, link, request.guests, points)
            move = functools.partial(switch.switch_guest, standby, link, wait_s=request.wait_s, points=points)
            remedy = functools.partial(switch.format_switch_remedies, home=link.other)
            result = _move_each(operation, operator, guests, move, standby.name, remedy)
        operation.end(result.exit_code)
    return result


def return_guests(host: Host, request: MoveRequest, keep: str, operator: Operator) -> MoveResult:
    """Have guests run at their home again; ``keep`` names the site whose data stay. Raises UserError, CommandError."""
    with _operate(host, "site back", request) as operation:
        if request.is_lost:
            result = _reclaim(host, operation, request, keep, operator)
        else:
            standby = open_standby(host, operator.say)
            link = link_to_home(standby)
            guests = way_back.check_back(standby, link, request.guests, keep, is_overridden=request.is_overridden)
            move = functools.partial(way_back.return_guest, standby, link, wait_s=request.wait_s, keep=keep)
            remedy = "kvmha site switch {} runs it at this site".format
            result = _move_each(operation, operator, guests, move, link.other, remedy)
        operation.end(result.exit_code)
    return result


@contextlib.contextmanager
def _operate(host: Host, verb: str, request: MoveRequest) -> Iterator[Operation]:
    with operate(host, verb, details="--lost" if request.is_lost else "", is_dry_run=request.is_dry_run) as operation:
        operation.name_guests(*request.guests)
        yield operation


def _move_each(
    operation: Operation,
    operator: Operator,
    guests: Sequence[str],
    move: Callable[[str], Arrival],
    site: str,
    remedy: Callable[[str], str],
) -> MoveResult:
    """Move guests one after the other, until one does not answer."""
    arrivals: list[Arrival] = []
    for guest in guests:
        operation.remedy = f"{guest} may be down; the same command continues"
        if not operation.proceed():
            operator.say(f"{guest}: would be moved to {site}")
            arrivals.append(Arrival(guest=guest))
            continue
        try:
            arrivals.append(move(guest))
        except (UserError, CommandError) as error:
            arrivals.append(describe_failure(guest, error))
            operator.show_arrival(arrivals[-1], site)
            break
        operator.show_arrival(arrivals[-1], site)
        if arrivals[-1].error:
            operator.warn(with_remedy(f"{guest}: stays at {site}", remedy(guest)))
            break
    left = tuple(guests[len(arrivals) :])
    if left:
        operator.warn(f"not moved: {', '.join(left)}")
    return MoveResult(site=site, arrivals=tuple(arrivals), left=left)


def _switch_lost(
    operation: Operation, request: MoveRequest, operator: Operator, site: str, home: str, plan: LostSwitch
) -> MoveResult:
    operator.check_confirmation(home)
    with plan.prepare() if operation.proceed(by_transaction=True) else contextlib.nullcontext():
        estimates = plan.estimate_losses()
        for estimate in estimates:
            loss = f"up to {format_loss(estimate.loss_s)}" if estimate.loss_s else "nothing"
            operator.say(
                f"{estimate.guest} cannot be started: {estimate.error}"
                if estimate.error
                else f"{estimate.guest} loses {loss}"
            )
        if estimates and all(estimate.error for estimate in estimates):
            raise UserError("no guest can be started")
        arrivals = [Arrival(guest=estimate.guest, error=estimate.error) for estimate in estimates]
        if estimates and operation.proceed(by_transaction=True):
            question = f"If {home} is only cut off, these guests run at both sites until the link is back."
            if operator.confirm(home, question):
                # The question may have stood there for an hour.
                plan.refuse_alive()
            arrivals = plan.start(estimates, wait_s=request.wait_s)
            for arrival in arrivals:
                operator.show_arrival(arrival, site)
    return MoveResult(
        site=site, arrivals=tuple(arrivals), losses={estimate.guest: estimate.loss_s for estimate in estimates}
    )


def _reclaim(host: Host, operation: Operation, request: MoveRequest, keep: str, operator: Operator) -> MoveResult:
    cluster = open_home(host, operator.say)
    operator.check_confirmation(cluster.standby)
    guests = reclaim.check_reclaim(cluster, request.guests)
    plans = reclaim.plan_reclaim(cluster, guests, keep)
    for plan in plans:
        loss = "all" if plan.loss_s is None else f"up to {format_loss(plan.loss_s)} of"
        source = "the newest backup from there" if plan.at else "its disks here"
        operator.say(
            f"{plan.guest.guest} loses {loss} what it has written at {cluster.standby}, and goes on from {source}"
        )
    arrivals = [Arrival(guest=guest.guest) for guest in guests]
    if guests and operation.proceed(by_transaction=True):
        question = (
            f"If {cluster.standby} still runs these guests, they run at both sites until you run kvmha site back "
            f"--keep at {cluster.standby}."
        )
        operator.confirm(cluster.standby, question)
        arrivals = [reclaim.reclaim_guest(cluster, plan, wait_s=request.wait_s) for plan in plans]
        for arrival in arrivals:
            operator.show_arrival(arrival, cluster.name)
    losses = {plan.guest.guest: plan.loss_s for plan in plans}
    return MoveResult(site=cluster.name, arrivals=tuple(arrivals), losses=losses)
