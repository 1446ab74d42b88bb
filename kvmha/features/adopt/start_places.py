"""Where the cluster may start a resource, and what it brings to a node only before that start."""

from __future__ import annotations

from kvmha.cluster.state import guest_processes
from kvmha.cluster.state.constraints import ConstraintReader
from kvmha.policy.cluster.cluster_snapshot import INFINITY, add_scores
from kvmha.tools.pacemaker import cib, cluster_mounts
from kvmha.tools.pacemaker.cib import is_true, node_status
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

DEVICE_AGENTS = ("LVM", "LVM-activate", "drbd", "DRBD")


class StartPlaces:
    """The answers for one CIB and the status that goes with it."""

    def __init__(self, text: str, status: ClusterStatus) -> None:
        root = cib.parse_tree(text)
        self._live = cib.parse(text)
        self._status = status
        self._mounts = cluster_mounts.read(root.find("configuration"))
        transient = node_status.transient_attributes(root)
        permanent = {node.name: node.attributes for node in self._live.nodes}
        self._nodes = {
            node.name: {**permanent.get(node.name, {}), **transient.get(node.name, {})}
            for node in status.nodes
            if not node.is_guest
        }
        reader = ConstraintReader(self._live, self._nodes)
        self._locations = [location for location in reader.preferences() if location.role in ("", "Started")]
        self._colocations = [pair for pair in reader.pairings() if pair.score >= INFINITY]

    def is_online(self, node: str) -> bool:
        """Tell whether a node is a member of the cluster now."""
        state = self._status.node(node)
        return state is not None and state.is_online

    def list_active(self, resource: str) -> list[str]:
        """Return the nodes on which a resource runs."""
        return [node for node, _role in guest_processes.resource_states(self._status, [resource])[resource].nodes]

    def list_nodes(self, resource: str) -> list[str]:
        """Return the nodes on which a resource runs, and then the others that its constraints allow."""
        companions = self._list_companions(resource)
        allowed = [node for node in self._nodes if all(self._is_allowed(name, node) for name in companions)]
        return list(dict.fromkeys((*self.list_active(resource), *allowed)))

    def list_awaited(self, resource: str, node: str) -> list[str]:
        """Return the folders that other resources may fill before a start on a node; / if they may bring anything."""
        if node in self.list_active(resource):
            return []
        is_tied = any(name in self._mounts.tied for name in self._list_companions(resource))
        folders = set()
        for other in map(self._live.effective, self._live.primitives()):
            kind = other.agent.rpartition(":")[2]
            if node in self.list_active(other.id):
                continue
            if kind == "Filesystem":
                folders.add(other.params.get("directory", ""))
            elif kind in DEVICE_AGENTS:
                folders.add("/dev")
            elif (
                is_tied and kind not in cluster_mounts.KNOWN and not other.agent.startswith(("stonith:", "ocf:kvmha:"))
            ):
                return ["/"]
        return sorted(folders - {""})

    def _list_companions(self, resource: str) -> list[str]:
        """Return a resource and all that must run on its node, by groups and colocations."""
        pairs = [(pair.resource, pair.with_resource) for pair in self._colocations]
        for group in (entry for entry in self._live.walk() if entry.kind == "group"):
            pairs += [(later.id, earlier.id) for earlier, later in zip(group.children, group.children[1:])]
        companions = [resource]
        while more := {needed for name, needed in pairs if name in companions and needed not in companions}:
            companions += sorted(more)
        return companions

    def _is_allowed(self, resource: str, node: str) -> bool:
        scores = [entry.score for entry in self._locations if entry.resource == resource and entry.node == node]
        return add_scores(*scores) >= 0 if scores else is_true(self._live.properties.get("symmetric-cluster", "true"))
