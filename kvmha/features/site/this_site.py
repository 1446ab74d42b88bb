"""Find out which kind of standby this machine belongs to."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.backup_store import cluster_records
from kvmha.cluster.description import backup_settings, site_yaml
from kvmha.errors import UserError
from kvmha.features.site.standby import Standby
from kvmha.host import CommandMissing, Host
from kvmha.remedy import about
from kvmha.store.files import SITE_YAML

NOT_SET_UP = f"no second site is set up (add the section site to cluster.yaml, or write {SITE_YAML.path})"


def find_standby(host: Host, report: Callable[[str], None]) -> Standby | None:
    """Return this site if it stands by for another. Raises UserError, CommandError."""
    if SITE_YAML.exists(host):
        from kvmha.features.site.machine_standby import MachineStandby

        machine = site_yaml.read(host)
        return MachineStandby(host, machine.name, machine.site, backup_settings.from_section(machine.backup), report)
    try:
        described = cluster_records.read_description(host)
    except CommandMissing:
        return None
    backup = backup_settings.from_description(described)
    if described is None or described.site is None or not described.site.of or backup is None:
        return None
    from kvmha.features.site.cluster_standby import ClusterStandby

    return ClusterStandby(host, described.cluster, described.site, backup, report)


def open_standby(host: Host, report: Callable[[str], None]) -> Standby:
    """Return this site. Raises UserError unless it stands by for another, and CommandError."""
    standby = find_standby(host, report)
    if standby is not None:
        return standby
    try:
        described = cluster_records.read_description(host)
    except CommandMissing:
        described = None
    if described is not None and described.site is not None:
        raise UserError(
            about(described.cluster, f"this is the home site (run the command at {described.site.standby})")
        )
    raise UserError(NOT_SET_UP)
