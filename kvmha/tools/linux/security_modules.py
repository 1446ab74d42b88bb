"""AppArmor and SELinux, as the kernel shows them."""

from __future__ import annotations

from kvmha.host import Host, read_or_empty

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence


APPARMOR_PROFILES = "/sys/kernel/security/apparmor/profiles"
SELINUX = "/sys/fs/selinux"

SELINUX_BOOLEANS = {
    "nfs": "virt_use_nfs",
    "nfs4": "virt_use_nfs",
    "cifs": "virt_use_samba",
    "smb3": "virt_use_samba",
    "fuse": "virt_use_fusefs",
}
"""By type of file system, what lets a guest use its files (virt.te of selinux-policy)."""

MODULE = "/usr/share/kvmha/selinux/kvmha.cil"
"""kvmha's file contexts."""

DRBD_PROGRAM = "drbd_exec_t"
CLUSTER_PROGRAM = "cluster_exec_t"

RECORD_TYPES = ("drbd_var_lib_t", "cluster_var_lib_t")
"""What both DRBD's domain and the cluster's may write. A folder that an agent makes gets the second one."""


def has_apparmor(host: Host) -> bool:
    """Tell whether AppArmor can confine guests here, by the file that libvirt looks for."""
    return host.exists(APPARMOR_PROFILES)


def is_selinux_enforcing(host: Host) -> bool:
    """Tell whether SELinux refuses what its policy does not allow."""
    return _is_on(host, f"{SELINUX}/enforce")


def missing_boolean(host: Host, file_system: str) -> str:
    """Return the boolean of SELinux that is off and keeps guests from a type of file system; empty for none."""
    name = SELINUX_BOOLEANS.get(file_system.partition(".")[0], "")
    return name if name and is_selinux_enforcing(host) and not _is_on(host, f"{SELINUX}/booleans/{name}") else ""


def has_type(host: Host, program: str, wanted: str) -> bool:
    """Tell whether a program is installed, and has this type. Raises OSError."""
    path = host.which(program)
    return path is not None and host.selinux_type(path) == wanted


def list_mislabelled(host: Host, paths: Iterable[str], types: Sequence[str]) -> list[str]:
    """Return those of these files that exist with another type, as ``PATH is TYPE``. Raises OSError."""
    labels = {path: host.selinux_type(path) for path in paths if host.may_exist(path)}
    return [f"{path} is {label}" for path, label in labels.items() if label not in types]


def _is_on(host: Host, path: str) -> bool:
    # A boolean has two values: the current one, and that of the next commit.
    return read_or_empty(host, path).startswith("1")
