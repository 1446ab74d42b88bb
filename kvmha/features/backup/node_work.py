"""One backup, proof or removal at a time on a node, and the mark that the cluster has while a backup is made."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.actions.backup_store.cluster_records import CLUSTER_TIMEOUT_S
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.backup import backup_job
from kvmha.host import CommandError, Host
from kvmha.nodes import lock, own_name
from kvmha.remedy import about, advise
from kvmha.store.attributes import RUNNING_BACKUP
from kvmha.store.files import BACKUP_LOCK
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import cib, node_attributes
from kvmha.tools.pacemaker.cib import node_status
from kvmha.tools.systemd import timer_rest


@contextlib.contextmanager
def marked_backup(host: Host, guest: str) -> Iterator[None]:
    """Within ``only_work``, mark that this node backs up a guest. The mark vanishes with the node. Raises CommandError.

    The status reads it.
    """
    mark = RUNNING_BACKUP.of(guest)
    # It is the timer that ends the backup of a process that is killed.
    timer_rest.end_rest(host, timer_rest.BACKUP)
    _remove_old_marks(host)
    node_attributes.write(host, mark, str(int(host.wall_clock())), timeout=CLUSTER_TIMEOUT_S)
    try:
        yield
    finally:
        # Only a mark has the timer look for a job that libvirt did not end. It removes one that stays, too.
        with contextlib.suppress(CommandError):
            backup_job.end_dead_jobs(host)
            node_attributes.write(host, mark, "", timeout=CLUSTER_TIMEOUT_S)


@contextlib.contextmanager
def only_work(host: Host, subject: str, *, wait_s: float = 0.0) -> Iterator[None]:
    """Keep this node from other work on backups for as long as the context lasts. Raises UserError if there is some."""
    with lock.try_to_hold(host, BACKUP_LOCK.path, timeout=wait_s) as is_free:
        if not is_free:
            raise UserError(
                about(subject, "this node has other backup work"),
                "try again after it",
                "see " + advise("kvmha backup status"),
            )
        yield


def is_idle(host: Host) -> bool:
    """Tell whether this node makes no backup."""
    with lock.try_to_hold(host, BACKUP_LOCK.path) as is_free:
        return is_free


def end_dead_work(host: Host) -> bool:
    """Tell the same, and if so end the backups whose processes died. Raises CommandError."""
    with lock.try_to_hold(host, BACKUP_LOCK.path) as is_free:
        if is_free:
            _remove_old_marks(host)
        return is_free


def list_marks(host: Host, root: cib.Element) -> list[str]:
    """Return the names of this node's marks in a CIB."""
    names = node_status.transient_attributes(root).get(own_name(host), {})
    return [name for name in names if name.startswith(RUNNING_BACKUP.place)]


def _remove_old_marks(host: Host) -> None:
    """End the backups whose processes died, and remove their marks; those stay if libvirt does not answer."""
    marks = list_marks(host, LiveCluster(host, timeout=CLUSTER_TIMEOUT_S).root)
    try:
        if marks:
            backup_job.end_dead_jobs(host)
    except LibvirtError:
        return
    for name in marks:
        node_attributes.write(host, RUNNING_BACKUP.replace(place=name), "", timeout=CLUSTER_TIMEOUT_S)
