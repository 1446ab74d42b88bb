"""The cluster's properties as the installed Pacemaker reads them, whose releases do not name all of them alike."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.hosts.program_version import parse_version

RENAMED = {
    "fencing-enabled": "stonith-enabled",
    "fencing-action": "stonith-action",
    "fencing-timeout": "stonith-timeout",
    "fencing-watchdog-timeout": "stonith-watchdog-timeout",
    "fencing-max-attempts": "stonith-max-attempts",
    "fencing-reaction": "fence-reaction",
}
"""By their newer name, the names that every release takes (cluster_options in Pacemaker's lib/common/options.c)."""

RENAMED_SINCE = (3, 0, 2)
"""Before that Pacemaker passes over the newer names. From there on they count first."""

POLICY_FENCE_SINCE = (3, 0)
"""Since when no-quorum-policy=fence is the word for suicide; before that it is none, and the default holds."""


def version_of(properties: Mapping[str, str]) -> tuple[int, ...]:
    """Return the numbers of the Pacemaker that wrote these properties; none where it never ran."""
    return parse_version(properties.get("dc-version", ""))


def with_older_names(properties: Mapping[str, str]) -> dict[str, str]:
    """Return properties under the names that every release takes; the newer name counts where both are there."""
    renamed = {name: value for name, value in properties.items() if name not in RENAMED}
    return {**renamed, **{RENAMED[name]: value for name, value in properties.items() if name in RENAMED}}


def effective_properties(properties: Mapping[str, str]) -> dict[str, str]:
    """Return what these properties are for the Pacemaker that runs, or for any where that is not known."""
    version = version_of(properties)
    effective = dict(properties) if version and version < RENAMED_SINCE else with_older_names(properties)
    policy = effective.get("no-quorum-policy", "").lower()
    if policy == "fence" and version and version < POLICY_FENCE_SINCE:
        del effective["no-quorum-policy"]
    elif policy:
        effective["no-quorum-policy"] = policy
    return effective


def is_fencing_concurrent(properties: Mapping[str, str]) -> bool | None:
    """Tell whether nodes are fenced at the same time where concurrent-fencing is not set; None if that is not known.

    False is the default of Pacemaker 2, and true that of 3.0 and of the packages of RHEL (pacemaker.spec).
    """
    version = properties.get("dc-version", "")
    if not version:
        return None
    return parse_version(version) >= (3, 0) or ".el" in version
