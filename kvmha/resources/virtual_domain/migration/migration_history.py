"""The past migrations of a guest, from which the next one is predicted.

They are kept in a small JSON file on their source. Each migration starts where the last one has ended, so the guest
also carries its last migrations in its domain's metadata. Those are lost when it is shut down; the files stay.
"""

from __future__ import annotations

import contextlib

from kvmha.host import NOTE_LIMIT_S, CommandError
from kvmha.policy import migration_prediction
from kvmha.policy.migration_prediction import DEFAULT_BANDWIDTH_MIB_S, MIGRATIONS_KEPT, PastMigration
from kvmha.record import Record
from kvmha.resources.virtual_domain.migration import migration_totals
from kvmha.resources.virtual_domain.stopping import saved_state
from kvmha.store.files import MIGRATION_TOTALS, MIGRATIONS
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.linux import proc_net
from kvmha.tools.qemu import qemu_memory, qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.policy.migration_prediction import MigrationMeans
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.migration.migration_control import MigrationControl
    from kvmha.tools.libvirt import Libvirt, LocalLibvirt, Progress
    from kvmha.tools.linux.proc_net import TcpSegments

FAILURE_FILE = "migration-failure"
"""The kind of state file with the reason why the last migrate_to failed: Pacemaker keeps that in its log only."""

MIGRATIONS_IN_NOTE = 8
"""Migrations in the domain's metadata, which are a part of each copy of its definition."""

FRESH_S = 60.0
"""Seconds for which a measured rate of the guest's writes counts as current."""

OUTCOME_RESERVE = 12.0
"""Seconds of the action without which the target is not asked for its counters."""


def read(host: Host, resource: str) -> tuple[PastMigration, ...]:
    """Return the past migrations of a resource, the newest last; none if the file cannot be read."""
    return parse(MIGRATIONS.entry(resource).read_text(host))


def parse(text: str) -> tuple[PastMigration, ...]:
    """Return the migrations in a JSON text; none if it cannot be parsed."""
    from kvmha.store.decoding import from_plain

    return MIGRATIONS.load(text, lambda entries: tuple(from_plain(PastMigration, entry) for entry in entries)) or ()


def merge(*lists: tuple[PastMigration, ...]) -> tuple[PastMigration, ...]:
    """Return the migrations of several lists, each once, the newest last."""
    by_time = {(migration.at, migration.source): migration for migrations in lists for migration in migrations}
    return tuple(by_time[key] for key in sorted(by_time))[-MIGRATIONS_KEPT:]


def write(host: Host, resource: str, migrations: tuple[PastMigration, ...]) -> None:
    """Write the file of a resource. Raises OSError."""
    MIGRATIONS.entry(resource).write(host, migrations)


class MigrationInputs(Record):
    """What was known of a guest before its migration."""

    touched_mib: float | None = None
    written_mib_s: float | None = None
    past: tuple[PastMigration, ...] = ()
    segments: TcpSegments | None = None


def touched_memory_mib(host: Host, guest: GuestIdentity) -> float | None:
    """Return the memory that a guest on this node has ever used; None if that is not known."""
    pids = qemu_process.find_processes(host, guest)
    touched_kib = qemu_memory.guest_rss_kib(host, pids[0]) if len(pids) == 1 else None
    return touched_kib / 1024 if touched_kib is not None else None


