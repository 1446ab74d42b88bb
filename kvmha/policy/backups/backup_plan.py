"""Backups of guests: which node makes which one now, when the next is due, and what is overdue.

Invariant: what is not known counts as no backup; and none begins without quorum, or on a node that is in maintenance
or being emptied. A stopped guest needs one, unless it is known to be as its last one has it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvmha.policy.backups import backup_records
from kvmha.policy.backups.backup_records import BackupRecord, ProofRecord, UpkeepRecord
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, Resource
from kvmha.policy.cluster.scores import INFINITY
from kvmha.policy.values.formats import format_age
from kvmha.policy.values.time_window import DAY_MIN, parse_window
from kvmha.policy.values.units import DAY_S
from kvmha.record import Record
from kvmha.store.attributes import RUNNING_BACKUP

NEVER = "never"
"""In the place of a guest's interval: it is not backed up."""

FIRST_SUNDAY_S = 3 * DAY_S
"""1970-01-04, from which intervals are counted: weekly backups are made on Sundays."""

USUAL_START_MIN = 60
"""The minute of the day at which daily backups begin where there is no window: 01:00."""

RETRY_S = 1800
"""How long after a failure a backup is tried again, unless it is made more often anyway."""

REREAD_S = 30 * DAY_S
"""After so long a stopped guest is backed up again: another program may have written to its disks."""


class GuestBackupSettings(Record):
    """How one guest is backed up."""

    every_s: int
    """0 for a guest that is not."""
    freeze: bool = True
    """Whether the guest agent freezes the file systems."""
    without: tuple[str, ...] = ()
    """Disks that are left out, by their targets, such as vdb."""


class BackupSettings(Record):
    """The section ``backup`` of the cluster's description."""

    repository: str
    offsite: str = ""
    password_file: str
    environment_file: str = ""
    """Variables for restic; empty for none."""
    every_s: int = DAY_S
    keep: Mapping[str, int] = {}
    """By period (daily, weekly, monthly, yearly, and hourly if it is given), for how many a backup is kept."""
    keep_within_s: int = 3 * DAY_S
    """All backups are kept that are at most this much older than the newest."""
    keep_by_hand: int = 30
    """How many of those that were made by hand are kept."""
    append_only: tuple[str, ...] = ()
    """Of repository and offsite, those from which the nodes cannot remove anything."""
    prove_s: int = 30 * DAY_S
    window: str = ""
    """HH:MM-HH:MM in which backups begin; empty for any time."""
    guests: Mapping[str, GuestBackupSettings] = {}
    """Those of guests that have their own."""
    probes: Mapping[str, str] = {}
    """By guest, how its service is checked."""

    def of_guest(self, name: str) -> GuestBackupSettings:
        """Return how a guest is backed up."""
        return self.guests.get(name, GuestBackupSettings(every_s=self.every_s))

    def keep_of_guest(self, name: str) -> dict[str, int]:
        """Return by period for how many a guest's backups are kept; hourly ones only if it has several a day."""
        hourly = 24 if 0 < self.of_guest(name).every_s < DAY_S else 0
        return {"hourly": hourly, **self.keep}


class ClusterBackups(Record):
    """What the cluster knows of its backups: the settings, and by guest the last backup and the last proof."""

    settings: BackupSettings
    backups: Mapping[str, BackupRecord] = {}
    proofs: Mapping[str, ProofRecord] = {}
    upkeep: UpkeepRecord = UpkeepRecord()
    pulled: Mapping[str, tuple[str, ...]] = {}
    """At a standby, by guest of the other site, the ids of the backups that its replica needs."""
    pulled_at: float = 0.0
    """When the last of those has come."""
    stopped: tuple[str, ...] = ()
    """The guests that are stopped on purpose."""
    kept_stopped: tuple[str, ...] = ()
    """Of those, the ones that are at another site, or in a restore or a removal: their disks are not backed up."""
    unchanged: tuple[str, ...] = ()
    """The guests that were stopped at their last backups, and have not run or been changed since."""

    def with_stored(self, stored: Mapping[str, BackupRecord]) -> ClusterBackups:
        """Return the same with the last backups that the repository has, whatever the cluster was told of them."""
        backups = {}
        for guest in {*self.backups, *stored}:
            known = self.backups.get(guest, BackupRecord())
            found = stored.get(guest, BackupRecord())
            backups[guest] = known.replace(at=found.at, id=found.id, is_frozen=found.is_frozen)
        unchanged = tuple(guest for guest in self.unchanged if backups[guest].id == self.backups[guest].id)
        return self.replace(backups=backups, unchanged=unchanged)


