"""The home's watch: ask the standby what it has taken, and stop that here. If it does not answer, the guests run."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from kvmha.actions.command_frame.progress import say_nothing
from kvmha.alert import open_alerts
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state.site_state import read_watch
from kvmha.errors import UserError
from kvmha.features.site.link import Link
from kvmha.host import CommandError, Host
from kvmha.nodes.lock import HeldError, try_to_hold
from kvmha.policy.cluster.claims import CHANGE
from kvmha.policy.sites import site_switch
from kvmha.policy.sites.site_messages import TAKEN_GUESTS, TELL, Reply
from kvmha.policy.sites.site_switch import Taken, Watch
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.store.files import SITE_WATCH, SITE_WATCH_LOCK
from kvmha.tools import ssh

if TYPE_CHECKING:
    from kvmha.features.site.home_cluster import HomeCluster

TIMEOUT_S = 20.0
"""For a host that has let ssh in. One that is silent is given up after 5 s."""


class WatchResult(Record):
    """What one look has found."""

    is_answered: bool = False
    taken: tuple[Taken, ...] = ()
    """What the standby has, as far as that is known."""
    errors: tuple[str, ...] = ()
    has_twice: bool = False
    """The standby has recorded that a guest is active at both sites."""


def _write_watch(host: Host, watch: Watch, before: Watch | None) -> None:
    """Replace the file, and keep what another node has told since it was read as ``before``."""
    with try_to_hold(host, SITE_WATCH_LOCK.path, timeout=TIMEOUT_S):
        now = read_watch(host)
        added = [taken for taken in now.taken if before is None or taken not in before.taken] if now else []
        watch = watch.replace(taken=site_switch.merge_taken(watch.taken, added))
        if watch != now:
            SITE_WATCH.write(host, watch)


def add_taken(host: Host, watch: Watch, taken: Iterable[Taken]) -> None:
    """Keep what another node has heard."""
    _write_watch(host, watch.replace(taken=site_switch.merge_taken(watch.taken, taken)), watch)


def query_standby(host: Host, watch: Watch, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask, keep the answer, and pass news on to the other nodes, which may not have reached the standby."""
    before = read_watch(host)
    last = before if before is not None and before.standby == watch.standby else watch
    contacts = Link(host, watch.home, watch.standby, watch.hosts, say).contact_all(TAKEN_GUESTS, timeout=TIMEOUT_S)
    replies = [contact.reply for contact in contacts if contact.reply is not None]
    refusal = ""
    if not replies:
        for contact in contacts:
            say(f"{watch.standby}: no answer from {contact.host}: {contact.problem}")
            if contact.state != ssh.SILENT:
                refusal = refusal or f"{contact.host}: {contact.problem}"
    taken = site_switch.merge_taken(*(reply.taken for reply in replies)) if replies else last.taken
    errors = [site_switch.format_refusal(watch.standby, refusal)] if refusal else []
    if not is_dry_run:
        now = round(host.wall_clock())
        answered_at = now if replies else last.answered_at
        watch = watch.replace(taken=taken, refusal=refusal, answered_at=answered_at, first_at=last.first_at or now)
        try:
            _write_watch(host, watch, before)
        except OSError as error:
            # The cluster and the other nodes can still stop the guests.
            errors.append(f"{SITE_WATCH.path}: cannot be written: {error.strerror}")
        if set(taken) - set(last.taken):
            Link(host, watch.standby, watch.home, watch.nodes, say).contact_all(TELL, timeout=TIMEOUT_S, taken=taken)
    has_twice = any(reply.has_twice for reply in replies)
    return WatchResult(is_answered=bool(replies), taken=taken, errors=tuple(errors), has_twice=has_twice)


def _query_guest(host: Host, described: ClusterDescription, guest: str, uuid: str) -> tuple[list[Reply], str]:
    """Return what the standby's hosts answer on a guest, and why they do not."""
    site = described.site
    assert site is not None, "the caller has looked"
    link = Link(host, described.cluster, site.standby or "", site.hosts, say_nothing)
    try:
        contacts = link.contact_all(TAKEN_GUESTS, timeout=TIMEOUT_S, taken=(Taken(guest=guest, uuid=uuid or guest),))
    except CommandError as error:
        return [], str(error)
    # A host that is cut off from the others answers from old records.
    replies = [contact.reply for contact in contacts if contact.reply is not None]
    return replies, "; ".join(f"{contact.host}: {contact.problem}" for contact in contacts)


def is_at_standby(host: Host, described: ClusterDescription, guest: str, uuid: str) -> bool:
    """Tell whether the standby of a home answers that it has taken a guest, and not for good."""
    replies, _why = _query_guest(host, described, guest, uuid)
    is_taken = any(site_switch.is_meant(each, guest, uuid) for reply in replies for each in reply.taken)
    return is_taken and not any(reply.has_moved for reply in replies)


