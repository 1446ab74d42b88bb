"""The switch after the loss of the guests' home, at the standby: all at once, and a person accepts what is lost.

Invariant: a guest is recorded as taken before it is started, so that a home that returns hears of it.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Sequence

from kvmha.actions.backup_store.stored_guest import StoredGuest, read_priority, sort_for_arrival
from kvmha.errors import UserError
from kvmha.features.site import arrival, busy_replicas, pull, replica_checks, switch
from kvmha.features.site.earlier_point import EarlierPoints
from kvmha.features.site.link import Link, refuse_alive
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.standby import Standby, log
from kvmha.host import CommandError
from kvmha.nodes import parallel
from kvmha.policy.sites import site, site_switch
from kvmha.policy.sites.site import REPLICA, TAKEN, TAKING, Replica, age_s
from kvmha.policy.sites.site_messages import Arrival
from kvmha.policy.sites.site_switch import GIVEN_UP, RELEASED, STARTED
from kvmha.record import Record
from kvmha.remedy import with_subject

REPOSITORY_TIMEOUT_S = 10.0

LAST_PULLS_S = 180.0
"""For the last pulls of all guests, which are down meanwhile. A backup that has come by then is still written."""


class LossEstimate(Record):
    """What a guest loses."""

    guest: str
    loss_s: float = 0.0
    """0 for one whose last data are here."""
    error: str = ""
    """Why it cannot be started."""


class LostSwitch:
    """One switch, before and after a person has confirmed it. Methods raise UserError, CommandError."""

    def __init__(self, standby: Standby, link: Link, names: Sequence[str], points: EarlierPoints) -> None:
        """Choose these guests, or without names all, if the home is silent."""
        self._standby = standby
        self._link = link
        self._points = points
        self._stored: dict[str, StoredGuest] = {}
        self._errors: dict[str, str] = {}
        self._guests = []
        replicas = switch.choose_replicas(standby, names)
        self.refuse_alive()
        for replica in replicas:
            if not names and site.is_done(replica) and not self._points.is_given:
                standby.report(f"{replica.guest}: has been switched already")
            elif not names and replica.state == REPLICA and self._is_left_out(replica):
                why = "removed" if replica.removed_at else "stopped"
                standby.report(f"{replica.guest}: left out: it was {why} at {link.other} (name the guest to start it)")
            else:
                self._guests.append(replica.guest)

    def _is_left_out(self, replica: Replica) -> bool:
        """Tell whether a guest was removed or stopped; for an earlier point, whether it was then."""
        if self._points.is_given and (replica.removed_at or replica.was_stopped):
            with contextlib.suppress(UserError, CommandError):
                then = self._points.find_witness(replica)
                names = {replica.guest, self._points.choose(replica).made_as}
                return bool(names & set(then.stopped)) or not names & set(then.guests or names)
        return bool(replica.removed_at or replica.was_stopped)

    def refuse_alive(self) -> None:
        """Refuse unless the home is silent."""
        refuse_alive(self._link, self._standby.report, "run the command without --lost")

    @contextlib.contextmanager
    def prepare(self) -> Iterator[None]:
        """Hold the replicas, whatever works on them, and bring them as far as they can be."""
        standby = self._standby
        with busy_replicas.seize(standby, self._guests):
            still_at_home = [guest for guest in self._guests if standby.is_at_home(standby.find(guest))]
            if still_at_home and not self._points.is_given and self._is_home_repository_up():
                self._pull_last(still_at_home)
            for guest in self._guests:
                with self._collect_error(guest):
                    replica_checks.verify_after_loss(standby, pull.finish_update(standby, standby.find(guest)))
            yield

    def _pull_last(self, guests: Sequence[str]) -> None:
        standby = self._standby
        deadline = standby.host.now() + LAST_PULLS_S
        for guest in guests:
            if standby.host.now() >= deadline:
                standby.report(
                    f"{guest}: no time is left for a last pull, so its site replica is used as it is "
                    "(kvmha site pull has no time limit)"
                )
                continue
            try:
                standby.report(
                    f"{guest}: the repository of {self._link.other} still answers, so the newest backup is pulled first"
                )
                pull.pull_guest(standby, guest, deadline=deadline)
            except FAILURES as error:
                standby.report(f"{guest}: its last pull has failed: {error}")
                if standby.host.now() < deadline and not self._is_home_repository_up():
                    break

    @contextlib.contextmanager
    def _collect_error(self, guest: str) -> Iterator[None]:
        try:
            yield
        except (UserError, CommandError) as error:
            self._errors[guest] = str(error)

    def _is_home_repository_up(self) -> bool:
        try:
            pull.open_other(self._standby.host, self._standby.settings).snapshots(timeout=REPOSITORY_TIMEOUT_S)
        except (UserError, CommandError):
            return False
        return True

    def estimate_losses(self) -> list[LossEstimate]:
        """Return what each guest loses, in the order of their start; change nothing."""
        standby = self._standby
        errors = self._errors
        if hook_error := arrival.find_hook_error(standby.host, standby.settings):
            standby.report(hook_error)
        for guest in [guest for guest in self._guests if guest not in errors]:
            with self._collect_error(guest):
                self._check(standby.find(guest))
        state = standby.read_state()
        now = standby.host.wall_clock()
        estimates = []
        by_priority = sorted(self._stored.items(), key=lambda item: -read_priority(item[1]))
        for guest in sort_for_arrival(dict(by_priority)):
            replica = state.replicas[guest]
            is_behind = self._may_have_run_at_home(replica) or (replica.is_after_loss and not replica.stage)
            if earlier := self._points.find(replica):
                replica = replica.replace(at=earlier.at)
                is_behind = True
            estimates.append(
                LossEstimate(guest=guest, loss_s=max(age_s(replica, state.pull, now), 1.0) if is_behind else 0.0)
            )
        return [*estimates, *(LossEstimate(guest=guest, error=error) for guest, error in errors.items())]

    def _may_have_run_at_home(self, replica: Replica) -> bool:
        """Tell whether the home may have run a guest since the backup that its replica has."""
        return replica.stage in GIVEN_UP or self._standby.is_at_home(replica)

    def _check(self, replica: Replica) -> None:
        standby = self._standby
        if earlier := self._points.check(replica):
            self._stored[replica.guest] = earlier
            return
        stored = switch.read_complete_backup(standby, replica.replace(backup=replica.next_backup or replica.backup))
        for note in standby.check_start(replica, stored):
            standby.report(with_subject(replica.guest, note))
        self._stored[replica.guest] = stored

    def start(self, estimates: Sequence[LossEstimate], *, wait_s: float) -> list[Arrival]:
        """Start the guests in that order, none waiting for another, and return what came of each."""
        standby = self._standby
        started = []
        failed = []
        for estimate in estimates:
            try:
                if estimate.error:
                    raise UserError(estimate.error)
                started.append(self._start_guest(standby.find(estimate.guest)))
            except (UserError, CommandError) as error:
                failed.append(arrival.describe_failure(estimate.guest, error))
        results: list[Arrival] = parallel.run_parallel(
            *(
                functools.partial(switch.wait_for_arrival, standby, each, self._stored[each.guest], wait_s)
                for each in started
            )
        )
        for result in results:
            switch.record_served(standby, result)
        return [*results, *failed]

    def _start_guest(self, replica: Replica) -> Replica:
        standby = self._standby
        guest = replica.guest
        replica = self._points.record(replica)
        if self._may_have_run_at_home(replica):
            now = standby.host.wall_clock()
            is_released = replica.stage == RELEASED
            # A guest on its way back may have been started by hand: its home lacks all since the backup that it has.
            since = min(replica.at or now, now) if is_released else now
            replica = standby.update(
                guest,
                state=TAKEN,
                is_after_loss=True,
                turn=site_switch.choose_turn(now, replica.turn),
                switched_at=since,
                stage=STARTED if is_released else "",
            )
            log(guest, f"taken by {standby.name}, as {self._link.other} was declared lost")
        elif replica.state != TAKEN:
            replica = standby.update(guest, state=TAKEN, stage=STARTED if replica.state == TAKING else replica.stage)
        replica = self._points.go_back(replica)
        standby.report(f"{guest}: starting at {standby.name}")
        standby.start(replica, self._stored[guest])
        return standby.update(guest, stage=STARTED)
