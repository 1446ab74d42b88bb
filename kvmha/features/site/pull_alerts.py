"""At the standby: tell people once of each failure that has lasted, and of each switch that nobody finishes."""

from __future__ import annotations

import contextlib

from kvmha import alert
from kvmha.features.site.standby import Standby
from kvmha.nodes.lock import HeldError
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.site import REPLICA, TAKING, format_continuation
from kvmha.policy.sites.site_status import NOT_BACKED_UP
from kvmha.remedy import advise, with_remedy


def send_alerts(standby: Standby) -> None:
    """Send those that are due, and record that. Raises UserError, CommandError."""
    host = standby.host
    state = standby.read_state()
    home = standby.settings.of or ""
    now = host.wall_clock()
    replicas = state.replicas.values()
    if site_pull.is_home_needed(state) and site_pull.is_alert_due(state.pull, now):
        alert.tell(host, "site-pull-failed", home, f"{standby.name}: gets no backups of {home}: {state.pull.failure}")
        standby.change_state(lambda each: each.replace(pull=each.pull.replace(is_alerted=True)))
    for replica in (replica for replica in replicas if site_pull.is_alert_due(replica, now)):
        is_backup = replica.failure.startswith(NOT_BACKED_UP)
        if replica.state not in (REPLICA, TAKING) and not is_backup:
            continue
        kind = "backup-failed" if is_backup else "site-pull-failed"
        alert.tell(host, kind, replica.guest, f"{replica.guest}: at {standby.name}: {replica.failure}")
        standby.update(replica.guest, is_alerted=True)
    for moved in (each for each in state.moved.values() if site_pull.is_alert_due(each, now)):
        alert.tell(host, "backup-failed", moved.guest, f"{moved.guest}: at {standby.name}: {moved.failure}")
        standby.update_moved(moved.guest, is_alerted=True)
    for replica in (replica for replica in replicas if site_pull.is_switch_stuck(replica, now)):
        # A switch that still runs holds it.
        with contextlib.suppress(HeldError), standby.hold(replica.guest):
            _tell_unfinished(standby, replica.guest)


def _tell_unfinished(standby: Standby, guest: str) -> None:
    replica = standby.read_state().replicas.get(guest)
    if replica is not None and site_pull.is_switch_stuck(replica, standby.host.wall_clock()):
        ways = f"at {standby.name}, run " + format_continuation(replica) + " to continue"
        if replica.state == TAKING:
            ways += ", or " + advise(f"kvmha site back {guest}", "to revert")
        sentence = with_remedy(f"{guest}: its switch is not finished", ways)
        alert.tell(standby.host, "site-switch-unfinished", guest, sentence)
        standby.update(guest, alerted_turn=replica.turn)