class GuestBackupState(Record):
    """The backups of one guest at a moment; times are seconds since the epoch."""

    guest: str
    last: BackupRecord | None
    """The last one; None where none is known."""
    age_s: float | None
    limit_s: float
    """The age from which on it is overdue."""
    is_overdue: bool
    """The last one is too old, or from before the guest's stop."""
    is_missing: bool
    """The guest has no backup."""
    node: str
    """Who makes the next one; empty for nobody."""
    obstacle: str = ""
    """Why nobody does now."""
    next_at: float | None = None
    running_since: float | None = None
    """When the backup began that is being made now."""
    failure: str = ""
    """Why the last try failed; empty if it did not."""
    proof: ProofRecord | None = None
    has_limit: bool = True
    """Its backup can become too old: not that of a stopped guest that is unchanged, or at another site."""
    lacks_last_writes: bool = False
    """The guest is stopped on purpose, and has run or was changed since the last one."""

    @property
    def is_well(self) -> bool:
        """Whether there is a backup as fresh as it has to be, and the last proof did not fail."""
        return not (self.is_overdue or self.is_missing or self.is_bad)

    @property
    def is_bad(self) -> bool:
        """Whether the last backup is too old or did not start, which is worse than a wait for the next one."""
        is_too_old = self.is_overdue and (self.age_s or 0.0) > self.limit_s
        return is_too_old or (self.proof is not None and self.proof.has_failed)


def judge_backups(snapshot: ClusterSnapshot, *, now: float, utc_offset_s: int = 0) -> tuple[GuestBackupState, ...]:
    """Return the state of each guest that is to be backed up, by name; none where there are no settings.

    ``utc_offset_s`` is how far the local clock is ahead of UTC.
    """
    known = snapshot.backups
    if known is None:
        return ()
    active = {guest.name for guest in snapshot.guests if guest.nodes}
    known = known.replace(
        stopped=tuple(name for name in known.stopped if name not in active),
        kept_stopped=tuple(name for name in known.kept_stopped if name not in active),
        unchanged=tuple(name for name in known.unchanged if name not in active),
    )
    guests = [guest for guest in snapshot.guests if known.settings.of_guest(guest.name).every_s]
    return tuple(
        _judge_guest(snapshot, known, guest, now, utc_offset_s) for guest in sorted(guests, key=lambda each: each.name)
    )


def _judge_guest(
    snapshot: ClusterSnapshot, known: ClusterBackups, guest: Resource, now: float, utc_offset_s: int
) -> GuestBackupState:
    record = known.backups.get(guest.name, BackupRecord())
    last = _find_last(record, now)
    age_s = None if last is None else max(now - last.at, 0.0)
    limit_s = overdue_after_s(known.settings.of_guest(guest.name).every_s, known.settings.window)
    node, obstacle = choose_node(snapshot, guest) if guest.nodes else _choose_for_stopped(snapshot, known, guest)
    is_away = not guest.nodes and (guest.is_at_other_site or bool(guest.lacks_ticket))
    has_limit = not is_away and (last is None or guest.name not in known.unchanged)
    lacks_last_writes = has_limit and last is not None and guest.name in known.stopped
    running = running_backups(snapshot).get(guest.name, {})
    return GuestBackupState(
        guest=guest.name,
        last=last,
        age_s=age_s,
        limit_s=limit_s,
        is_overdue=lacks_last_writes or (has_limit and age_s is not None and age_s > limit_s),
        is_missing=has_limit and last is None,
        node=next(iter(sorted(running)), node),
        obstacle=obstacle,
        next_at=next_time(known, guest.name, now=now, utc_offset_s=utc_offset_s) if node else None,
        running_since=min(running.values(), default=None),
        failure=record.failure if backup_records.is_past(record.failed_at, now) else "",
        proof=known.proofs.get(guest.name),
        has_limit=has_limit,
        lacks_last_writes=lacks_last_writes,
    )


def _find_last(record: BackupRecord, now: float) -> BackupRecord | None:
    """Return the record if there is a backup. One from the future is of a clock that was wrong, and proves nothing."""
    return record if record.at and backup_records.is_past(record.at, now) else None


