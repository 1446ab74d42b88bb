"""ocf:kvmha:DRBDPrimary, the Primary role of a DRBD resource, which follows the guest that writes to it.

The device is up on every node with a replica: that is ocf:kvmha:DRBD, as a plain clone. This resource runs on one node,
and DRBD is promoted there. Because it can migrate, Pacemaker itself starts and ends the time in which two nodes may
write: migrate_to and migrate_from come before the guest's, and the stop on the source comes after the guest's.

Invariant: stop returns 0 only if DRBD is not promoted on this node, or if the role is held from then on
(``held_role``): this resource has left the configuration, or the device cannot be closed before a fencing. Two
primaries are allowed only from migrate_to to the stop, or to the monitor that finds the permission left behind.
"""

from __future__ import annotations

from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import Agent, OcfError
from kvmha.ocf.spec import Action
from kvmha.policy.replica import dual_primary_mark
from kvmha.resources.drbd import replica_state
from kvmha.resources.drbd.params import PARAMS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.replica import Replica

SHARED_PARAMETERS = ("drbd_resource", "drbdconf", "node_map", "stale_data_guard", "force_demote")
"""The parameters that this agent shares with ocf:kvmha:DRBD."""


class DRBDPrimary(Agent):
    """The agent: a table, and one method for each action."""

    name = "DRBDPrimary"
    shortdesc = "Holds the Primary role of a DRBD resource where its guest runs"
    longdesc = """
    Promotes a DRBD resource on the one node where its guest runs, and lets the guest move live: for the time of the
    move DRBD may be promoted on both nodes, and on no third one.

    The device is brought up by ocf:kvmha:DRBD as a clone that is not promotable. Colocate this resource with the clone
    and order it after the clone, and colocate the guest with this resource and order it after this resource, all
    with score INFINITY and symmetrically. Two location rules keep it to replicas whose data are current: one with the
    score-attribute drbd-promotion-score-RESOURCE, and one with -INFINITY where that attribute is not defined. Set
    allow-migrate=true.
    """
    params = tuple(param for param in PARAMS if param.name in SHARED_PARAMETERS)
    actions = (
        Action(name="start", timeout=90),
        Action(name="stop", timeout=90),
        Action(name="monitor", timeout=20, interval=10, depth=0),
        Action(name="migrate_to", timeout=60),
        Action(name="migrate_from", timeout=90),
        Action(name="reload-agent", timeout=20),
        Action(name="validate-all", timeout=20),
        Action(name="meta-data", timeout=5),
    )

    # ----------------------------------------------------------------- actions

    def monitor(self) -> int:
        """Tell whether DRBD is promoted here."""
        if self.host.exists(dual_primary_mark(self.resource)) and not self.env.is_probe:
            from kvmha.resources.drbd import dual_primary

            dual_primary.close(self)
        try:
            replica = self.read_replica()
        except CommandTimeout as error:
            if not state_file.read(self.host, replica_state.STATE_FILE, self.resource).get("fencing"):
                raise
            return self.degraded(f"{self.resource}: no answer since its I/O began to wait for a fencing: {error}")
        if replica is None or not replica.is_promoted:
            return codes.NOT_RUNNING
        if self.env.is_probe:
            self._end_hold()
        elif replica.waits_for_fencing:
            from kvmha.resources.drbd import late_resume

            late_resume.resume_io(self, replica)
        if replica.fails_io:
            raise OcfError(codes.ERR_GENERIC, f"{self.resource}: all I/O fails since it was demoted by force")
        return codes.SUCCESS

    def start(self) -> int:
        """Promote DRBD here, if no other node may hold newer data or write."""
        from kvmha.resources.drbd import dual_primary, promote

        self._end_hold()
        dual_primary.close(self, now=True)
        promote.promote_replica(self)
        return codes.SUCCESS

    def _end_hold(self) -> None:
        """Take the role over from a guest or a command that holds it, whose end would demote the replica."""
        from kvmha.resources.drbd import held_mark

        if not held_mark.is_marked(self.host, self.resource):
            return
        lock = self.host.lock(held_mark.lock_path(self.resource), timeout=self.time_left() / 3, is_shared=True)
        try:
            held_mark.remove(self, self.resource)
        except CommandError as error:
            self.report.log(f"{self.resource}: is still held by a guest or a command: {error}", warning=True)
        finally:
            self.host.unlock(lock)

    def stop(self) -> int:
        """Demote DRBD here, and check that it is demoted; then allow one primary only."""
        from kvmha.resources.drbd import demote, dual_primary, held_mark

        replica = self.read_replica()
        if (
            replica is not None
            and replica.is_promoted
            and (self._is_frozen_open(replica) or self._is_replaced(replica))
        ):
            held_mark.write(self.host, self.resource)
            held_mark.try_to_publish(self, self.resource)
            return codes.SUCCESS
        if replica is not None:
            demote.demote_replica(self)
        dual_primary.close(self, now=True)
        return codes.SUCCESS

    def _is_frozen_open(self, replica: Replica) -> bool:
        """Tell whether only the fencing of a lost node can close the device: a killed QEMU waits for its writes."""
        from kvmha.resources.drbd import cluster_nodes, demote

        if not replica.waits_for_fencing or not demote.set_secondary(self, replica):
            return False
        stored_values = state_file.read(self.host, replica_state.STATE_FILE, self.resource)
        named = replica_state.with_peer_names(replica, stored_values)
        return cluster_nodes.awaits_fencing(named, cluster_nodes.gather_nodes(self, self.resource))

    def _is_replaced(self, replica: Replica) -> bool:
        """Tell whether this resource has left the configuration, and the role stays with whatever has it open."""
        from kvmha.resources.drbd import held_mark, openers
        from kvmha.tools.pacemaker import promotion_constraints

        if not held_mark.is_marked(self.host, self.resource) and not openers.describe_openers(self, replica):
            return False
        for _ in self.host.poll(self.time_left() / 2, 1.0):
            try:
                holder = promotion_constraints.read(self.host, self.resource, timeout=self.time_left() / 2).holder
            except (CommandError, ValueError):
                continue
            return holder is not None and holder.is_held
        return False

    def migrate_to(self) -> int:
        """Allow two primaries on the source of the migration."""
        from kvmha.resources.drbd import dual_primary

        if not self.env.migrate_target:
            raise OcfError(codes.ERR_ARGS, "migrate_to: no target given (only Pacemaker calls this action)")
        dual_primary.open_for_target(self, self.env.migrate_target)
        return codes.SUCCESS

    def migrate_from(self) -> int:
        """Promote DRBD on the target of the migration, beside its source."""
        if not self.env.migrate_source:
            raise OcfError(codes.ERR_ARGS, "migrate_from: no source given (only Pacemaker calls this action)")
        replica = self.read_replica()
        if replica is None or not replica.is_promoted:
            self.promote_beside(self.env.migrate_source)
        return codes.SUCCESS

    def promote_beside(self, node: str) -> None:
        """Allow two primaries, and promote DRBD beside the source of a migration. Raises OcfError."""
        from kvmha.resources.drbd import dual_primary, promote

        source = dual_primary.open_for_source(self, node)
        try:
            # A monitor that started a moment earlier, on either node, may revoke what was allowed just now.
            promote.promote_replica(self, beside=source, allow=lambda: dual_primary.open_for_source(self, node))
        except OcfError:
            dual_primary.close(self, now=True)
            raise

    def validate_all(self) -> int:
        """Check that DRBD's tools are there."""
        for program in ("drbdsetup", "drbdadm"):
            if self.host.which(program) is None:
                raise OcfError(codes.ERR_INSTALLED, f"{program} is not installed (install drbd-utils)")
        return codes.SUCCESS

    def read_replica(self) -> Replica | None:
        """Return this node's replica, None if the resource is down. Raises CommandError if neither is known."""
        return replica_state.read_replica(self, self.resource)

    @property
    def resource(self) -> str:
        """DRBD's name of the resource."""
        return replica_state.resource_name(self)
