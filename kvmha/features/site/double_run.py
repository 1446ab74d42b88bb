"""At the standby: guests that both sites have as their own, and what the home has of the others.

Invariant: what a home says is only recorded and reported here. It stops and starts nothing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kvmha import alert
from kvmha.alert import open_alerts
from kvmha.errors import UserError
from kvmha.features.site.link import Link, link_to_home
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.policy.sites import site_switch
from kvmha.policy.sites.site import REPLICA, TAKING, Replica, SiteState, name_taken
from kvmha.policy.sites.site_messages import GUESTS, LEAVE, HomeGuest, Reply, Request
from kvmha.policy.sites.site_status import describe_twice
from kvmha.policy.sites.site_switch import GIVEN_UP, is_meant, is_over

if TYPE_CHECKING:
    from kvmha.record import FieldOf

TIMEOUT_S = 20.0


def _list_own(standby: Standby, replicas: Iterable[Replica]) -> list[Replica]:
    """Return the guests that must not run at home.

    Also one whose switch broke at its start, and one that was started by hand after it was given up.
    """
    here = (each for each in replicas if each.state != REPLICA and (each.state != TAKING or standby.is_guest(each)))
    return [each for each in here if each.stage not in GIVEN_UP or standby.is_active(each)]


def answer_watch(standby: Standby, request: Request) -> Reply:
    """Tell what this site has taken, and record which of that the home has too. Raises UserError, CommandError."""
    state = standby.read_state()
    own = _list_own(standby, state.replicas.values())
    # Their home was said to be gone for good, and has not removed them.
    moved = [each for each in state.moved.values() if each.is_after_loss]
    named = {(taken.uuid, taken.turn) for taken in request.taken}
    if request.lists_twice:
        for replica in own:
            # The home needs the answer also from a site that cannot write.
            with contextlib.suppress(UserError, CommandError, OSError):
                _record(standby, replica, is_twice=(replica.uuid, replica.turn) in named)
    asked = (each for each in state.moved.values() if any(is_meant(it, each.guest, each.uuid) for it in request.taken))
    return Reply(
        taken=tuple(map(name_taken, (*own, *moved))),
        has_twice=any(replica.is_twice for replica in own),
        has_moved=any(map(standby.is_guest, asked)),
    )


def _record(standby: Standby, seen: Replica, **changes: FieldOf[Replica]) -> None:
    """Change a record unless its switch has gone on since it was seen, and tell people of a new double run."""
    guest = seen.guest
    problem = describe_twice(guest, standby.name)
    is_news = False

    def change(state: SiteState) -> SiteState:
        nonlocal is_news
        old = state.replicas.get(guest)
        is_news = False
        if old is None or (old.turn, old.state, old.stage) != (seen.turn, seen.state, seen.stage):
            return state
        is_news = old.replace(**changes).is_twice and not old.is_twice
        return state.with_replica(old.replace(**changes))

    if seen.replace(**changes) == seen:
        return
    try:
        standby.change_state(change)
    finally:
        # A change that has failed may still be recorded, and then is no news to the next look.
        if is_news:
            alert.tell(standby.host, problem)
    if is_news:
        open_alerts.keep(standby.host, "standby", problem)


def find_at_home(guests: Iterable[HomeGuest], replica: Replica) -> HomeGuest | None:
    """Return a guest as its home has it, unless its record there is damaged."""
    meant = (each for each in guests if is_meant(name_taken(replica), each.guest, each.uuid))
    return next((each for each in meant if not each.damage), None)


def query_home(standby: Standby) -> None:
    """Ask the home, which may be unable to log in here, and record which guests it runs too, and how far it has copied.

    Silence changes nothing. Raises UserError, CommandError.
    """
    own = _list_own(standby, standby.read_state().replicas.values())
    contacts = link_to_home(standby).contact_all(GUESTS, timeout=TIMEOUT_S) if own else ()
    reply = next((contact.reply for contact in contacts if contact.reply is not None), None)
    if reply is None:
        return
    for replica in own:
        guest = find_at_home(reply.guests, replica)
        if guest is None:
            _record(standby, replica, is_twice=False)
            continue
        absence = guest.absence
        now = standby.host.wall_clock()
        is_own = not guest.is_held and (guest.is_wanted or is_over(absence, replica.turn))
        copied_at = now - max(reply.now - absence.copied_at, 0.0) if absence.copied_at else 0.0
        is_twice = is_own or (absence.is_twice and absence.turn == replica.turn)
        _record(standby, replica, is_twice=is_twice, copied_at=round(copied_at))


def with_own_turn(standby: Standby, guests: Iterable[HomeGuest], replica: Replica) -> Replica:
    """Return a record with a turn that the home follows: a new one if it has taken the guest back."""
    guest = find_at_home(guests, replica)
    if guest is None or not is_over(guest.absence, replica.turn):
        return replica
    return replica.replace(turn=site_switch.choose_turn(standby.host.wall_clock(), replica.turn, guest.absence.turn))


def take_again(standby: Standby, link: Link, replica: Replica) -> Replica:
    """Have a home stop its own copy of a guest that stays here; its watch keeps those disks aside.

    Raises UserError, CommandError; without an answer only if the home is known to have such a copy.
    """
    try:
        turn = with_own_turn(standby, link.open(GUESTS, timeout=TIMEOUT_S)[0].guests, replica).turn
    except UserError:
        if replica.is_twice:
            raise
        return replica
    if turn == replica.turn and not replica.is_twice:
        return replica
    standby.report(
        f"{replica.guest}: stopping its second copy at {link.other}, which keeps that copy's data in a protected backup"
    )
    link.request(LEAVE, taken=(name_taken(standby.update(replica.guest, turn=turn, is_twice=True)),))
    return standby.update(replica.guest, is_twice=False)
