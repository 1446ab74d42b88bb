"""The planned switch, at the standby: guest by guest, and nothing is lost.

Invariant: a replica is started only once its disks hold the backup with which its home has given the guest up.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from kvmha.actions.backup_store.stored_guest import StoredGuest, read_priority, sort_for_arrival
from kvmha.errors import UserError, no_such
from kvmha.features.site import arrival, double_run, pull, replica_checks
from kvmha.features.site.earlier_point import EarlierPoints
from kvmha.features.site.last_changes import ReplicaListener
from kvmha.features.site.link import Link, SiteError
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.policy.cluster.claims import CONTROL
from kvmha.policy.fencing.fencing_proof import CLOCK_AHEAD_S
from kvmha.policy.sites import site_switch
from kvmha.policy.sites.site import REPLICA, RETURNING, TAKEN, TAKING, Replica, is_done, name_taken
from kvmha.policy.sites.site_messages import BACK_UP, CHECK_LEAVE, GUESTS, LEAVE, Arrival, HomeGuest, clean_text
from kvmha.policy.sites.site_pull import format_pull_condition
from kvmha.policy.sites.site_switch import GIVEN_UP, SERVED, STARTED, is_same_time
from kvmha.remedy import about, advise, join, with_remedy, with_subject, without_subject

CLAIM_WAIT_S = 900.0
"""Seconds to wait for a pull or a rehearsal that has the replica."""


def choose_replicas(standby: Standby, names: Sequence[str]) -> list[Replica]:
    """Return the named replicas, or without names all. Raises UserError."""
    replicas = standby.read_state().replicas
    for name in names:
        if name not in replicas:
            raise no_such("replica", name, sorted(replicas))
    return [replicas[name] for name in dict.fromkeys(names) or sorted(replicas)]


def query_home_guests(link: Link) -> tuple[HomeGuest, ...]:
    """Return the guests of the home. Raises UserError if it does not answer, or its clock is wrong."""
    reply, (least, most) = link.open(GUESTS)
    if least > CLOCK_AHEAD_S or most < -CLOCK_AHEAD_S:
        how = f"{least:.0f} s ahead" if least > 0 else f"{-most:.0f} s behind"
        raise UserError(
            about(
                link.other,
                f"its clock is {how} (set the clocks of both sites by NTP: backups are ordered by their times)",
            )
        )
    return reply.guests


def read_complete_backup(standby: Standby, replica: Replica) -> StoredGuest:
    """Return what a replica's backup has. Raises UserError if there is none."""
    if not replica.backup and replica.stage and standby.is_guest(replica):
        # "site back" has cleared the record's backup, as the guest's disks differ from it. The guest keeps its disks.
        replica = replica.replace(backup=pull.find_last_id(standby, replica))
    if not replica.backup:
        raise UserError(
            about(replica.guest, "has no complete site replica yet"),
            advise(f"kvmha site pull {replica.guest}", "makes one", condition=format_pull_condition(replica)),
        )
    return pull.read_stored(standby, replica)


def _refuse_given_up(replica: Replica) -> None:
    if replica.stage in GIVEN_UP:
        remedy = (
            "run "
            + advise(f"kvmha site back {replica.guest}")
            + " to complete that; if its home site is lost, add --lost to this command"
        )
        raise UserError(about(replica.guest, "has been given back to its home site"), remedy)


def _describe_new_name(link: Link, guests: Sequence[HomeGuest], replica: Replica) -> str:
    guest = double_run.find_at_home(guests, replica)
    if guest is None or guest.guest == replica.guest:
        return ""
    return with_remedy(
        f"is called {guest.guest} at {link.other}", advise("kvmha site pull", "renames its site replica")
    )


def _check_at_home(link: Link, guests: Sequence[HomeGuest], replica: Replica) -> None:
    if problem := _describe_new_name(link, guests, replica):
        raise UserError(about(replica.guest, problem))
    guest = next((each for each in guests if each.guest == replica.guest), None)
    if guest is None:
        raise UserError(
            about(replica.guest, f"{link.other} no longer has it"),
            advise(f"kvmha site forget {replica.guest}", "deletes its site replica"),
        )
    if not site_switch.is_meant(name_taken(replica), guest.guest, guest.uuid):
        raise UserError(
            about(replica.guest, f"is a different guest at {link.other}: UUID {guest.uuid}, here {replica.uuid}")
        )
    _check_leave(link, replica)