def find_reason_to_stay_stopped(host: Host, described: ClusterDescription, guest: str, uuid: str) -> str:
    """Return why a guest that is restored must not start: the standby has it, or does not say that it has not."""
    site = described.site
    if site is None or not site.standby:
        return ""
    replies, why = _query_guest(host, described, guest, uuid)
    if not replies:
        condition = f"once kvmha site watch gets an answer, or {site.standby} is gone for good, run"
        remedy = advise(f"kvmha guest start {guest}", condition=condition)
        return with_remedy(
            f"stays stopped, as the standby site may run it: {site.standby}: no host answers: {why}", remedy
        )
    if any(reply.has_moved for reply in replies):
        remedy = (
            advise(f"kvmha site forget {guest}", place="there", condition="remove it there and run")
            + ", before you run "
            + advise(f"kvmha guest start {guest}")
            + " here"
        )
        return with_remedy(f"stays stopped, as it has moved to {site.standby} for good", remedy)
    taken = (each for reply in replies for each in reply.taken)
    if meant := next((each for each in taken if site_switch.is_meant(each, guest, uuid)), None):
        return with_remedy(
            f"stays stopped, as {site.standby} has taken it",
            "run " + advise(f"kvmha site back {meant.guest}", place="there"),
        )
    return ""


def watch_at_boot(host: Host, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask without the cluster: the agent then starts no guest that the standby has."""
    watch = read_watch(host)
    return WatchResult() if watch is None else query_standby(host, watch, say, is_dry_run=is_dry_run)


def watch_once(host: Host, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask, and have the cluster follow the answer. Raises UserError, CommandError."""
    from kvmha.actions.backup_store import cluster_records

    try:
        described = cluster_records.read_description(host)
    except CommandError:
        return watch_at_boot(host, say, is_dry_run=is_dry_run)
    if described is None or described.site is None or not described.site.standby:
        if described is not None and not is_dry_run:
            SITE_WATCH.remove(host)
        return WatchResult()
    from kvmha.features.site.home_cluster import HomeCluster

    cluster = HomeCluster(host, described, say)
    result = query_standby(host, cluster.make_watch(), say, is_dry_run=is_dry_run)
    if is_dry_run:
        return result
    # First, as keeping a guest's disks aside may take a day.
    twice = _report_twice(cluster, result) if result.is_answered else ()
    errors = follow_answer(cluster, result.taken, is_fresh=result.is_answered)
    with contextlib.suppress(UserError, CommandError):
        open_alerts.send_ends(host, "home", lambda told: any(told.subject == it.guest for it in cluster.list_twice()))
    return result.replace(errors=(*result.errors, *twice, *errors))


def _report_twice(cluster: HomeCluster, result: WatchResult) -> tuple[str, ...]:
    """Have both sites record the guests that are active at both, and no others; return a line on each.

    An answer may have been overtaken by a way back. So the standby is asked again after the records here were read.
    """
    try:
        recorded = cluster.list_twice()
        own = cluster.list_own(result.taken)
        if not (recorded or own or result.has_twice):
            return ()
        link = Link(cluster.host, cluster.name, cluster.standby, cluster.settings.hosts, cluster.say)
        again = link.open(TAKEN_GUESTS, timeout=TIMEOUT_S, taken=own, lists_twice=True)[0].taken
        twice = [taken for taken in own if (taken.uuid, taken.turn) in {(each.uuid, each.turn) for each in again}]
        for taken in recorded:
            if not any(site_switch.is_meant(each, taken.guest, taken.uuid) for each in twice):
                cluster.record_twice(taken, is_twice=False)
        for taken in twice:
            if not any(site_switch.is_meant(taken, each.guest, each.uuid) for each in recorded):
                cluster.record_twice(taken, is_twice=True)
    except (UserError, CommandError) as error:
        return (f"{cluster.standby}: not known whether a guest is active at both sites: {error}",)
    return tuple(f"{taken.guest}: " + site_switch.format_twice(taken.guest, cluster.standby) for taken in twice)


def follow_answer(cluster: HomeCluster, answer: Sequence[Taken], *, is_fresh: bool = True) -> tuple[str, ...]:
    """Stop the guests that the standby has, and only then keep their disks aside; return what has failed.

    Only a guest's record tells that it has come back since an old answer: without it only a fresh answer stops it.
    """
    from kvmha.features.site import home

    errors: list[str] = []
    guests = cluster.list_guests() if answer else ()
    stopped = []
    unprotected = []
    for taken in answer:
        try:
            guest = next((each for each in guests if site_switch.is_meant(taken, each.guest, each.uuid)), None)
            if guest is not None and guest.damage:
                errors.append(f"{guest.guest}: {guest.damage}")
                if is_fresh and not guest.is_held:
                    cluster.stop_unrecorded(guest.guest, taken)
                continue
            if guest is None or site_switch.is_over(guest.absence, taken.turn):
                continue
            absence = guest.absence
            if not guest.is_held or site_switch.note_taken(absence, taken, is_held=True) != absence:
                absence = home.stop_taken(cluster, taken)
            stopped.append(guest.guest)
            unprotected += [] if absence.is_kept else [taken.replace(guest=guest.guest)]
        except (UserError, CommandError) as error:
            errors.append(f"{taken.guest}: runs at {cluster.standby}, and cannot be stopped here: {error}")
    # The next look tries that again.
    with contextlib.suppress(CommandError):
        if stopped:
            cluster.clear_failures(*stopped)
    for taken in unprotected:
        try:
            # Another node is at it, or another command; the stop above waits for no claim.
            with contextlib.suppress(HeldError), cluster.hold("site watch", taken.guest, CHANGE, is_background=True):
                home.keep_aside(cluster, taken)
                cluster.clear_failures(taken.guest)
        except (UserError, CommandError, site_switch.TurnError) as error:
            errors.append(f"{taken.guest}: its disks are not in a protected backup yet: {error}")
    return tuple(errors)
