"""At the standby: tell people of each failure that has lasted, of each switch that nobody finishes, and of its end."""

from __future__ import annotations

import contextlib

from kvmha.alert import open_alerts
from kvmha.features.backup.maintenance import NEW_DAMAGE
from kvmha.features.site.replica_checks import ALERT as DAMAGED
from kvmha.features.site.standby import Standby
from kvmha.nodes.lock import HeldError
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.site import REPLICA, TAKING, Replica, format_continuation, is_done
from kvmha.policy.sites.site_status import NOT_BACKED_UP, TWICE_ALERT
from kvmha.problem import Problem
from kvmha.remedy import advise

PULL_FAILED = "site-pull-failed"
UNFINISHED = "site-switch-unfinished"


def send_alerts(standby: Standby) -> None:
    """Send those that are due, and record that. Raises UserError, CommandError."""
    host = standby.host
    state = standby.read_state()
    home = standby.settings.of or ""
    now = host.wall_clock()
    replicas = state.replicas.values()
    if site_pull.is_home_needed(state) and site_pull.is_alert_due(state.pull, now):
        message = f"{standby.name} gets no backups of {home}: {state.pull.failure}"
        open_alerts.tell(host, "standby", Problem(code=PULL_FAILED, subject=home, said=message))
        standby.change_state(lambda each: each.replace(pull=each.pull.replace(is_alerted=True)))
    for replica in (replica for replica in replicas if site_pull.is_alert_due(replica, now)):
        is_backup = replica.failure.startswith(NOT_BACKED_UP)
        if replica.state not in (REPLICA, TAKING) and not is_backup:
            continue
        _tell_failure(standby, "backup-failed" if is_backup else PULL_FAILED, replica)
        standby.update(replica.guest, is_alerted=True)
    for moved in (each for each in state.moved.values() if site_pull.is_alert_due(each, now)):
        _tell_failure(standby, "backup-failed", moved)
        standby.update_moved(moved.guest, is_alerted=True)
    for replica in (replica for replica in replicas if site_pull.is_switch_stuck(replica, now)):
        # A switch that still runs holds it.
        with contextlib.suppress(HeldError), standby.hold(replica.guest):
            _tell_unfinished(standby, replica.guest)


def _tell_failure(standby: Standby, code: str, replica: Replica) -> None:
    problem = Problem(code=code, subject=replica.guest, said=f"at {standby.name}: {replica.failure}")
    open_alerts.tell(standby.host, "standby", problem)


def _tell_unfinished(standby: Standby, guest: str) -> None:
    replica = standby.read_state().replicas.get(guest)
    if replica is not None and site_pull.is_switch_stuck(replica, standby.host.wall_clock()):
        ways = f"at {standby.name}, run " + format_continuation(replica) + " to continue"
        if replica.state == TAKING:
            ways += ", or " + advise(f"kvmha site back {guest}", "to revert")
        problem = Problem(code=UNFINISHED, subject=guest, said="its switch is not finished", remedy=ways)
        open_alerts.tell(standby.host, "standby", problem)
        standby.update(guest, alerted_turn=replica.turn)


def send_ends(standby: Standby) -> None:
    """Say which of this node's alerts are over. Raises UserError, CommandError."""
    open_alerts.send_ends(standby.host, "standby", lambda problem: _is_lasting(standby, problem))


def _is_lasting(standby: Standby, problem: Problem) -> bool:
    state = standby.read_state()
    if problem.code == NEW_DAMAGE:
        return bool(state.pull.upkeep.damage or state.pull.upkeep.offsite_damage)
    if (problem.code, problem.subject) == (PULL_FAILED, standby.settings.of) and state.pull.failure:
        return True
    replica = {**state.moved, **state.replicas}.get(problem.subject)
    if replica is None:
        return False
    by_code = {
        UNFINISHED: replica.state != REPLICA and not is_done(replica),
        TWICE_ALERT: replica.is_twice,
        DAMAGED: bool(replica.damage),
    }
    return by_code.get(problem.code, bool(replica.failure))
