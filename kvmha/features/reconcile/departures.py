"""Migrate a guest from a node on which it cannot work, and keep its turn if that fails.

Invariant: a guest leaves only live, by a migration that kvmha balance would also make. Any other stays.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.errors import UserError
from kvmha.features.migration import balance
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.migrate import run_migration
from kvmha.features.migration.supervision import Reporter
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.claims import MIGRATE
from kvmha.remedy import without_subject
from kvmha.store import decision_journal
from kvmha.store.files import STAYING_GUESTS

# Seconds until the next attempt, after a refusal and after a migration that was begun.
REFUSED_S = 120.0
FAILED_S = 3600.0


def try_to_migrate(
    host: Host, name: str, targets: list[str], reason: str, say: Callable[[str], None], *, gain: str, otherwise: str
) -> bool:
    """Migrate a guest to the first of these nodes that can take it live; False after a refusal or an error.

    For the messages, ``gain`` is what it has there, and ``otherwise`` what becomes of it here.
    """
    try:
        _migrate(host, name, targets, reason, gain, say)
    except (UserError, CommandError) as error:
        _postpone(host, name, REFUSED_S)
        say(f"{name}: {otherwise}: {without_subject(name, error)}")
        return False
    return True


def _migrate(host: Host, name: str, targets: list[str], reason: str, gain: str, say: Callable[[str], None]) -> None:
    with operate(host, "cluster watch", name, kind=MIGRATE, details=reason, is_background=True) as operation:
        context = MigrationContext(host)
        refusals = []
        guest = GuestResource(context, name)
        for target in targets:
            try:
                plan, _seconds = balance.plan_live_migration(context, guest, context.here, target)
                break
            except UserError as error:
                refusals.append(f"to {target}: {error}")
        else:
            raise UserError("; ".join(refusals))
        operation.proceed()
        _postpone(host, name, FAILED_S)
        decision_journal.log_warning(f"{name}: migrates to {target}: {reason}", guests=(name,), target=target)
        result = run_migration(context, guest, plan, Reporter(), compares_performance=False)
        if result.is_well:
            STAYING_GUESTS.entry(name).remove(host)
        say(f"{name}: {result.move.state} ({result.move.reason or f'now on {target}, which has {gain}'})")
        operation.end(0 if result.is_well else 1)


def is_due(host: Host, name: str) -> bool:
    """Tell whether a guest may be tried."""
    try:
        return not 0 < float(STAYING_GUESTS.entry(name).read_text(host)) - host.now() <= FAILED_S + 1
    except ValueError:
        return True


def _postpone(host: Host, name: str, seconds: float) -> None:
    """Leave a guest where it is for so long."""
    STAYING_GUESTS.entry(name).write_text(host, f"{host.now() + seconds:.0f}")
