"""The labels of SELinux on which DRBD's handlers depend."""

from __future__ import annotations

from kvmha import FENCE_MARKS, SPLIT_BRAIN_MARKS
from kvmha.host import Host
from kvmha.store.files import PEER_DATA
from kvmha.tools.linux import security_modules
from kvmha.tools.linux.security_modules import CLUSTER_PROGRAM, DRBD_PROGRAM, RECORD_TYPES

HANDLERS = "/usr/lib/kvmha"

RECORDS = (PEER_DATA.path, FENCE_MARKS, SPLIT_BRAIN_MARKS)


def gather_mislabelled(host: Host) -> tuple[str, ...]:
    """Return what differs from kvmha's file contexts, where an enforcing policy confines DRBD. Raises OSError."""
    if not security_modules.is_selinux_enforcing(host) or not security_modules.has_type(host, "drbdadm", DRBD_PROGRAM):
        return ()
    records = [f"{folder}/{name}" for folder in RECORDS for name in host.list_names(folder)]
    wrong = security_modules.list_mislabelled(host, (*RECORDS, *records), RECORD_TYPES)
    # Debian's policy has no such type.
    if security_modules.has_type(host, "pacemakerd", CLUSTER_PROGRAM):
        handlers = [f"{HANDLERS}/{name}" for name in host.list_names(HANDLERS) if name.startswith("drbd-")]
        wrong += security_modules.list_mislabelled(host, handlers, (CLUSTER_PROGRAM,))
    return tuple(wrong)
