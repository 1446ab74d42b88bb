"""Server rooms: which nodes are lost together, and whether the others go on.

"Room" alone is free capacity everywhere else. Invariant: a device that switches a node's power is in that node's
server room, and is lost with it.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy import quorum
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery.failover import FailureEvent, quorum_settings
from kvmha.record import Record

# The node attributes with the server room of that node, and with that of the quorum device.
ATTRIBUTE = "server-room"
DEVICE_ATTRIBUTE = "quorum-device-room"

FENCING_REMEDY = "add sbd as the last fencing level: on a disk at a third place, or by watchdog with a quorum device"


class ServerRooms(Record):
    """Where the nodes stand."""

    nodes: Mapping[str, tuple[str, ...]] = {}
    """By server room; empty unless there are at least two."""
    device: str = ""
    """The server room of the quorum device; empty for a third place."""

    def of_node(self, name: str) -> str:
        """Return a node's server room; empty if it has none."""
        return next((room for room, nodes in self.nodes.items() if name in nodes), "")

    def describe(self, room: str) -> str:
        """Return a server room with its nodes."""
        return f"server room {room} ({', '.join(self.nodes[room])})"


def parse_rooms(attributes: Mapping[str, Mapping[str, str]]) -> ServerRooms:
    """Return the server rooms that the attributes of the nodes name."""
    rooms = {node: own[ATTRIBUTE] for node, own in sorted(attributes.items()) if own.get(ATTRIBUTE)}
    names = sorted(set(rooms.values()))
    if len(names) < 2:
        return ServerRooms()
    return ServerRooms(
        nodes={name: tuple(node for node, room in rooms.items() if room == name) for name in names},
        device=max(own.get(DEVICE_ATTRIBUTE, "") for own in attributes.values()),
    )


def find_rooms(snapshot: ClusterSnapshot) -> ServerRooms:
    """Return the server rooms of a cluster."""
    return parse_rooms({node.name: node.attributes for node in snapshot.members})


def make_loss(rooms: ServerRooms, room: str) -> FailureEvent:
    """Return the loss of a server room: of its nodes, their fence devices, and the quorum device if it is there."""
    nodes = rooms.nodes[room]
    return FailureEvent(dead=nodes, without_devices=nodes, device_alive=rooms.device != room)


def judge_rest(settings: quorum.QuorumSettings, rooms: ServerRooms, room: str) -> quorum.PartVerdict:
    """Return whether a whole cluster keeps quorum without a server room."""
    rest = [voter.name for voter in settings.voters if voter.name not in rooms.nodes[room]]
    return quorum.judge_split(settings, [rest], device_alive=rooms.device != room).parts[0]


def list_dispensable(snapshot: ClusterSnapshot) -> dict[str, tuple[str, ...]]:
    """Return the server rooms, with their nodes, without which the cluster keeps quorum while nothing else fails."""
    rooms = find_rooms(snapshot)
    return {
        room: nodes
        for room, nodes in rooms.nodes.items()
        if judge_rest(quorum_settings(snapshot)[0], rooms, room).part.is_quorate
    }
