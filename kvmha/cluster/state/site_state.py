"""A machine's own files on the second site: the records of a single standby, and what a node of the home has heard."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.sites import site_records
from kvmha.policy.sites.site import SiteState
from kvmha.policy.sites.site_switch import Watch
from kvmha.remedy import about
from kvmha.store.files import SITE_RECORDS, SITE_WATCH


def read_watch(host: Host) -> Watch | None:
    """Return what this node of the home knows of its standby; None if there is no such file that can be read."""
    return SITE_WATCH.read(host, Watch)


def read_machine_state(host: Host) -> SiteState:
    """Return the records; none if there is no such file yet. Raises UserError if it cannot be read, or is damaged."""
    values: dict[str, str] = SITE_RECORDS.read(host, dict) or {}
    try:
        return site_records.parse_state(values)
    except ValueError as error:
        raise UserError(about(SITE_RECORDS.path, error)) from None
