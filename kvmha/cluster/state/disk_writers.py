"""Find the domains that the cluster does not know, and that write to a disk of one of its guests.

Invariant: one path on two nodes counts as one disk only on shared storage, or where the cluster takes it for that too.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Sequence

from kvmha.host import CommandTimeout, Host
from kvmha.policy.disks import disk_places
from kvmha.policy.guests.guest_uses import SAME_DISK, Use, find_conflicts
from kvmha.policy.guests.run_state import DiskWriter
from kvmha.policy.hosts.node_facts import GuestDefinition
from kvmha.storage.disks import find_disks
from kvmha.storage.exclusive_use import with_aliases
from kvmha.tools.domain.exclusive_use import disk_uses

STORAGE_S = 2.0

KERNEL_NAME = re.compile(r"/dev/(?!drbd)[^/]+")
"""Such a device, as /dev/sdb, may be another one on each node."""


def read_disk_uses(host: Host, xml: str, *, is_here: bool) -> list[Use]:
    """Return the disks of a domain of any node, with the other names that this node has for them."""
    uses = list(disk_uses(find_disks(host, xml)))
    try:
        add = functools.partial(_add_aliases, host, uses, is_here=is_here)
        return host.call_with_timeout(add, what="storage", timeout=STORAGE_S)
    except CommandTimeout:
        return uses


def _add_aliases(host: Host, uses: Sequence[Use], *, is_here: bool) -> list[Use]:
    resolved = (used for used in uses if is_here or not KERNEL_NAME.fullmatch(used.keys[0]))
    return [*uses, *(alias for used in resolved for alias in with_aliases(host, used))]


def find_writers(
    guest: GuestDefinition, domain: str, node: str, uses: Sequence[Use], *, runs_there: bool, is_banned: bool
) -> Iterator[DiskWriter]:
    """Yield a domain with these uses once for each disk of a guest that it writes to."""
    for conflict in find_conflicts({"guest": guest.claims, "domain": uses}):
        if conflict.code != SAME_DISK or conflict.guest == conflict.other:
            continue
        disk = conflict.seen_from("guest").label
        place = guest.places.get(disk, "") if disk.startswith("/") else disk_places.SHARED
        if runs_there or place == disk_places.SHARED or not (is_banned or place == disk_places.OWN):
            yield DiskWriter(domain=domain, node=node, disk=disk)
