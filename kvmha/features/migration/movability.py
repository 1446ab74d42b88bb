"""Whether a guest can migrate, without a plan to move it: to each target, or by its definition alone."""

from __future__ import annotations

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.prediction import measure_dirty_rates, predict_for_guest
from kvmha.features.migration.preflight import gather_preflight, record_preflight
from kvmha.host import Host
from kvmha.policy.migration import migration_devices
from kvmha.policy.migration_prediction import MigrationPrediction
from kvmha.policy.migration_preflight import Preflight, judge_migration
from kvmha.problem import Problem
from kvmha.remedy import about
from kvmha.tools.domain import devices as domain_devices
from kvmha.tools.domain import parse_identity


def judge_targets(
    context: MigrationContext, guest: GuestResource, target: str | None, *, measures: bool
) -> list[tuple[Preflight, MigrationPrediction | None]]:
    """Return the preflight for the named target, or for each other node, with the prediction of a live migration.

    ``measures`` has libvirt measure once how fast the guest writes.
    """
    targets = [context.check_node(target)] if target else [node for node in context.nodes if (node,) != guest.nodes]
    results: list[tuple[Preflight, MigrationPrediction | None]] = []
    dirty_mib_s = measure_dirty_rates((guest,)).get(guest.name) if measures else None
    for node in targets:
        view = gather_preflight(context, guest, node)
        preflight = judge_migration(view)
        record_preflight(context.host, view, preflight, verb="preflight")
        prediction = None
        memory_mib = view.guest.memory_mib
        if preflight.verdict == migration_devices.LIVE and memory_mib:
            prediction = predict_for_guest(guest, view.path, memory_mib=memory_mib, dirty_mib_s=dirty_mib_s)
        results.append((preflight, prediction))
    return results


def judge_definition(host: Host, path: str) -> tuple[Problem, ...]:
    """Return what the devices in a file's definition mean for a migration. Raises UserError."""
    try:
        text = host.read_user_text(path)
    except OSError as error:
        raise UserError(about(path, f"{error.strerror}")) from None
    try:
        reasons = migration_devices.judge_devices(domain_devices.parse(text))
        # libvirt defines nothing without a name, and needs no entities either.
        parse_identity(text.encode())
    except ValueError as error:
        raise UserError(about(path, f"not a domain definition: {error}")) from None
    return reasons
