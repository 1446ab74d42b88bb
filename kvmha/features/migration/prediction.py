"""Predict what the migration of a guest takes, from measurements and from earlier migrations."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Any

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.host import CommandError
from kvmha.nodes.parallel import run_parallel
from kvmha.policy import migration_prediction
from kvmha.policy.migration.migration_path import MigrationPath
from kvmha.policy.migration_prediction import DEFAULT_BANDWIDTH_MIB_S, MigrationPrediction, PastMigration
from kvmha.resources.virtual_domain.migration import migration_history, migration_parameters
from kvmha.resources.virtual_domain.migration.migration_history import touched_memory_mib
from kvmha.store import decision_journal


def predict_for_guest(
    guest: GuestResource, path: MigrationPath, *, memory_mib: float, dirty_mib_s: float | None, target: str = ""
) -> MigrationPrediction:
    """Return what a live migration of a guest takes; with a ``target`` the journal keeps it."""
    inputs = gather_inputs(guest, path, memory_mib=memory_mib, dirty_mib_s=dirty_mib_s)
    prediction = migration_prediction.predict_migration(**inputs)
    if target:
        decision_journal.record(
            guest.host,
            "forecast",
            inputs,
            prediction,
            subject=f"migrate {guest.name} {target}",
            summary=f"{prediction.means}, arrives with probability {prediction.probability:.0%}: {prediction.chain}",
            guests=(guest.name,),
        )
    return prediction


def gather_inputs(
    guest: GuestResource, path: MigrationPath, *, memory_mib: float, dirty_mib_s: float | None
) -> dict[str, Any]:
    """Return the arguments of ``migration_prediction.predict_migration`` for a guest."""
    limit_mib_s = float(guest.param("migration_bandwidth") or guest.param("migration_speed") or 0)
    path_mib_s = path.speed_mib_s or DEFAULT_BANDWIDTH_MIB_S
    return {
        "memory_mib": memory_mib,
        "path_mib_s": min(path_mib_s, limit_mib_s) if limit_mib_s else path_mib_s,
        "dirty_mib_s": dirty_mib_s,
        "schedule": migration_parameters.schedule_of(guest),
        "limits": migration_parameters.migration_limits(
            guest, max(guest.timeout_s - migration_parameters.RESERVE_S, 1.0)
        ),
        "past": _past_migrations(guest),
        "touched_mib": touched_memory_mib(guest.host, guest.identity),
        "limit_mib_s": limit_mib_s,
    }


def measure_dirty_rates(guests: Sequence[GuestResource]) -> dict[str, float | None]:
    """Measure all guests that run on one node each in the same second; return their MiB/s by their names."""
    running = [guest for guest in guests if len(guest.nodes) == 1]
    rates = run_parallel(*(functools.partial(measure_dirty_mib_s, guest) for guest in running))
    return {guest.name: rate for guest, rate in zip(running, rates)}


def measure_dirty_mib_s(guest: GuestResource) -> float | None:
    """Measure for a second how fast a guest writes; None during a job, which uses the same log of written pages."""
    try:
        libvirt = guest.libvirt(guest.source)
        return None if libvirt.job(guest.identity) else libvirt.dirty_mib_s(guest.identity)
    except CommandError:
        return None


def _past_migrations(guest: GuestResource) -> tuple[PastMigration, ...]:
    """Return the migrations that this node remembers, and those that the guest took along."""
    past = migration_history.read(guest.host, guest.name)
    try:
        note = guest.libvirt(guest.source).migration_note(guest.identity)
    except CommandError:
        return past
    return migration_history.merge(past, migration_history.parse(note))