def gather_inputs(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> MigrationInputs:
    """Return what is known of a guest before its migration. Never raises, as nothing depends on it."""
    host = agent.host
    past: tuple[PastMigration, ...] = ()
    with contextlib.suppress(CommandError):
        past = host.call_with_timeout(
            lambda: read(host, agent.env.instance), what=MIGRATIONS.path, timeout=NOTE_LIMIT_S
        )
    touched_mib = touched_memory_mib(agent.host, guest)
    written_mib_s = None
    try:
        past = merge(past, parse(libvirt.migration_note(guest)))
        # A prediction has measured it a moment ago, and QEMU still has the value.
        written_mib_s = libvirt.last_dirty_mib_s(guest, FRESH_S)
    except LibvirtError as error:
        agent.report.log(f"migrating {guest.name}: {error}", warning=True)
    return MigrationInputs(
        touched_mib=touched_mib, written_mib_s=written_mib_s, past=past, segments=proc_net.read_tcp_segments(agent.host)
    )


def record_migration(
    agent: VirtualDomain,
    guest: GuestIdentity,
    target: str,
    control: MigrationControl,
    peer: Libvirt,
    inputs: MigrationInputs,
    *,
    reason: str = "",
) -> None:
    """Record a migration that has ended; ``reason`` is why the guest stayed. Errors are only logged."""
    try:
        outcome = None if reason else _query_outcome(agent, guest, peer)
        migration = _describe_migration(agent, target, control, outcome, inputs, reason)
        migrations = merge(inputs.past, (migration,))
        write(agent.host, agent.env.instance, migrations)
        agent.host.call_in_child(
            lambda: migration_totals.record(agent.host, agent.env.instance, migration), what=MIGRATION_TOTALS.path
        )
        # A definition that is saved at the stop has to stay as the operator wrote it.
        if (
            not saved_state.saves_definition(agent)
            and not control.is_given_up
            and agent.time_left() >= OUTCOME_RESERVE / 2
        ):
            (control.libvirt if reason else peer).set_migration_note(
                guest, MIGRATIONS.render(migrations[-MIGRATIONS_IN_NOTE:])
            )
    except (OSError, LibvirtError) as error:
        agent.report.log(f"cannot record the migration of {guest.name}: {error}", warning=True)


def _query_outcome(agent: VirtualDomain, guest: GuestIdentity, peer: Libvirt) -> Progress | None:
    if agent.time_left() < OUTCOME_RESERVE:
        return None
    try:
        return peer.outcome(guest)
    except LibvirtError:
        return None


def _describe_migration(
    agent: VirtualDomain,
    target: str,
    control: MigrationControl,
    outcome: Progress | None,
    inputs: MigrationInputs,
    reason: str,
) -> PastMigration:
    progress = outcome or control.progress
    memory_mib = progress.total_mib if progress is not None else 0.0
    sent_mib = progress.processed_mib if progress is not None else 0.0
    is_throttled = any(sample is not None and sample.throttle > 0 for sample in (outcome, control.progress))
    means: MigrationMeans = (
        migration_prediction.POST_COPY
        if control.is_post_copy
        else migration_prediction.THROTTLED
        if is_throttled
        else migration_prediction.PRECOPY
    )
    source = agent.env.migrate_source or agent.env.node
    limit_mib_s = float(agent.param("migration_bandwidth") or agent.param("migration_speed") or 0)
    prediction = (
        _predict(agent, control, inputs, memory_mib=memory_mib, limit_mib_s=limit_mib_s, ends=(source, target))
        if memory_mib
        else None
    )
    before = inputs.segments
    after = proc_net.read_tcp_segments(agent.host)
    return PastMigration(
        at=agent.host.wall_clock() - control.elapsed,
        source=source,
        target=target,
        result=migration_prediction.STAYED if reason else migration_prediction.MOVED,
        seconds=round(control.elapsed, 2),
        memory_mib=memory_mib,
        speed_mib_s=round(sent_mib / _copy_seconds(progress), 2) if progress is not None else 0.0,
        dirty_mib_s=control.max_dirty_mib_s,
        written_mib_s=inputs.written_mib_s,
        sent_mib=round(sent_mib, 1),
        limit_mib_s=limit_mib_s,
        touched_mib=inputs.touched_mib,
        schedule=control.schedule.name,
        may_post_copy=control.limits.may_post_copy,
        downtime_ms=outcome.downtime_ms if outcome is not None else None,
        forecast_s=round(prediction.seconds, 2) if prediction is not None else None,
        means=means,
        reason=reason,
        throttled_s=round(control.throttled_s, 2),
        sent_segments=after.sent - before.sent if before and after else None,
        resent_segments=after.resent - before.resent if before and after else None,
    )


def _copy_seconds(progress: Progress) -> float:
    """Return the seconds in which memory was sent."""
    return max(progress.elapsed_s - progress.setup_ms / 1000, 0.1)


def _predict(
    agent: VirtualDomain,
    control: MigrationControl,
    inputs: MigrationInputs,
    *,
    memory_mib: float,
    limit_mib_s: float,
    ends: tuple[str, str],
) -> migration_prediction.MigrationPrediction:
    """Return the prediction of the migration from what was known before it."""
    path_mib_s = migration_prediction.last_path_speed(inputs.past, *ends, limit_mib_s or DEFAULT_BANDWIDTH_MIB_S)
    return migration_prediction.predict_migration(
        memory_mib=memory_mib,
        path_mib_s=min(path_mib_s, limit_mib_s) if limit_mib_s else path_mib_s,
        dirty_mib_s=inputs.written_mib_s,
        schedule=control.schedule,
        limits=control.limits,
        past=inputs.past,
        touched_mib=inputs.touched_mib,
        limit_mib_s=limit_mib_s,
    )