def _check_leave(link: Link, replica: Replica) -> HomeGuest:
    for guest in link.request(CHECK_LEAVE, taken=(name_taken(replica),)).guests:
        return guest
    raise SiteError(about(replica.guest, f"{link.other} reports nothing about this guest"))


def check_switch(standby: Standby, link: Link, names: Sequence[str], points: EarlierPoints) -> list[str]:
    """Return the guests to switch, in their order; without names all, the unimportant ones first.

    Reports what would be left behind. Raises UserError with all that is against any of them.
    """
    say = standby.report
    replicas = choose_replicas(standby, names)
    still_at_home = {replica.guest for replica in replicas if standby.is_at_home(replica)}
    guests = query_home_guests(link) if still_at_home else ()
    errors = list(filter(None, [arrival.find_hook_error(standby.host, standby.settings)]))
    chosen = {}
    if not names:
        for name in sorted({each.guest for each in guests} - {each.guest for each in replicas}):
            say(f"{name}: stays at {link.other}: it has no site replica")
    for replica in replicas:
        name = replica.guest
        gets_earlier_point = points.is_given and is_done(replica)
        if not names and not gets_earlier_point and (reason := _find_reason_to_skip(link, guests, replica)):
            say(f"{name}: " + reason)
            continue
        try:
            _refuse_given_up(replica)
            earlier = points.check(replica)
            stored = earlier or read_complete_backup(standby, replica)
            if name in still_at_home:
                _check_at_home(link, guests, replica)
            if not earlier:
                for note in standby.check_start(replica, stored, needs_place=name in still_at_home):
                    say(with_subject(name, note))
            chosen[name] = stored
        except UserError as error:
            errors.append(str(error))
    if errors:
        raise UserError(join("\n", errors))
    return sort_for_arrival(chosen if names else dict(sorted(chosen.items(), key=lambda item: read_priority(item[1]))))


def _find_reason_to_skip(link: Link, guests: Sequence[HomeGuest], replica: Replica) -> str:
    guest = next((each for each in guests if each.guest == replica.guest), None)
    if is_done(replica) and not replica.is_twice:
        return "has been switched already"
    if replica.state == RETURNING:
        return f"left out: it is on its way back to {link.other}"
    if replica.state == REPLICA and guest is None:
        problem = _describe_new_name(link, guests, replica)
        return "left out: it " + problem if problem else f"left out: {link.other} no longer has it"
    if replica.state == REPLICA and guest is not None and not guest.is_wanted:
        return f"left out: it is stopped at {link.other} (name the guest to switch and start it)"
    return ""


def hold(standby: Standby, guest: str) -> contextlib.AbstractContextManager[None]:
    """Hold a replica, once another command has let go of it. A backup of its guest may go on."""
    return standby.hold(guest, CONTROL, wait_s=CLAIM_WAIT_S)


@contextlib.contextmanager
def record_failure(standby: Standby, guest: str) -> Iterator[Replica]:
    """Yield a held replica for a try of its switch. An error that leaves the switch unfinished is kept for status."""
    replica = standby.find(guest)
    if replica.switch_failure:
        replica = standby.update(guest, switch_failure="")
    try:
        yield replica
    except (UserError, CommandError) as error:
        with contextlib.suppress(UserError, CommandError, OSError):
            replica = standby.find(guest)
            if replica.state != REPLICA and not is_done(replica):
                reason = without_subject(guest, error).partition("\n")[0]
                standby.update(guest, switch_failure=clean_text(reason))
        raise


def switch_guest(standby: Standby, link: Link, guest: str, *, wait_s: float, points: EarlierPoints) -> Arrival:
    """Move a guest to this site, or complete that. Raises UserError, CommandError."""
    with hold(standby, guest), record_failure(standby, guest) as replica:
        stopped_at = None
        _refuse_given_up(replica)
        replica = points.record(replica)
        if was_at_home := standby.is_at_home(replica):
            replica, stopped_at = _take_from_home(standby, link, replica, points)
        with advise_on_failure(guest, link.other):
            if replica.state == RETURNING:
                replica = standby.update(guest, state=TAKEN)
            if not was_at_home:
                replica = replica_checks.verify_after_loss(standby, pull.finish_update(standby, replica))
            replica = points.go_back(replica)
            stored = read_complete_backup(standby, replica)
            standby.start(replica, stored)
            standby.update(guest, state=TAKEN, stage=STARTED)
            if not was_at_home:
                double_run.take_again(standby, link, standby.find(guest))
            result = wait_for_arrival(standby, replica, stored, wait_s)
            outage_s = None if stopped_at is None or result.error else standby.host.now() - stopped_at
            record_served(standby, result)
        return result.replace(outage_s=outage_s)


