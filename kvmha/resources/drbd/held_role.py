"""The Primary role of a replica in a plain clone: a guest or a command holds it while it uses the device.

Such a replica has a *mark* (held_mark): a file here, and a node attribute that tells the other nodes. Its states are:

    free       no mark, Secondary
    held       marked, Primary              from ``promote``; ``release`` leads back to free once the device is closed
    migrating  held, two primaries allowed  from ``allow_target``, on the source of a live migration

While the source is migrating, the target goes from free to held by ``promote_as_target``. The node that ends up without
the guest is released: the source after a success, the target after a failure. Then the source is held again
(``take_back``). A node that has lost its peer, and whose guest is on that peer, is released by ``step_down``.

Invariant: a replica is never promoted here without its mark, and the mark goes only after the demotion. A marked
replica is in use while its device is open, or while a process has its lock; whoever finds it unused demotes it. The
clone's monitor looks too, so nothing stays promoted for a process that was killed. Beside a promoted peer only an
arriving guest gets the device, and only while migrate_to runs on that peer.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import Agent, OcfError
from kvmha.ocf.env import OcfEnv
from kvmha.policy.drbd.dual_primary_rules import SOURCE, TARGET, has_promoted_peer
from kvmha.policy.drbd.peer_data import is_left_behind
from kvmha.policy.drbd.promotion_steps import PromotionProgress
from kvmha.resources.drbd import (
    cluster_nodes,
    demote,
    dual_primary,
    held_mark,
    migrating_guest,
    openers,
    peer_data_store,
    promote,
    replica_state,
)
from kvmha.resources.drbd.held_mark import lock_path
from kvmha.resources.drbd.params import PARAMS
from kvmha.tools.linux import run_space

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.ocf.report import Report
    from kvmha.policy.drbd.replica import Replica

LIMIT = 60.0
"""Seconds for a promotion or a demotion that no action of the cluster bounds."""

STEP_DOWN_LIMIT = 20.0
"""Seconds for one attempt to step down."""

CLOSE_LIMIT = 3.0
"""Seconds for a device to be closed by what opens it for a moment: udev reads each device that was written."""

LOCK_LIMIT = 1.0
"""Seconds for a monitor to let go of the lock."""

ATTRIBUTE_LIMIT = 5.0
"""Seconds for an attribute to arrive from another node."""

POLL = 0.2


@contextlib.contextmanager
def hold(host: Host, resource: str) -> Iterator[None]:
    """Have a replica promoted here for a command, and demote it afterwards unless a guest has opened it.

    One that something else has promoted, such as a promotable clone, is left to that.
    Raises OcfError, CommandError, OSError.
    """
    role = HeldRole(host, resource)
    run_space.try_to_make_writable(role.host, role.report.log, timeout=role.time_left() / 4)
    try:
        with role.locked():
            replica = role.read_replica()
            if replica is None or not replica.is_promoted or held_mark.is_marked(host, resource):
                role.promote()
            yield
    finally:
        HeldRole(host, resource).release()


def step_down(agent: Agent, resources: list[str]) -> None:
    """Demote suspended replicas for a lost peer that has their guests. A failure is logged."""
    for resource in resources:
        if timeout := min(STEP_DOWN_LIMIT, agent.time_left(1.0)):
            HeldRole(agent.host, resource, timeout=timeout).release(wait=0.0)


class HeldRole(Agent):
    """One action on the Primary role, with the parameters of the replica's clone. Methods raise as those of agents."""

    name = replica_state.HOLDER
    shortdesc = longdesc = ""
    params = tuple(param for param in PARAMS if param.name in ("drbd_resource", *replica_state.SETTINGS))
    actions = ()

    def __init__(self, host: Host, resource: str, env: OcfEnv | None = None, *, timeout: float = LIMIT) -> None:
        """``env`` is that of the guest's action."""
        params = {**replica_state.read_settings(host, resource), "drbd_resource": resource}
        super().__init__((env or OcfEnv(action="start", instance=resource)).replace(params=params, meta={}), host)
        self.deadline = self.started_at + timeout

    @property
    def report(self) -> Report:
        """The log of this action, under the name of the replica's agent."""
        return super().report.replace(agent="DRBD")

    @property
    def resource(self) -> str:
        """DRBD's name of the resource."""
        return replica_state.resource_name(self)

    def read_replica(self) -> Replica | None:
        """Return this node's replica, None if the resource is down. Raises CommandError if neither is known."""
        return replica_state.read_replica(self, self.resource)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keep the replica from being demoted."""
        with self._lock(lock_path(self.resource), self.time_left() / 2, is_shared=True) as is_locked:
            if not is_locked:
                raise OcfError(codes.ERR_GENERIC, f"{self.resource}: cannot promote: its demotion has not ended")
            yield

    # ---------------------------------------------------------------- promotion

    def check(self) -> None:
        """Raise as ``promote`` would for a peer that may have newer data, and change nothing."""
        promote.Promotion(self, PromotionProgress()).wait_until_allowed()

    def promote(self) -> None:
        """Promote the replica, under its lock. A command on a peer gets half of the time to let go of it."""
        held_mark.write(self.host, self.resource)
        dual_primary.close(self, now=True)
        replica: Replica | None = promote.promote_replica(self, patience_s=self.time_left() / 2).replica
        self._publish()
        # A migration may have left both nodes promoted, and DRBD then refuses nothing.
        for _ in self.host.poll(self.time_left() / 2, POLL):
            if replica is None or not has_promoted_peer(replica):
                return
            replica = self.read_replica()
        raise OcfError(codes.ERR_GENERIC, f"{self.resource}: cannot be used here: another node is promoted too")

    def take_over(self) -> None:
        """Hold the role from now on, if the replica is promoted."""
        replica = self.read_replica()
        if replica is not None and replica.is_promoted:
            with self.locked():
                held_mark.write(self.host, self.resource)
                self._publish()

    def _publish(self) -> bool:
        """Tell the cluster that the replica is not migrating, under its lock; False if that fails or is not so."""
        with self._lock(self._migration_lock, 0.0, is_shared=True) as is_over:
            if not is_over or not held_mark.is_marked(self.host, self.resource):
                return is_over
            return held_mark.try_to_publish(self, self.resource)

    # ---------------------------------------------------------------- migration

    @contextlib.contextmanager
    def migrating(self) -> Iterator[None]:
        """Show on the source that migrate_to runs. The lock ends with the process, which the monitor then sees."""
        with self._lock(self._migration_lock, self.time_left() / 2) as is_locked:
            if not is_locked:
                raise OcfError(codes.ERR_GENERIC, f"{self.resource}: an earlier migration has not ended")
            yield

    def allow_target(self) -> None:
        """Allow two primaries on the source, and let the target promote; within ``migrating``."""
        self._wait_for_single_opener()
        dual_primary.open_for_target(self, self.env.migrate_target)
        with self.locked():
            held_mark.write(self.host, self.resource)
            held_mark.publish(self, self.resource, held_mark.MIGRATING)

    def _wait_for_single_opener(self) -> None:
        """Raise OcfError if more than the guest has the device open: this node would stay promoted after it."""
        replica = self.read_replica()
        if replica is None:
            return
        for _ in self.host.poll(min(CLOSE_LIMIT, self.time_left() / 4), POLL):
            if all(len(openers.find_openers(self.host, minor)) <= 1 for minor in replica.minors):
                return
        reason = f"{self.resource}: cannot allow two primaries: {openers.describe_openers(self, replica)}"
        raise OcfError(codes.ERR_GENERIC, reason)

    def promote_as_target(self) -> None:
        """Promote the replica beside the source of a migration, under its lock; one that is promoted is judged too."""
        source = self.env.migrate_source
        # The guest's mark outlasts its migration.
        tries = self.host.poll(min(ATTRIBUTE_LIMIT, self.time_left() / 4), POLL)
        if not any(cluster_nodes.query_held(self, self.resource).get(source) == held_mark.MIGRATING for _ in tries):
            reason = f"{self.resource}: the cluster is not migrating its guest (use kvmha migrate)"
            raise OcfError(codes.ERR_GENERIC, reason)
        held_mark.write(self.host, self.resource)
        # First: if the two lose each other from now on, the source has to know that this node may write.
        held_mark.publish(self, self.resource)
        self.promote_beside_source()

    def promote_beside_source(self) -> None:
        """Allow two primaries, and promote the replica beside the source of a migration."""
        source = dual_primary.open_for_source(self, self.env.migrate_source)
        try:
            promote.promote_replica(self, source=source)
        except OcfError:
            dual_primary.close(self, now=True)
            raise

    def take_back(self, wait: float) -> None:
        """Leave one primary after a migration that has failed, on whichever node the guest is; on the source."""
        self.release(wait=0.0)
        with self.locked():
            if not self._publish():
                # The monitor tries again while two primaries are allowed.
                return
        for _ in self.host.poll(min(wait, self.time_left() / 2), POLL):
            replica = self.read_replica()
            if replica is None or not replica.is_promoted or not has_promoted_peer(replica):
                break
        dual_primary.close(self, now=True)

    def _end_dead_migration(self) -> None:
        """Take back on the source what a migrate_to that no longer runs has allowed."""
        with self.locked(), self._lock(self._migration_lock, 0.0, is_shared=True) as is_over:
            if is_over and self._publish():
                dual_primary.close(self, now=True)

    def _is_migration_over(self) -> bool:
        """Tell on the target whether the source says that its migration is over; False if that is not known."""
        try:
            values = list(cluster_nodes.query_held(self, self.resource).values())
        except CommandError:
            return False
        return len(values) > 1 and held_mark.MIGRATING not in values

    @property
    def _migration_lock(self) -> str:
        return f"{replica_state.LOCKS}/{self.resource}.migration"

    # ------------------------------------------------------------------ monitor

    def watch(self, replica: Replica) -> str:
        """Do a monitor's work for a marked replica that is not simply in use; return what is wrong with it."""
        side = dual_primary.migration_side(self.host, self.resource)
        try:
            if side == SOURCE:
                self._end_dead_migration()
            # Over a path that is cut libvirt hears nothing of the end, and keeps the copy for hours.
            elif "absent" in migrating_guest.find_qemus(self.host, replica).values() and self._is_migration_over():
                migrating_guest.end_qemus(self, replica, "absent")
            descriptor = openers.find_descriptor(self.host, replica)
            if descriptor:
                self._record_opener(descriptor)
            elif self.env.is_probe and replica.is_promoted:
                with self.locked():
                    self._publish()
        except (OcfError, OSError) as error:
            self._warn(str(error))
            return ""
        # A replica that has stepped down stays suspended until it meets its peer.
        if not descriptor and (replica.suspended == "no" or not replica.is_promoted):
            self.release(wait=0.0, spares_target=True)
        if side != TARGET and has_promoted_peer(replica) and not openers.has_guest(self.host, replica):
            opened_by = openers.describe_openers(self, replica)
            return opened_by and f"stays promoted while another node is promoted too: {opened_by}"
        return ""

    def _record_opener(self, descriptor: str) -> None:
        """Spare the next monitors their work, once the attribute is written: it is lost when Pacemaker stops here."""
        with self.locked():
            if self._publish() and held_mark.is_marked(self.host, self.resource):
                held_mark.write(self.host, self.resource, descriptor)

    # ----------------------------------------------------------------- demotion

    def release(self, *, wait: float = CLOSE_LIMIT, spares_target: bool = False) -> None:
        """Demote a marked replica unless it is in use. A failure is logged: the monitor tries again.

        With ``spares_target`` it is in use also from libvirt's hook until the arriving QEMU has opened it.
        """
        if not held_mark.is_marked(self.host, self.resource):
            return
        wait = min(wait, self.time_left() / 3)
        try:
            with self._lock(lock_path(self.resource), min(wait, LOCK_LIMIT)) as is_free:
                if (
                    is_free
                    and held_mark.is_marked(self.host, self.resource)
                    and not (spares_target and self._awaits_guest())
                ):
                    self._release(wait)
        except (OcfError, CommandError, OSError) as error:
            self._warn(f"stays promoted: {error}")

    def _awaits_guest(self) -> bool:
        return dual_primary.awaits_guest(self.host, self.resource) and not self._is_migration_over()

    def _release(self, wait: float) -> None:
        replica = self.read_replica()
        if replica is not None:
            if not replica.is_promoted:
                demote.end_pending_promotion(self, replica)
            elif not self._wait_until_closed(replica, wait):
                return
            else:
                self._record_resting(replica)
            demote.demote_replica(self, reserve=max(self.time_left() - CLOSE_LIMIT, 0.0))
        dual_primary.close(self, now=True)
        held_mark.remove(self, self.resource)

    def _record_resting(self, replica: Replica) -> None:
        """Let a replica that went on alone be promoted again: a guest that crashes in a split brain has to start."""
        if any(map(is_left_behind, replica.peers)):
            with contextlib.suppress(OSError):
                account = peer_data_store.read(self.host, self.resource)
                peer_data_store.write(self.host, self.resource, account.replace(is_resting=True))

    def _wait_until_closed(self, replica: Replica, wait: float) -> bool:
        """Tell whether nothing has the device open; a guest is not waited for."""
        for _ in self.host.poll(wait, POLL):
            opened_by = openers.describe_openers(self, replica)
            if not opened_by:
                return True
            if openers.has_guest(self.host, replica):
                return False
            # The command that has begun them no longer holds the replica.
            openers.end_copies(self, replica)
        if wait:
            self._warn(f"stays promoted until it is closed: {opened_by}")
        return False

    @contextlib.contextmanager
    def _lock(self, path: str, timeout: float, *, is_shared: bool = False) -> Iterator[bool]:
        lock = None
        try:
            lock = self.host.lock(path, timeout=timeout, is_shared=is_shared)
            may_go_on = lock is not None
        except OSError:
            # /run cannot be written. DRBD itself demotes no device that is open.
            may_go_on = True
        try:
            yield may_go_on
        finally:
            self.host.unlock(lock)

    def _warn(self, text: str) -> None:
        self.report.log(f"{self.resource}: {text}", warning=True)
