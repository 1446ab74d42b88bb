"""The Primary role of a replica that has no DRBDPrimary: a guest or a command holds it while it uses the device.

The promotion, the demotion and the time with two primaries are those of DRBDPrimary, with all its guards.

Invariant: a replica is never promoted here without its mark, and the mark goes only after the demotion. A marked
replica is in use while its device is open, or while a process has its lock; whoever finds it unused demotes it. The
clone's monitor looks too, so nothing stays promoted for a process that was killed.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.ocf.env import OcfEnv
from kvmha.resources.drbd import demote, dual_primary, held_mark, openers, promote, replica_state
from kvmha.resources.drbd.params import PARAMS
from kvmha.resources.drbd.primary import DRBDPrimary

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.policy.replica import Replica

LIMIT = 60.0
"""Seconds for a promotion or a demotion that no action of the cluster bounds."""

CLOSE_LIMIT = 3.0
"""Seconds for a device to be closed by what opens it for a moment: udev reads each device that was written."""

POLL = 0.2


def lock_path(resource: str) -> str:
    """Return the file whose shared lock keeps a replica promoted while its device is closed."""
    return f"{replica_state.LOCKS}/{resource}.held"


@contextlib.contextmanager
def hold(host: Host, resource: str) -> Iterator[None]:
    """Have a replica promoted here for a command, and demote it afterwards unless a guest has opened it.

    One that something else has promoted, such as a DRBDPrimary, is left to that.
    Raises OcfError, CommandError, OSError.
    """
    role = HeldRole(host, resource)
    try:
        with role.locked():
            replica = role.read_replica()
            if replica is None or not replica.is_promoted or held_mark.is_marked(host, resource):
                role.promote()
            yield
    finally:
        HeldRole(host, resource).release()


class HeldRole(DRBDPrimary):
    """One action on the Primary role, with the parameters of the replica's clone. Methods raise as those of agents."""

    params = tuple(param for param in PARAMS if param.name in ("drbd_resource", *replica_state.SETTINGS))

    def __init__(self, host: Host, resource: str, env: OcfEnv | None = None, *, timeout: float = LIMIT) -> None:
        """``env`` is that of the guest's action."""
        params = {**replica_state.read_settings(host, resource), "drbd_resource": resource}
        super().__init__((env or OcfEnv(action="start", instance=resource)).replace(params=params, meta={}), host)
        self.deadline = self.started_at + timeout

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keep the replica from being demoted."""
        lock = self.host.lock(lock_path(self.resource), timeout=self.time_left() / 2, is_shared=True)
        if lock is None:
            raise OcfError(codes.ERR_GENERIC, f"{self.resource}: cannot promote: its demotion has not ended")
        try:
            yield
        finally:
            self.host.unlock(lock)

    def promote(self) -> None:
        """Promote the replica, under its lock. A command on a peer gets half of the time to let go of it."""
        held_mark.write(self.host, self.resource)
        dual_primary.close(self, now=True)
        promote.promote_replica(self, peer_patience=self.time_left() / 2)
        held_mark.try_to_publish(self, self.resource)

    def promote_as_target(self) -> None:
        """Promote the replica beside the source of a migration, under its lock."""
        held_mark.write(self.host, self.resource)
        # First: if the two lose each other from now on, the source has to know that this node may write.
        held_mark.publish(self.host, self.resource)
        self.migrate_from()

    def take_over(self) -> bool:
        """Tell whether the replica is promoted, and hold its role from now on if it is."""
        replica = self.read_replica()
        if replica is None or not replica.is_promoted:
            return False
        held_mark.write(self.host, self.resource)
        held_mark.try_to_publish(self, self.resource)
        return True

    def watch(self, replica: Replica) -> None:
        """Do a monitor's work for a marked replica that is probed or suspended, or whose last opener has gone."""
        if self.env.is_probe:
            if replica.is_promoted:
                # The cluster forgets a node's attributes when Pacemaker stops there.
                held_mark.try_to_publish(self, self.resource)
        elif "fencing" in replica.suspended:
            self.resume_io(replica)
        descriptor = openers.find_descriptor(self.host, replica)
        if descriptor:
            self._note_opener(descriptor)
        elif replica.suspended == "no" and not dual_primary.awaits_guest(self.host, self.resource):
            self.release(wait=0.0)

    def release(self, *, wait: float = CLOSE_LIMIT) -> None:
        """Demote a marked replica unless it is in use. A failure is logged: the monitor tries again."""
        if not held_mark.is_marked(self.host, self.resource):
            return
        try:
            lock = self.host.lock(lock_path(self.resource), timeout=0.0)
            if lock is not None:
                try:
                    self._release(min(wait, self.time_left() / 2))
                finally:
                    self.host.unlock(lock)
        except (OcfError, CommandError, OSError) as error:
            self._warn(f"stays promoted: {error}")

    def _release(self, wait: float) -> None:
        replica = self.read_replica()
        if replica is not None and replica.is_promoted:
            for _ in self.host.poll(wait, POLL):
                opened_by = openers.describe_openers(self, replica)
                if not opened_by:
                    break
                if openers.has_guest(self.host, replica):
                    return
                # The command that has begun them no longer holds the replica.
                openers.end_copies(self, replica)
            else:
                if wait:
                    self._warn(f"stays promoted until it is closed: {opened_by}")
                return
            demote.demote_replica(self, reserve=max(self.time_left() - CLOSE_LIMIT, 0.0))
        dual_primary.close(self, now=True)
        held_mark.remove(self.host, self.resource)

    def _note_opener(self, descriptor: str) -> None:
        with contextlib.suppress(OSError, OcfError), self.locked():
            if held_mark.is_marked(self.host, self.resource):
                held_mark.write(self.host, self.resource, descriptor)

    def _warn(self, text: str) -> None:
        self.report.log(f"{self.resource}: {text}", warning=True)
