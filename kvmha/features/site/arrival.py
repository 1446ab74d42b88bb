"""What follows the start of a guest at either site: the hook, and the wait for its service."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final, Literal

from kvmha.actions.command_frame import guest_watch
from kvmha.actions.command_frame.frame import step_environment
from kvmha.actions.guest_config.guest_store import START_TIMEOUT_S
from kvmha.errors import UserError, without_unchanged
from kvmha.features.site.link import SiteError
from kvmha.features.site.standby import log
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.sites.site import SiteSettings
from kvmha.policy.sites.site_messages import Arrival
from kvmha.remedy import about
from kvmha.tools.network import service_probe

# Why a guest was started, as the hook is told.
ArrivalReason = Literal["switch", "lost", "back"]
SWITCH: Final = "switch"
LOST: Final = "lost"
BACK: Final = "back"

HOOK_TIMEOUT_S = 60.0

POLL_S = 0.5
PROBE_TIMEOUT_S = 10.0


def describe_failure(guest: str, error: Exception) -> Arrival:
    """Return the result of a move that has begun and failed. Another node knows only what it has changed itself."""
    if isinstance(error, UserError):
        error.is_unchanged = False
    return Arrival(guest=guest, error=without_unchanged(str(error)))


def find_hook_error(host: Host, settings: SiteSettings) -> str:
    """Return why the hook could not be run on this host."""
    if settings.hook and (host.which(settings.hook) is None or os.path.isdir(settings.hook)):
        return f"site.hook: no such program on {host.name()}: {settings.hook}"
    return ""


def choose_probe(settings: SiteSettings, guest: str, probe_at_home: str) -> str:
    """Return how a standby asks a guest's service. A command that the home names is never run."""
    try:
        service_probe.parse(probe_at_home)
    except ValueError:
        probe_at_home = ""
    return settings.services.get(guest) or probe_at_home


def wait_in_cluster(host: Host, site: str, guest: str) -> str:
    """Return a guest's node once it runs, without waiting for what else the cluster does. Raises CommandError."""
    start = guest_watch.wait_until_running(host, guest, timeout=START_TIMEOUT_S)
    if start.error:
        raise SiteError(about(guest, f"does not start at {site}: {start.error}"))
    return start.node


def wait_for_arrival(
    host: Host,
    site: str,
    settings: SiteSettings,
    guest: str,
    wait_for_start: Callable[[str], str],
    *,
    reason: ArrivalReason,
    probe: str,
    wait_s: float,
    say: Callable[[str], None],
) -> Arrival:
    """Wait until a guest runs at this site, call the hook, and wait for its service. Failures are in the result."""
    try:
        node = wait_for_start(guest)
    except (CommandError, UserError) as error:
        return Arrival(guest=guest, error=str(error))
    log(guest, f"started at {site} by a switch ({reason})")
    say(f"{guest}: runs at {site} on {node}" + (f"; waiting for {hide_addresses(probe)}" if probe else ""))
    arrival = Arrival(guest=guest, node=node)
    if settings.hook:
        variables = {"GUEST": guest, "SITE": site, "FROM": settings.of or settings.standby or "", "NODE": node}
        environment = {f"KVMHA_{name}": value for name, value in {**variables, "REASON": reason}.items()}
        try:
            host.run(settings.hook, env=environment | step_environment(), timeout=HOOK_TIMEOUT_S)
        except (CommandError, OSError) as error:
            failure = f"site.hook has failed at {site}: {error}"
            arrival = arrival.replace(hook_error=f"{guest}: {failure}")
            log(guest, failure)
    problem = ""
    if probe:
        for _ in host.poll(wait_s, POLL_S):
            problem = _probe_error(host, probe)
            if not problem:
                return arrival.replace(service=hide_addresses(probe))
    return arrival.replace(error=problem and f"{guest}: no answer at {site} within {wait_s:.0f} s: {problem}")


def _probe_error(host: Host, probe: str) -> str:
    if not probe.startswith("/"):
        return service_probe.probe_error(host, service_probe.parse(probe), PROBE_TIMEOUT_S) or ""
    try:
        host.run(probe, timeout=PROBE_TIMEOUT_S)
    except (CommandError, OSError) as error:
        return str(error)
    return ""
