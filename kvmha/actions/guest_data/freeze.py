"""Freeze a guest's file systems through its guest agent, for a backup, a snapshot or a clone."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from kvmha.alert import frozen_guest
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.store.files import FREEZE_LOCKS
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.backup import GuestBackup, thaw_later_argv
from kvmha.tools.systemd import systemctl

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription

FREEZE_LIMIT = 4
"""Seconds after which a guest's file systems are let go whatever happens; that takes up to one more."""

LOCK_TIMEOUT_S = 30.0
SYSTEMD_TIMEOUT_S = 10.0


def has_agent(libvirt: GuestBackup, guest: GuestIdentity) -> bool:
    """Tell whether the guest agent is connected."""
    return has_connected_agent(libvirt.live_definition(guest) or "")


def may_freeze(description: ClusterDescription | None, guest: str) -> bool:
    """Tell whether the guest's field backup.freeze allows it."""
    guests = description.guests if description is not None else ()
    return all(own.backup.freeze for own in guests if own.name == guest and own.backup is not None)


def thaw_unit_argv(unit: str, uri: str, guest: GuestIdentity, seconds: int) -> tuple[str, ...]:
    """Return the command for a unit of systemd that thaws a guest after some seconds, and goes on until it answers."""
    options = ("--description=Thaw a guest", "--property=TimeoutStopSec=1", "--property=StandardError=null")
    return systemctl.transient_argv(unit, *options, *_thaw_argv(uri, guest, seconds))


def _thaw_argv(uri: str, guest: GuestIdentity, seconds: int) -> tuple[str, ...]:
    return thaw_later_argv(uri, guest.uuid, seconds, frozen_guest.alert_argv(guest.label))


class FrozenGuest:
    """A context in which the guest's file systems are held still, for at most 5 s whatever happens to us."""

    was_frozen = False

    def __init__(self, host: Host, libvirt: GuestBackup, guest: GuestIdentity, uri: str) -> None:
        self._host = host
        self._libvirt = libvirt
        self._guest = guest
        self._uri = uri
        self._count: int | None = None
        self._since = 0.0

    @property
    def is_held(self) -> bool:
        """Within the context: whether file systems are frozen, and stay so for another second."""
        return bool(self._count) and self._host.now() < self._since + FREEZE_LIMIT - 1

    def __enter__(self) -> None:
        # A backup and a snapshot may be due at the same time, and one would thaw what the other has frozen.
        self._lock = self._host.lock(f"{FREEZE_LOCKS.path}/{self._guest.uuid}", timeout=LOCK_TIMEOUT_S)
        self._since = self._host.now()
        self._timer = self._host.start(*_thaw_argv(self._uri, self._guest, FREEZE_LIMIT), log="/dev/null")
        with contextlib.suppress(LibvirtError):
            self._count = self._libvirt.freeze(self._guest)

    def __exit__(self, *_error: object) -> None:
        try:
            thawed = self._libvirt.thaw(self._guest)
        except LibvirtError:
            self._detach_timer()
            return
        finally:
            self._host.unlock(self._lock)
        self._host.end(self._timer)
        # The timer may have been faster, and the disks are then from after it. The agent freezes none of a file system
        # that cannot be frozen, such as ZFS, and reports no error.
        self.was_frozen = bool(self._count) and thawed > 0

    def _detach_timer(self) -> None:
        """Have a unit of its own go on until the agent answers: systemd kills what a scheduled backup leaves behind."""
        argv = thaw_unit_argv(f"kvmha-thaw-{self._guest.uuid}", self._uri, self._guest, 0)
        with contextlib.suppress(CommandError):
            self._host.run(*argv, timeout=SYSTEMD_TIMEOUT_S)
            self._host.end(self._timer)
