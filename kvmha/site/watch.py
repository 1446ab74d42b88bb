"""The home's watch: ask the standby what it has taken, and stop that here. If it does not answer, the guests run."""

from __future__ import annotations

import contextlib

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.lock import HeldError, try_to_hold
from kvmha.policy import site_switch
from kvmha.policy.claims import CHANGE
from kvmha.policy.site_messages import TAKEN_GUESTS, TELL
from kvmha.policy.site_records import format_record, parse_record
from kvmha.policy.site_switch import WATCH, Watch
from kvmha.record import Record
from kvmha.site.link import Link

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from kvmha.host import Host
    from kvmha.policy.site_switch import Taken
    from kvmha.site.home_cluster import HomeCluster

LOCK = "/run/kvmha/locks/site-watch.file"

TIMEOUT_S = 20.0
"""For a host that has let ssh in. One that is silent is given up after 5 s."""


class WatchResult(Record):
    """What one look has found."""

    is_answered: bool = False
    taken: tuple[Taken, ...] = ()
    """What the standby has, as far as that is known."""
    errors: tuple[str, ...] = ()


def read_watch(host: Host) -> Watch | None:
    """Return this node's file; None if there is none that can be read."""
    try:
        return parse_record(Watch, WATCH, host.read(WATCH))
    except (OSError, ValueError):
        return None


def _write_watch(host: Host, watch: Watch, before: Watch | None) -> None:
    """Replace the file, and keep what another node has told since it was read as ``before``."""
    with try_to_hold(host, LOCK, timeout=TIMEOUT_S):
        now = read_watch(host)
        told = [taken for taken in now.taken if before is None or taken not in before.taken] if now else []
        watch = watch.replace(taken=site_switch.merge_taken(watch.taken, told))
        if watch != now:
            host.write(WATCH, format_record(watch) + "\n")


def add_taken(host: Host, watch: Watch, taken: Iterable[Taken]) -> None:
    """Keep what another node has heard."""
    _write_watch(host, watch.replace(taken=site_switch.merge_taken(watch.taken, taken)), watch)


def query_standby(host: Host, watch: Watch, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask, keep the answer, and pass news on to the other nodes, which may not have reached the standby."""
    before = read_watch(host)
    known = before.taken if before is not None and before.standby == watch.standby else ()
    contacts = Link(host, watch.home, watch.standby, watch.hosts, say).contact_all(TAKEN_GUESTS, timeout=TIMEOUT_S)
    answers = [contact.reply.taken for contact in contacts if contact.reply is not None]
    for contact in () if answers else contacts:
        say(f"{watch.standby}: no answer from {contact.host}: {contact.problem}")
    taken = site_switch.merge_taken(*answers) if answers else known
    errors: tuple[str, ...] = ()
    if not is_dry_run:
        try:
            _write_watch(host, watch.replace(taken=taken), before)
        except OSError as error:
            # The cluster and the other nodes can still stop the guests.
            errors = (f"{WATCH}: cannot be written: {error.strerror}",)
        if set(taken) - set(known):
            Link(host, watch.standby, watch.home, watch.nodes, say).contact_all(TELL, timeout=TIMEOUT_S, taken=taken)
    return WatchResult(is_answered=bool(answers), taken=taken, errors=errors)


def watch_at_boot(host: Host, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask without the cluster: the agent then starts no guest that the standby has."""
    watch = read_watch(host)
    return WatchResult() if watch is None else query_standby(host, watch, say, is_dry_run=is_dry_run)


def watch_once(host: Host, say: Callable[[str], None], *, is_dry_run: bool) -> WatchResult:
    """Ask, and have the cluster follow the answer. Raises UserError, CommandError."""
    from kvmha.repositories import cluster_records

    try:
        described = cluster_records.read_description(host)
    except CommandError:
        return watch_at_boot(host, say, is_dry_run=is_dry_run)
    if described is None or described.site is None or not described.site.standby:
        if described is not None and not is_dry_run:
            host.remove(WATCH)
        return WatchResult()
    from kvmha.site.home_cluster import HomeCluster

    cluster = HomeCluster(host, described, say)
    result = query_standby(host, cluster.make_watch(), say, is_dry_run=is_dry_run)
    if is_dry_run:
        return result
    return result.replace(errors=result.errors + follow_answer(cluster, result.taken, is_fresh=result.is_answered))


def follow_answer(cluster: HomeCluster, answer: Sequence[Taken], *, is_fresh: bool = True) -> tuple[str, ...]:
    """Stop the guests that the standby has, and only then keep their disks aside; return what has failed.

    Only a guest's record tells that it has come back since an old answer: without it only a fresh answer stops it.
    """
    from kvmha.site import home

    errors: list[str] = []
    guests, stopped, unkept = cluster.list_guests() if answer else (), [], []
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
            unkept += [] if absence.is_kept else [taken.replace(guest=guest.guest)]
        except (UserError, CommandError) as error:
            errors.append(f"{taken.guest}: runs at {cluster.standby}, and cannot be stopped here: {error}")
    # The next look tries that again.
    with contextlib.suppress(CommandError):
        if stopped:
            cluster.clear_failures(*stopped)
    for taken in unkept:
        try:
            # Another node is at it, or another command; the stop above waits for no claim.
            with contextlib.suppress(HeldError), cluster.hold("site watch", taken.guest, CHANGE, is_background=True):
                home.keep_aside(cluster, taken)
                cluster.clear_failures(taken.guest)
        except (UserError, CommandError, site_switch.TurnError) as error:
            errors.append(f"{taken.guest}: its disks are not kept aside yet: {error}")
    return tuple(errors)
