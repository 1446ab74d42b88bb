"""Rehearse a switch: start copies of the replicas together in a network without an uplink, and ask their services.

Invariant: the replicas' disks are only opened for reading, and the other site is not asked. An earlier point is read
from this site's repository, and its result is not the replica's.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Sequence

from kvmha.actions.backup_store.new_home import adapt_guest
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.actions.backup_store.stored_guest import read_priority
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.actions.sandbox import copy_group
from kvmha.actions.sandbox.copy_group import REHEARSAL, CopyGroup, GuestCopy
from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.actions.sandbox.copy_watch import CopyWatch
from kvmha.errors import UserError, no_such
from kvmha.features.site import pull
from kvmha.features.site.earlier_point import EarlierPoints
from kvmha.features.site.rehearsal import marked_rehearsal
from kvmha.features.site.standby import Standby
from kvmha.policy.backups.backup_records import FAILED, ProofRecord
from kvmha.policy.sites.site import REPLICA, Rehearsal, Replica, SiteState, age_s
from kvmha.policy.sites.site_pull import format_pull_condition
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, without_subject
from kvmha.storage import layers
from kvmha.tools.nbd import nbdkit
from kvmha.tools.qemu import qemu_nbd

WAIT_S = 600.0
"""Seconds to wait for a pull that has a replica."""

LONGEST_REASON = 300
"""Letters of a reason in the record, which all nodes send each other."""


class RehearsedGuest(Record):
    """A replica in a rehearsal."""

    guest: str
    backup: str
    age_s: float
    """What a loss of its home would have cost then."""
    notes: tuple[str, ...] = ()
    """What it loses at this site."""
    result: ProofRecord | None = None
    """None until it is known, and in a dry run for one that would be started."""


class _Member(Record):
    """A replica whose copy can be started."""

    replica: Replica
    copy: GuestCopy
    priority: int


def rehearse(
    standby: Standby, names: Sequence[str], points: EarlierPoints, *, is_dry_run: bool = False
) -> list[RehearsedGuest]:
    """Rehearse these replicas, or all, and record what came of each; return them in the order of their start.

    Raises UserError before anything is started; CommandError if the rehearsal says nothing about the replicas.
    """
    remedy = "the rehearsal has no result; the site replicas are unchanged"
    with operate(standby.host, "site rehearse", remedy=remedy, is_dry_run=is_dry_run) as operation:
        chosen = _choose(standby, names, points)
        is_real = operation.proceed(by_transaction=True)
        with marked_rehearsal(standby.host), contextlib.ExitStack() as stack:
            if not points.is_given:
                for guest in chosen:
                    stack.enter_context(standby.hold(guest, wait_s=WAIT_S if is_real else 0.0))
            # A switch may have ended meanwhile.
            chosen = _choose(standby, chosen, points)
            run = _Run(standby, points)
            if is_real and not points.is_given:
                for guest in chosen:
                    pull.finish_update(standby, standby.find(guest))
            members = sorted(filter(None, map(run.plan, chosen)), key=lambda member: -member.priority)
            if members:
                copy_group.refuse_no_room(standby.host, [member.copy for member in members])
            order = dict.fromkeys([*(member.replica.guest for member in members), *chosen])
            if is_real and members:
                run.boot(members)
            if is_real and not points.is_given:
                standby.change_state(functools.partial(_with_results, list(run.guests.values())))
            operation.end(int(any(each.result and not each.result.has_passed for each in run.guests.values())))
            return [run.guests[guest] for guest in order]


def _choose(standby: Standby, names: Sequence[str], points: EarlierPoints) -> list[str]:
    """Return the guests to rehearse. Raises UserError for a named one that cannot be."""
    replicas = standby.read_state().replicas
    chosen = []
    for guest in sorted(set(names or replicas)):
        if guest not in replicas:
            raise no_such("replica", guest, sorted(replicas))
        obstacle = _find_lack(replicas[guest], points) if points.is_given else _find_obstacle(replicas[guest])
        if obstacle and names:
            raise UserError(about(guest, "cannot be rehearsed: " + obstacle))
        is_removed = replicas[guest].removed_at and not names and not points.is_given
        obstacle = obstacle or ("the home site has removed it" if is_removed else "")
        if obstacle:
            standby.report(f"{guest}: left out: " + obstacle)
        else:
            chosen.append(guest)
    if not chosen:
        raise UserError(about(standby.name, "no site replica to rehearse"), "see " + advise("kvmha site status"))
    return chosen


def _find_obstacle(replica: Replica) -> str:
    if replica.state != REPLICA:
        return with_remedy(
            "it is switched to this site, or on its way",
            advise(f"kvmha backup prove {replica.guest}", "tests a guest's backup"),
        )
    if replica.backup or replica.next_backup:
        return ""
    remedy = advise("kvmha site pull", "fetches them", condition=format_pull_condition(replica))
    return with_remedy("its site replica has no data yet", remedy)


def _find_lack(replica: Replica, points: EarlierPoints) -> str:
    try:
        points.choose(replica)
    except UserError as error:
        return without_subject(replica.guest, error)
    return ""


def _with_results(guests: Sequence[RehearsedGuest], state: SiteState) -> SiteState:
    replicas = dict(state.replicas)
    for guest in guests:
        if result := guest.result:
            reason = "".join(filter(str.isprintable, result.said))[:LONGEST_REASON]
            rehearsal = Rehearsal(at=result.at, state=result.state, seconds=round(result.seconds, 1), said=reason)
            replicas[guest.guest] = replicas[guest.guest].replace(rehearsal=rehearsal)
    return state.replace(replicas=replicas)


class _Run:
    """One rehearsal of replicas that are held."""

    def __init__(self, standby: Standby, points: EarlierPoints) -> None:
        self._standby = standby
        self._host = standby.host
        self._points = points
        self.guests: dict[str, RehearsedGuest] = {}

    def plan(self, guest: str) -> _Member | None:
        """Return a guest's copy; None if the guest could not be started after a switch."""
        standby = self._standby
        replica = self._standby.find(guest)
        now = self._host.wall_clock()
        if self._points.is_given:
            earlier = self._points.choose(replica)
            replica = replica.replace(backup=earlier.id, at=earlier.at, next_backup="")
        age = age_s(replica, standby.read_state().pull, now)
        self.guests[guest] = RehearsedGuest(guest=guest, backup=replica.next_backup or replica.backup, age_s=age)
        if replica.next_backup:
            standby.report(f"{guest}: not checked: an interrupted update of its site replica would be completed first")
            return None
        try:
            return self._plan_copy(replica)
        except UserError as error:
            reason = without_subject(guest, error)
            self._add_result(guest, ProofRecord(at=now, id=replica.backup, state=FAILED, said=reason))
            return None

    def _plan_copy(self, replica: Replica) -> _Member:
        standby = self._standby
        guest = replica.guest
        if self._points.is_given:
            backup = self._points.choose(replica)
            stored = self._points.read(backup)
            notes = self._points.check_start(replica, backup)
        else:
            stored = pull.read_stored(standby, replica)
            notes = standby.check_start(replica, stored)
            backup = stored.backup.replace(disks={target: disk.size for target, disk in replica.disks.items()})
        self.guests[guest] = self.guests[guest].replace(notes=notes)
        for note in notes:
            standby.report(f"{guest}: {note}")
        # The copy gets sockets in the place of these files.
        disks = {target: make_disk_element("file", "raw", file=f"/{target}") for target in backup.disks}
        adapted = adapt_guest(stored, disks=disks, networks=standby.settings.networks, nodes=(), is_trusted=False)
        copy = copy_group.plan_copy(
            guest, REHEARSAL, backup, adapted.xml, stored.files, stored.probe, has_agent=stored.has_agent
        )
        return _Member(replica=replica, copy=copy, priority=read_priority(stored))

    def boot(self, members: Sequence[_Member]) -> None:
        """Start the copies in this order, and end them when each has its result."""
        host = self._host
        standby = self._standby
        copies = [member.copy for member in members]
        disks = {
            member.copy.guest: {target: standby.open_disk(disk) for target, disk in member.replica.disks.items()}
            for member in members
            if not self._points.is_given
        }
        standby.report(f"starting copies of {', '.join(copy.guest for copy in copies)} in a network without an uplink")
        with CopyWatch(host, "the rehearsal", *(copy.identity for copy in copies)) as watch:
            checks: list[Callable[[], None]] = [watch.check]

            def check() -> None:
                for each in checks:
                    each()

            with CopyGroup(host, copies, check) as group:
                labels = (nbdkit.SOCKET_LABEL, nbdkit.FILE_LABEL) if group.has_labels else None
                if self._points.is_given:
                    for member in members:
                        self._serve_backup(group, member)
                for copy in copies:
                    for target, disk in disks.get(copy.guest, {}).items():
                        access = group.keep(layers.reach(host, disk, write=False))
                        socket = copy.sockets[target]
                        server = qemu_nbd.serve_scratch(host, access, socket, owner=group.owner, labels=labels)
                        checks.append(group.keep(server))
                for guest, result in group.boot():
                    self._add_result(guest, result)

    def _serve_backup(self, group: CopyGroup, member: _Member) -> None:
        own = self._points.own
        backup = self._points.choose(member.replica)
        files = own.list_files(backup.id)
        sockets = member.copy.sockets
        group.keep(
            served_disks(self._host, own, backup, files, sockets, owner=group.owner, has_labels=group.has_labels)
        )

    def _add_result(self, guest: str, result: ProofRecord) -> None:
        self.guests[guest] = self.guests[guest].replace(result=result)
        source = f"backup {self.guests[guest].backup}" if self._points.is_given else "its site replica"
        self._standby.report(format_proof(guest, result, source))