def next_time(known: ClusterBackups, guest: str, *, now: float, utc_offset_s: int) -> float:
    """Return when the next backup of a guest may begin, wherever it runs: now, or later.

    One follows each stop. One also follows the next start: by the last backup, a restore would leave the guest stopped.
    """
    every_s = known.settings.of_guest(guest).every_s
    window = known.settings.window
    record = known.backups.get(guest, BackupRecord())
    last = _find_last(record, now)
    if last is not None and guest in known.unchanged:
        next_at = next_slot(last.at + max(REREAD_S - every_s, 0), every_s, window, utc_offset_s)
    elif last is None or last.was_stopped or guest in known.stopped:
        next_at = now
    else:
        next_at = next_slot(last.at, every_s, window, utc_offset_s)
    if record.failed_at and backup_records.is_past(record.failed_at, now):
        next_at = max(next_at, record.failed_at + min(RETRY_S, every_s))
    return next_opening(max(next_at, now), window, utc_offset_s)


def choose_node(snapshot: ClusterSnapshot, guest: Resource) -> tuple[str, str]:
    """Return the node that backs up a guest, or nothing and the reason: it is the one on which the guest runs."""
    if snapshot.is_quorate is not True:
        return "", "no quorum"
    if not guest.nodes:
        return "", "it does not run"
    if guest.pending not in ("", "Monitoring"):
        return "", f"it is {guest.pending.lower()}"
    if len(guest.nodes) > 1:
        return "", "it is on several nodes"
    obstacle = node_obstacle(snapshot, guest.nodes[0])
    return ("", obstacle) if obstacle else (guest.nodes[0], "")


def _choose_for_stopped(snapshot: ClusterSnapshot, known: ClusterBackups, guest: Resource) -> tuple[str, str]:
    """Return the node that backs up a guest that does not run, or nothing and the reason.

    It is one that could start the guest: first that of the last backup, and after a failure the next one.
    """
    obstacles = {
        "no quorum": snapshot.is_quorate is not True,
        "it is at another site": guest.is_at_other_site or guest.lacks_ticket,
        "another command keeps it stopped": guest.name in known.kept_stopped,
        "the cluster does not manage it": not guest.is_managed,
        "it is not known what runs on all nodes": any(node.is_unclean or node.is_pending for node in snapshot.nodes),
        "the cluster may start it": guest.pending or (guest.is_wanted and any(r.pending for r in snapshot.resources)),
    }
    if obstacle := next(filter(obstacles.get, obstacles), ""):
        return "", obstacle
    nodes = sorted(node.name for node in snapshot.members if _can_read(snapshot, node, guest))
    if not nodes:
        return "", "no node can read its disks"
    # A ban may be for a node without the storage. A guest that is banned everywhere still needs its backup.
    nodes = [name for name in nodes if snapshot.score(guest.name, name) > -INFINITY] or nodes
    record = known.backups.get(guest.name, BackupRecord())
    if record.failed_on in nodes:
        return nodes[(nodes.index(record.failed_on) + 1) % len(nodes)], ""
    return max(nodes, key=lambda name: (name == record.node, snapshot.score(guest.name, name))), ""


def _can_read(snapshot: ClusterSnapshot, node: Node, guest: Resource) -> bool:
    """Tell whether a node works on backups, and has current replicas of a guest's disks that it may open."""
    below = (each for each in snapshot.resources if {each.name, each.parent} & {*guest.requires_promoted})
    return (
        not node_obstacle(snapshot, node.name)
        and all(snapshot.replica_scores(disk).get(node.name) for disk in guest.disks)
        and all(node.name in each.promoted for each in below)
    )


def node_obstacle(snapshot: ClusterSnapshot, name: str) -> str:
    """Return why a node does nothing for backups now; empty if it can."""
    node = snapshot.node(name)
    if node is None or not node.is_online or node.is_unclean or node.is_pending:
        return f"{name} is not online"
    if node.is_maintenance or snapshot.is_property_true("maintenance-mode"):
        return f"{name} is in maintenance"
    if node.is_standby or node.attributes.get("shutdown", "0") != "0":
        return f"{name} is being emptied"
    return ""


