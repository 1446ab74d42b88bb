"""Pull all guests of the other site, or some: follow its renames and removals, and keep the records."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

from kvmha.actions.backup_store import catalog, differences
from kvmha.actions.backup_store.repository import refuse_missing_programs
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.actions.command_frame.frame import Operation
from kvmha.cluster.description import backup_settings, cluster_yaml
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError, no_such
from kvmha.features.site import pull, replica_checks, replica_files
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.standby import Standby, log
from kvmha.host import CommandError
from kvmha.nodes.lock import HeldError
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.pulled_backups import NAME
from kvmha.policy.sites.site import REPLICA, TAKING, Replica, SiteState
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, without_subject
from kvmha.tools.restic import RepositoryMissingError
from kvmha.tools.restic.errors import PROGRAM as RESTIC

if TYPE_CHECKING:
    from kvmha.record import FieldOf


PullResult = Literal["updated", "current", "left", "failed"]
UPDATED: Final = "updated"
CURRENT: Final = "current"
LEFT: Final = "left"
FAILED: Final = "failed"

STALE_S = 60.0
"""After so long the other site's backups are listed again."""

MOST_REFUSED = 5


class PullOutcome(Record):
    """What a pull has done with a guest, or in a dry run would do."""

    guest: str
    result: PullResult
    message: str
    obstacle: str = ""