def _take_from_home(
    standby: Standby, link: Link, replica: Replica, points: EarlierPoints
) -> tuple[Replica, float | None]:
    """Get a guest's last backup into its replica; also return when it still ran, if this call has stopped it."""
    name = replica.guest
    say = standby.report
    guest = _check_leave(link, replica)
    is_running = guest.is_wanted and not guest.is_held
    if is_running:
        say(f"{name}: bringing its site replica up to date while it runs at {link.other}")
        replica = _pull(standby, replica, link.request(BACK_UP, taken=(name_taken(replica),)).at)
        # Its definition may have changed since the last pull, and the guests before it have taken capacity.
        if not replica.point:
            standby.check_start(replica, read_complete_backup(standby, replica), needs_place=True)
        elif backup := points.find(replica):
            points.check_start(replica, backup, needs_place=True)
    replica = replica_checks.verify(standby, replica)
    if replica.state == REPLICA or site_switch.is_over(guest.absence, replica.turn):
        turn = site_switch.choose_turn(standby.host.wall_clock(), replica.turn, guest.absence.turn)
        replica = standby.update(
            name, state=TAKING, turn=turn, stage="", is_after_loss=False, switched_at=standby.host.wall_clock()
        )
    with advise_on_failure(name, link.other):
        listener = ReplicaListener(standby, replica)
        with_changes = is_running and listener.prepare()
        if is_running and not replica.point:
            standby.prepare_start(replica, read_complete_backup(standby, replica))
        say(f"{name}: stopping at {link.other}, for its final backup")
        at = link.request(LEAVE, hear=listener.hear, taken=(name_taken(replica),), with_changes=with_changes).at
        return _pull(standby, replica, at, listener.written), listener.stopped_at if is_running else None


def _pull(standby: Standby, replica: Replica, at: float, sent: Replica | None = None) -> Replica:
    if sent is not None and is_same_time(sent.at, at):
        pulled = replica_checks.check(standby, sent)
    else:
        pulled = pull.pull_guest(standby, replica.guest, at=at)
    if pulled.next_backup or pulled.uuid != replica.uuid or not is_same_time(pulled.at, at):
        reason = pulled.failure or "the pull has brought a different backup"
        raise SiteError(about(replica.guest, f"its site replica has not received the backup: {reason}"))
    return pulled


@contextlib.contextmanager
def advise_on_failure(guest: str, home: str) -> Iterator[None]:
    """Add to an error how to go on, once the guest may have been stopped."""
    try:
        yield
    except (UserError, CommandError) as error:
        raise SiteError(
            with_remedy(
                str(error) + f"\n{guest}: its switch is not complete, and it may be down",
                format_switch_remedies(guest, home),
            )
        ) from None


def format_switch_remedies(guest: str, home: str) -> str:
    """Return the two ways out of a switch that is not complete."""
    return (
        "to run it here, type "
        + advise(f"kvmha site switch {guest}")
        + f"; to run it at {home}, type "
        + advise(f"kvmha site back {guest}")
    )


def wait_for_arrival(standby: Standby, replica: Replica, stored: StoredGuest, wait_s: float) -> Arrival:
    """Wait for a guest that was started here, with the hook and its service."""
    return arrival.wait_for_arrival(
        standby.host,
        standby.name,
        standby.settings,
        replica.guest,
        standby.wait_for_start,
        reason=arrival.LOST if replica.is_after_loss else arrival.SWITCH,
        probe=arrival.choose_probe(standby.settings, replica.guest, stored.probe),
        wait_s=wait_s,
        say=standby.report,
    )


def record_served(standby: Standby, result: Arrival) -> None:
    """Record a switch as complete, if nothing has failed."""
    if not result.error and not result.hook_error:
        standby.update(result.guest, stage=SERVED, alerted_turn=0, switch_failure="")
