"""At the home, after the loss of the standby: run the guests again that it had, from the newest data that are left."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.actions.backup_store import catalog
from kvmha.actions.backup_store.repository import open_repository
from kvmha.cluster.state.site_state import read_watch
from kvmha.errors import UserError, no_such
from kvmha.features.site import arrival, home, home_copies
from kvmha.features.site.home_cluster import HomeCluster
from kvmha.features.site.link import Link, SiteError, refuse_alive
from kvmha.host import CommandError
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site_messages import WRITE, Arrival, HomeGuest
from kvmha.policy.sites.site_switch import HOME, Taken, find_departure, is_meant, note_taken
from kvmha.record import Record
from kvmha.remedy import advise

REPOSITORY_TIMEOUT_S = 30.0


class Reclaim(Record):
    """What a guest goes on from."""

    guest: HomeGuest
    at: float = 0.0
    """The time of a backup that the standby has made; 0 for its disks here."""
    own_at: float = 0.0
    """That of the backup with its own data, if those are wanted and a way back has overwritten them."""
    loss_s: float | None = None
    """For how long it has written at most what is lost; None if that is not known."""


def _with_unrecorded_switch(guest: HomeGuest, answer: Sequence[Taken]) -> HomeGuest:
    """Return a guest with a switch that only this node knows of, as between its boot and the first watch."""
    for taken in answer:
        if is_meant(taken, guest.guest, guest.uuid) and taken.turn > guest.absence.turn:
            new = note_taken(guest.absence, taken, is_held=guest.is_held) or guest.absence
            return guest.replace(absence=new.replace(guest=new.guest or taken.guest, since=new.since or taken.since))
    return guest


def check_reclaim(cluster: HomeCluster, names: Sequence[str]) -> list[HomeGuest]:
    """Return the named guests, or without names all, that are away. Raises UserError unless the standby is silent."""
    watch = read_watch(cluster.host)
    answer = watch.taken if watch is not None and watch.standby == cluster.standby else ()
    guests = {guest.guest: _with_unrecorded_switch(guest, answer) for guest in cluster.list_guests()}
    for name in names:
        if name not in guests:
            raise no_such("guest", name, sorted(guests))
    link = Link(cluster.host, cluster.name, cluster.standby, cluster.settings.hosts, cluster.say)
    refuse_alive(link, cluster.say, "run " + advise("kvmha site back", place="there"))
    away = [guest for guest in guests.values() if guest.absence.is_away or guest.is_held]
    for name in sorted(set(names) - {guest.guest for guest in away}):
        cluster.say(f"{name}: is at {cluster.name} already")
    return [guest for guest in away if guest.guest in names or not names]


def _list_backups(cluster: HomeCluster) -> list[Backup]:
    """Return the backups that the standby has made, from each repository that answers."""
    backups = []
    silent = "does not answer, and may have newer backups"
    try:
        backups += [it for it in catalog.find_backups(open_repository(cluster.host, cluster.backup)) if it.pulled_at]
    except (UserError, CommandError) as error:
        cluster.say(f"the repository of {cluster.name} {silent}: {error}")
    try:
        there = home_copies.list_made_there(cluster, timeout=REPOSITORY_TIMEOUT_S)
        backups = [*(each for each in backups if not home_copies.is_given_up(each, there)), *there]
    except (UserError, CommandError) as error:
        cluster.say(f"the repository of {cluster.standby} {silent}: {error}")
    return backups


def plan_reclaim(cluster: HomeCluster, guests: Sequence[HomeGuest], keep: str) -> list[Reclaim]:
    """Choose for each guest the standby's newest backup that either repository has; change nothing."""
    backups = _list_backups(cluster) if guests and keep != HOME else []
    now = cluster.host.wall_clock()
    plans = []
    for guest in guests:
        if backups and (problem := home_copies.describe_other_name(cluster, guest)):
            cluster.say(problem)
        newest = home_copies.find_newest(backups, guest, now) if guest.absence.is_away else None
        since = find_departure(guest.absence) if newest is None else newest.at
        loss_s = max(now - since, 1.0) if since else None
        is_overwritten = bool(guest.absence.next_at) or guest.absence.at != guest.absence.own_at
        own_at = guest.absence.own_at if keep == HOME and is_overwritten else 0.0
        plans.append(Reclaim(guest=guest, at=0.0 if newest is None else newest.at, own_at=own_at, loss_s=loss_s))
    return plans


def reclaim_guest(cluster: HomeCluster, plan: Reclaim, *, wait_s: float) -> Arrival:
    """Write the chosen backup, or complete one that was being written, and start a guest."""
    guest = plan.guest
    taken = home_copies.name_guest(plan.guest)
    try:
        if at := plan.at or plan.own_at or guest.absence.next_at:
            _write(cluster, plan, at)
        return home.resume(cluster, taken, plan.at, wait_s) or Arrival(guest=guest.guest)
    except (UserError, CommandError) as error:
        return arrival.describe_failure(guest.guest, error)


def _write(cluster: HomeCluster, plan: Reclaim, at: float) -> None:
    name = plan.guest.guest
    taken = home_copies.name_guest(plan.guest)
    try:
        writer = Link(cluster.host, cluster.standby, cluster.name, [cluster.choose_writer(name)], cluster.say)
        if writer.hosts == (cluster.here,):
            home.write(cluster, taken, at)
        else:
            writer.request(WRITE, taken=(taken,), at=at)
    except (UserError, CommandError) as error:
        remedy = (
            f"repeat the command; to start it from its disks here instead, add --keep {HOME}"
            if plan.at
            else "repeat the command"
        )
        raise SiteError(f"{error}\n{name}: not started ({remedy})") from None