class PullRound:
    """One run of ``kvmha site pull``."""

    def __init__(self, standby: Standby, *, is_due: bool = False) -> None:
        self._standby = standby
        self._host = standby.host
        self._is_due = is_due
        self._latest: StoredGuest | None = None
        """The other site's last backup of any guest, which tells what that site has now."""
        self._described: ClusterDescription | None = None

    @functools.cached_property
    def _puller(self) -> pull.Puller:
        refuse_missing_programs(self._host)
        return pull.Puller(self._standby)

    def run(self, operation: Operation, guests: Sequence[str] = ()) -> Iterator[PullOutcome]:
        """Pull these guests, or all. Raises UserError for a name, and CommandError if a repository fails."""
        for guest in guests:
            if not NAME.fullmatch(guest):
                raise UserError(f"not the name of a guest: {guest!r}")
        standby = self._standby
        is_real = operation.proceed(by_transaction=True)
        try:
            self._read_other()
            self._refuse_unknown(guests)
            if not self._has_own():
                if is_real:
                    standby.create_repository(self._puller.own, self._puller.other)
                standby.report(
                    f"{self._puller.own.repository}: the repository {'was' if is_real else 'would be'} created"
                )
        except FAILURES as error:
            if is_real and not isinstance(error, _UnknownGuestError):
                self._record_answer(str(error))
                if not self._finish_updates():
                    # The note of why a pull has failed is no change of a replica.
                    operation.note_reverted()
                self._keep_up_alone()
            raise
        renamed = self._follow_renames(self._rename if is_real else self._plan_rename)
        if is_real:
            self._record_answer("")
        state = standby.read_state()
        for guest in dict.fromkeys(guests) or self._list_guests(state):
            if is_real:
                yield self._try(guest, self._pull, on_failure=self._note_failure)
            elif guest not in {*renamed, *renamed.values()}:
                yield self._try(guest, self._plan)
        if is_real:
            for guest, reason in replica_files.synchronize(standby).items():
                yield PullOutcome(guest=guest, result=FAILED, message=reason)
        if not guests:
            yield from self._list_refused(state)

    # ------------------------------------------------------------ repositories

    def _read_other(self) -> None:
        puller = self._puller
        now = self._host.wall_clock()
        try:
            puller.refresh()
        except CommandError as error:
            raise CommandError(("site.repository:",), without_subject(RESTIC, error)) from None
        made = [each for own in puller.guests.values() for each in own if not each.pulled_at]
        latest = max(site_pull.list_counting(made, now), key=lambda backup: backup.at, default=None)
        # The pull of its guest says what is wrong with it.
        with contextlib.suppress(UserError, CommandError):
            self._latest = puller.read(latest) if latest is not None else None
        if self._latest is not None:
            puller.refuse_other_cluster(self._latest)
            with contextlib.suppress(UserError, RecursionError):
                text = self._latest.description
                self._described = cluster_yaml.parse(text, "cluster.yaml", keeps_all=True, was_parsed=True)

    def _refuse_unknown(self, guests: Sequence[str]) -> None:
        wanted = self._standby.settings.guests
        known = sorted({*self._puller.guests, *self._standby.read_state().replicas, *wanted})
        for guest in guests:
            if guest not in known:
                raise _UnknownGuestError(str(no_such("guest", guest, known[: site_pull.MOST_REPLICAS])))
            if wanted and guest not in wanted:
                raise _UnknownGuestError(about(guest, f"site.guests does not name it (guests: {', '.join(wanted)})"))

    def _has_own(self) -> bool:
        """Tell whether this site has its repository. One that is missing after the first pull is not mounted."""
        own = self._puller.own
        try:
            own.snapshots(tags=(catalog.RENAMED,))
        except RepositoryMissingError:
            state = self._standby.read_state()
            if state.pull.has_repository or any(replica.backup for replica in state.replicas.values()):
                raise CommandError((f"{own.repository}:",), "the repository is gone (mount its storage)") from None
            return False
        return True

    def _record_answer(self, failure: str) -> None:
        now = self._host.wall_clock()
        wanted = self._standby.settings.guests
        nodes = tuple(node.name for node in self._described.nodes) if self._described else ()

        def change(state: SiteState) -> SiteState:
            record = state.pull.replace(**site_pull.note_failure(state.pull, failure, now))
            if not failure:
                last = [own[-1] for guest, own in self._puller.guests.items() if guest in (wanted or (guest,))]
                record = site_pull.judge_clock(record, last, state.replicas.values(), now)
                record = record.replace(at=now, has_repository=True, nodes=nodes or record.nodes)
            return state.replace(pull=record)

        self._standby.change_state(change)

    def _finish_updates(self) -> bool:
        """Complete the replicas that are half written, which needs no other site; tell whether there are any."""
        replicas = self._standby.read_state().replicas
        begun = [guest for guest, replica in replicas.items() if replica.next_backup and replica.state == REPLICA]
        for guest in begun:
            with contextlib.suppress(*FAILURES), self._standby.hold(guest):
                pull.finish_update(self._standby, self._standby.find(guest))
        return bool(begun)

    def _keep_up_alone(self) -> None:
        """Compare the replicas, and keep their files, which needs no other site either."""
        standby = self._standby
        with contextlib.suppress(*FAILURES):
            replica_files.synchronize(standby)
        for guest, replica in standby.read_state().replicas.items():
            if replica.state == REPLICA:
                with contextlib.suppress(*FAILURES), standby.hold(guest):
                    replica_checks.compare_due(standby, standby.find(guest))

    # ------------------------------------------------------------------ guests

    def _follow_renames(self, rename: Callable[[str, str], None]) -> dict[str, str]:
        """Give replicas the names that their guests have now, as far as those are free; return them by the old ones."""
        names = site_pull.name_uuids(self._puller.guests)
        replicas = dict(self._standby.read_state().replicas)
        renamed = dict[str, str]()
        waiting = {old: names[each.uuid] for old, each in replicas.items() if names.get(each.uuid, old) != old}
        while step := site_pull.choose_rename(waiting, replicas):
            old, new = step
            wanted = waiting.pop(old)
            try:
                if replicas[old].state == REPLICA:
                    self._puller.refuse_name(old, new)
                    rename(old, new)
                    replicas[new] = replicas.pop(old)
                    renamed[old] = new
                    waiting.update({new: wanted} if new != wanted else {})
            except FAILURES as error:
                self._standby.report(f"{old}: not renamed to {new}: {error}")
        return renamed

    def _plan_rename(self, old: str, new: str) -> None:
        self._standby.report(f"{old}: would be renamed to {new}")

    def _rename(self, old: str, new: str) -> None:
        standby = self._standby
        own = self._puller.own
        with standby.hold(old), standby.hold(new):
            if standby.find(old).state != REPLICA:
                raise UserError("a switch has begun")
            replica = pull.finish_update(standby, standby.find(old))
            for backup in catalog.find_backups(own, old):
                if backup.id == replica.backup:
                    differences.follow_rename(own, backup, new)
            standby.change_state(lambda state: state.without_replica(old).with_replica(replica.replace(guest=new)))
        standby.report(f"{old}: renamed to {new}, as at {standby.settings.of}")
        log(new, f"its site replica was that of {old}")

    def _list_guests(self, state: SiteState) -> list[str]:
        """Return first the replicas, the oldest first: a first pull may take days.

        Those whose last pull has failed come last: they may hang again.
        """
        wanted = self._standby.settings.guests
        new = wanted or [guest for guest in self._puller.guests if not self._is_removed(guest)]
        new = [guest for guest in new if not self._has_moved(state, guest)]
        replicas = sorted(state.replicas.values(), key=lambda replica: (not replica.backup, replica.at, replica.guest))
        others = sorted(set(new) - state.replicas.keys())
        room = max(site_pull.MOST_REPLICAS - len(replicas), 0)
        # One more is refused by name.
        guests = [*(replica.guest for replica in replicas), *others[: room + 1]]
        failed = {replica.guest for replica in replicas if replica.failure}
        return sorted(guests, key=lambda guest: guest in failed)

    def _has_moved(self, state: SiteState, guest: str) -> bool:
        """Tell whether a guest stays at this site for good, and its old home has not backed it up since."""
        last = self._puller.guests.get(guest, [])[-1:]
        return any(
            site_pull.format_uuid(last[0]) == each.uuid and last[0].at <= each.at if last else each.guest == guest
            for each in state.moved.values()
        )

    def _list_refused(self, state: SiteState) -> Iterator[PullOutcome]:
        """Yield what is wrong with backups of which no guest's outcome tells."""
        known = {*state.replicas, *self._puller.guests}
        errors = [text for guest, _at, text in self._puller.listing.errors if guest not in known]
        if not self._standby.settings.guests:
            for text in errors[:MOST_REFUSED]:
                yield PullOutcome(guest="site.repository", result=FAILED, message=text)

    def _is_removed(self, guest: str) -> bool:
        latest = self._latest
        backups = self._puller.guests.get(guest)
        if latest is None or latest.guests is None:
            return False
        if not backups:
            return guest not in latest.guests
        last = backups[-1]
        # A backup of the way back was made by this site.
        return latest.knows_removed(last.replace(cluster=latest.backup.cluster) if last.pulled_at else last)

    def _find_new_name(self, replica: Replica) -> str:
        """Return the name of a replica's guest at its home, if it is still there under another one."""
        name = site_pull.name_uuids(self._puller.guests).get(replica.uuid, replica.guest)
        return "" if name == replica.guest or self._is_removed(name) else name

    def _describe_old_name(self, replica: Replica, name: str) -> str:
        holder = self._standby.read_state().replicas.get(name)
        is_renamed = holder is not None and bool(self._find_new_name(holder))
        remedy = site_pull.format_rename_remedy(replica, holder, is_holder_renamed=is_renamed)
        return with_remedy(
            f"not pulled: it is called {name} at {self._standby.settings.of}, and cannot be renamed here", remedy
        )

    def _try(
        self,
        guest: str,
        work: Callable[[Replica, bool], PullOutcome],
        on_failure: Callable[[str, str], None] = lambda _guest, _reason: None,
    ) -> PullOutcome:
        """Hold and check a replica; ``work`` gets its record, and whether that is new."""
        standby = self._standby
        puller = self._puller
        replica = standby.read_state().replicas.get(guest)
        if replica is None and self._has_moved(standby.read_state(), guest):
            return PullOutcome(guest=guest, result=LEFT, message=f"left alone: it is a guest of {standby.name}")
        if replica is not None and not standby.is_at_home(replica):
            return PullOutcome(
                guest=guest,
                result=LEFT,
                message=f"left alone: it is switched to {standby.name}, or a switch is under way",
            )
        try:
            with standby.hold(guest):
                if self._host.now() - puller.refreshed_at > STALE_S:
                    puller.refresh()
                known = standby.read_state().replicas.get(guest)
                if known is not None and not standby.is_at_home(known):
                    return PullOutcome(guest=guest, result=LEFT, message="left alone: a switch has begun")
                if standby.settings.guests and guest not in standby.settings.guests:
                    raise UserError(
                        "site.guests does not name it", "add it, or run " + advise(f"kvmha site forget {guest}")
                    )
                return work(known or self._plan_replica(guest), known is None)
        except FAILURES as error:
            reason = without_subject(guest, error)
            is_held = isinstance(error, HeldError)
            if not is_held:
                on_failure(guest, reason)
            is_left = is_held and (self._is_due or (replica is not None and replica.state == TAKING))
            return PullOutcome(guest=guest, result=LEFT if is_left else FAILED, message=reason)

    def _note_failure(self, guest: str, reason: str) -> None:
        replica = self._standby.read_state().replicas.get(guest)
        if replica is not None and replica.state in (REPLICA, TAKING):
            self._update(replica, **site_pull.note_failure(replica, reason, self._host.wall_clock()))

    def _update(self, replica: Replica, **changes: FieldOf[Replica]) -> None:
        """Change a record, unless it is so already: a cluster decides anew after each change."""
        if replica.replace(**changes) != replica:
            self._standby.update(replica.guest, **changes)

    def _describe_removed(self, guest: str) -> PullOutcome:
        message = with_remedy(
            f"removed at {self._standby.settings.of}; its site replica stays",
            advise(f"kvmha site forget {guest}", "deletes it"),
        )
        return PullOutcome(guest=guest, result=LEFT, message=message)

    def _pull(self, before: Replica, is_new: bool) -> PullOutcome:
        standby = self._standby
        puller = self._puller
        guest = before.guest
        now = self._host.wall_clock()
        if is_new:
            standby.change_state(lambda state: state.with_replica(before))
        if name := self._find_new_name(before):
            self._update(before, removed_at=0.0, **self._describe(name))
            replica_checks.compare_due(standby, pull.finish_update(standby, standby.find(guest)))
            raise UserError(self._describe_old_name(before, name))
        if self._is_removed(guest) and before.backup:
            # Its last backup may have come since the last pull.
            with contextlib.suppress(UserError):
                puller.keep_up(before)
            self._update(before, removed_at=before.removed_at or now, **site_pull.note_failure(before, "", now))
            return self._describe_removed(guest)
        self._update(before, removed_at=now if self._is_removed(guest) else 0.0, **self._describe(guest))
        replica = puller.keep_up(standby.find(guest))
        is_updated = replica.backup != before.backup
        obstacle = replica.obstacle
        if is_updated or obstacle or before.failure or not self._is_due:
            obstacle = self._find_obstacle(replica)
        warning = puller.find_warning(replica)
        self._update(replica, obstacle=obstacle, **site_pull.note_failure(replica, warning, now))
        message = (
            f"its site replica has backup {replica.backup} now" if is_updated else "its site replica is up to date"
        )
        result: PullResult = FAILED if warning else UPDATED if is_updated else CURRENT
        return PullOutcome(guest=guest, result=result, message=warning or message, obstacle=obstacle)

    def _plan_replica(self, guest: str) -> Replica:
        """Return a new record, which also keeps why the first pull fails."""
        replicas = self._standby.read_state().replicas
        backups = self._puller.guests.get(guest)
        if len(replicas) >= site_pull.MOST_REPLICAS:
            raise UserError(f"more than {site_pull.MOST_REPLICAS} guests (list the guests to copy in site.guests)")
        uuid = site_pull.format_uuid(backups[-1]) if backups else ""
        if same := next((each.guest for each in replicas.values() if uuid and each.uuid == uuid), ""):
            raise UserError(site_pull.format_same_uuid(same, guest))
        return Replica(guest=guest, uuid=uuid, first_at=self._host.wall_clock())

    def _describe(self, guest: str) -> dict[str, Any]:
        """Return the fields of a replica that tell how its home backs it up."""
        backups = site_pull.list_counting(self._puller.guests.get(guest, []), self._host.wall_clock())
        fields: dict[str, object] = {"change_rate": site_pull.find_change_rate(backups)}
        if self._latest is not None:
            # A backup from before its way back says so only because it was away.
            is_outdated = bool(backups) and backups[-1].at > self._latest.backup.at
            fields["was_stopped"] = guest in self._latest.stopped and not is_outdated
        if settings := backup_settings.from_description(self._described):
            fields.update(every_s=settings.of_guest(guest).every_s, window=settings.window)
        return fields

    def _plan(self, replica: Replica, _is_new: bool) -> PullOutcome:
        puller = self._puller
        guest = replica.guest
        if name := self._find_new_name(replica):
            raise UserError(self._describe_old_name(replica, name))
        if self._is_removed(guest) and replica.backup:
            return self._describe_removed(guest)
        backup = puller.choose(replica)
        if replica.backup and not replica.next_backup and backup.at == replica.at:
            warning = puller.find_warning(replica)
            message = warning or "its site replica is up to date"
            return PullOutcome(guest=guest, result=FAILED if warning else CURRENT, message=message)
        puller.check(replica, backup)
        size = format_bytes(site_pull.estimate_copy(replica, puller.guests[guest], backup))
        return PullOutcome(guest=guest, result=UPDATED, message=f"would get backup {backup.id}, about {size}")

    def _find_obstacle(self, replica: Replica) -> str:
        try:
            notes = self._standby.check_start(replica, pull.read_stored(self._standby, replica))
        except UserError as error:
            return str(site_pull.note_failure(replica, without_subject(replica.guest, error), 0.0)["failure"])
        if not self._is_due:
            for note in notes:
                self._standby.report(f"{replica.guest}: at {self._standby.name}: {note}")
        return ""


class _UnknownGuestError(UserError):
    """A person has named a guest that is not pulled; no pull has failed by that."""
