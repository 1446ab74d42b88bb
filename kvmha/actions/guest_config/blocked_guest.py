"""Free a guest that a failed migration has blocked (on-fail=block), and keep it out of the same migration.

Invariant: the source is probed last, as that ends the block, and only if the probes have found the guest once at most.
"""

from __future__ import annotations

import functools

from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.policy.cluster.scheduler_plan import PlannedChange
from kvmha.tools.pacemaker import cib, crm_resource, crm_simulate, node_clocks, probes
from kvmha.tools.pacemaker.cib import Document, Element, move_constraint, simulated_events, stay_constraint
from kvmha.tools.pacemaker.crm_mon import ResourceStatus


def find_source(root: Element, seen: ResourceStatus | None) -> str:
    """Return the node from which a guest has failed to migrate, if that and nothing else blocks it."""
    if seen is None or not seen.is_blocked or seen.pending:
        return ""
    failed = move_constraint.failed_operations(root, seen.name)
    if any(each.operation == "stop" for each in failed):
        return ""
    return next((each.node for each in failed if each.operation == "migrate_to" and each.node in seen.nodes), "")


def predict_departure(host: Host, root: Element, name: str) -> PlannedChange | None:
    """Return how the scheduler would take a guest from its node, if it would. Raises CommandError."""
    changes = crm_simulate.simulate(host, cib.format_tree(root)).disruptions(name)
    return next((change for change in changes if change.action in ("migrate", "move", "stop")), None)


class BlockedGuest:
    """Such a guest, under the claim of its caller. Methods raise CommandError."""

    def __init__(self, host: Host, live: Document, name: str, source: str) -> None:
        self._host = host
        self._live = live
        self._name = name
        self._source = source

    def predict(self, *, stays: bool = False, without_standby: bool = False) -> PlannedChange | None:
        """Return how the guest would leave its node once it is free, and no command moves it."""
        root = self._live.copy_tree()
        move_constraint.remove(root, self._name)
        simulated_events.forget_failed_migration(root, self._source, self._name)
        if stays:
            self._add_stay(root)
        if without_standby:
            simulated_events.set_standby(root, self._source, is_standby=False)
        return predict_departure(self._host, root, self._name)

    def free(self, *, is_gone: bool = False) -> None:
        """End the block and a dead command's move. The guest stays on its node if a constraint can do that."""
        stays = not is_gone and self.predict() is not None and self.predict(stays=True) is None

        def prepare(root: Element) -> None:
            # The move's on-fail=block has to outlast the failure.
            move_constraint.zero_scores(root, self._name)
            if stays:
                self._add_stay(root)

        LiveCluster(self._host).edit(prepare)
        if self.end_block(is_gone=is_gone):
            LiveCluster(self._host).edit(functools.partial(move_constraint.remove, resource=self._name))

    def end_block(self, *, is_gone: bool = False) -> bool:
        """Have all nodes probe the guest; False if it is shut down instead, as its node is shutting down.

        ``is_gone``: the source has no process of it, so another node may.
        """
        status = LiveCluster(self._host).status
        if any(node.name == self._source and node.is_shutting_down for node in status.nodes):
            self.shut_down()
            return False
        usable = (node for node in status.nodes if node.is_online and not node.is_guest and not node.is_maintenance)
        for node in (node.name for node in usable if node.name != self._source):
            if probes.probe(self._host, self._name, node) not in probes.ABSENT and not is_gone:
                raise probes.copy_error(self._name, node)
        crm_resource.refuse_leaving_node(self._host, self._source)
        probes.probe(self._host, self._name, self._source)
        return True

    def shut_down(self) -> None:
        """Have the cluster stop the guest on both nodes, and start it wherever it may run."""
        LiveCluster(self._host).edit(self.lift_block)

    def lift_block(self, root: Element) -> None:
        """Do the same within an edit."""
        move_constraint.lift_block(root, self._name, self._source, now=int(node_clocks.read_latest(self._host)))

    def _add_stay(self, root: Element) -> None:
        stay_constraint.add(root, self._name, self._source, now=node_clocks.read_latest(self._host))
