"""A machine's own files on the second site: the records of a single standby, and what a node of the home has heard."""

from __future__ import annotations

import json

from kvmha.errors import UserError, cannot_read
from kvmha.host import Host
from kvmha.policy import site_records
from kvmha.policy.site import SiteState
from kvmha.policy.site_switch import WATCH, Watch
from kvmha.remedy import about

PATH = "/var/lib/kvmha/site/records.json"


def read_watch(host: Host) -> Watch | None:
    """Return what this node of the home knows of its standby; None if there is no such file that can be read."""
    try:
        return site_records.parse_record(Watch, WATCH, host.read(WATCH))
    except (OSError, ValueError):
        return None


def read_machine_state(host: Host) -> SiteState:
    """Return the records; none if there is no such file yet. Raises UserError if it cannot be read, or is damaged."""
    try:
        values = json.loads(host.read_bytes(PATH))
    except FileNotFoundError:
        return SiteState()
    except OSError as error:
        raise cannot_read(PATH, error) from None
    except (ValueError, RecursionError) as error:
        raise UserError(about(PATH, f"damaged: {error}")) from None
    if not isinstance(values, dict):
        raise UserError(about(PATH, "damaged: not a JSON object"))
    try:
        return site_records.parse_state(values)
    except ValueError as error:
        raise UserError(about(PATH, error)) from None