def choose_due(snapshot: ClusterSnapshot, node: str, *, now: float, utc_offset_s: int = 0) -> tuple[str, ...]:
    """Return the guests that a node backs up now: first those without a backup, then the oldest, ties by name.

    Those whose last try has failed come last: one that fails slowly would use up each window.
    """
    states = judge_backups(snapshot, now=now, utc_offset_s=utc_offset_s)
    due = [
        state
        for state in states
        if state.node == node and state.running_since is None and state.next_at is not None and state.next_at <= now
    ]
    due.sort(key=lambda each: (bool(each.failure), -(each.age_s or float("inf")), each.guest))
    return tuple(state.guest for state in due)


def is_alert_due(record: BackupRecord, limit_s: float, *, now: float) -> bool:
    """Tell whether people are to hear that another backup of a guest failed: once it has none, or it is overdue.

    They hear of it once, which is known from the failure before.
    """
    if not record.at:
        return not record.failed_at
    return record.failed_at <= record.at + limit_s < now


def choose_proofs(
    known: ClusterBackups, guests: Iterable[str], *, now: float, utc_offset_s: int = 0
) -> tuple[str, ...]:
    """Return the guests whose backup is to be proven now: first those that never were, then the oldest, ties by name.

    One that failed is tried again once there is another backup.
    """
    if next_opening(now, known.settings.window, utc_offset_s) > now:
        return ()
    due: list[tuple[float, str]] = []
    for guest in guests:
        last = _find_last(known.backups.get(guest, BackupRecord()), now)
        proof = known.proofs.get(guest)
        if last is None or not known.settings.of_guest(guest).every_s:
            continue
        if proof is None or not backup_records.is_past(proof.at, now):
            due.append((0.0, guest))
        elif now - proof.at >= known.settings.prove_s or (proof.has_failed and proof.id != last.id):
            due.append((proof.at, guest))
    return tuple(guest for _at, guest in sorted(due))


def running_backups(snapshot: ClusterSnapshot) -> dict[str, dict[str, float]]:
    """Return by guest and node since when a backup is being made: online nodes say so in a transient attribute."""
    running: dict[str, dict[str, float]] = {}
    for node in snapshot.nodes:
        if node.is_online:
            for name, value in node.attributes.items():
                if name.startswith(RUNNING_BACKUP.place):
                    since = float(value) if value.isascii() and value.isdecimal() else 0.0
                    running.setdefault(name[len(RUNNING_BACKUP.place) :], {})[node.name] = since
    return running


# ----------------------------------------------------------------------- times


def overdue_after_s(every_s: int, window: str) -> float:
    """Return the age from which on a backup is overdue: twice its interval.

    One that is made several times a day is not overdue for the hours in which the window is closed.
    """
    span = parse_window(window)
    closed_s = 0 if span is None or every_s >= DAY_S else ((span[0] - span[1]) % DAY_MIN) * 60
    return float(2 * every_s + closed_s)


def next_slot(last_at: float, every_s: int, window: str, utc_offset_s: int) -> float:
    """Return when the next backup is due after one at ``last_at``.

    Intervals are counted from one moment, and not from the last backup, so that a daily backup stays at its hour.
    """
    span = parse_window(window)
    start_min = USUAL_START_MIN if span is None else span[0]
    first = FIRST_SUNDAY_S + start_min * 60 - utc_offset_s
    return first + ((last_at - first) // every_s + 1) * every_s


def next_opening(at: float, window: str, utc_offset_s: int) -> float:
    """Return the first moment from ``at`` on at which a backup may begin."""
    span = parse_window(window)
    if span is None:
        return at
    first_s = span[0] * 60
    length_s = ((span[1] - span[0]) % DAY_MIN) * 60
    since_s = (at + utc_offset_s - first_s) % DAY_S
    return at if since_s < length_s else at + DAY_S - since_s


def format_problems(states: Iterable[GuestBackupState]) -> tuple[str, ...]:
    """Return a sentence for each guest whose backups are not well."""
    problems = []
    for state in states:
        reason = f" ({state.failure})" if state.failure else f" ({state.obstacle})" if state.obstacle else ""
        if state.is_missing:
            problems.append(f"{state.guest}: no backup{reason}")
        elif state.lacks_last_writes:
            problems.append(f"{state.guest}: backup overdue since its stop{reason}")
        elif state.is_overdue:
            problems.append(f"{state.guest}: last backup {format_age(state.age_s or 0.0)}{reason}")
        elif state.proof is not None and state.proof.has_failed:
            problems.append(f"{state.guest}: its backup did not start ({state.proof.said})")
    return tuple(problems)
