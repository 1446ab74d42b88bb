"""What the loss of each server room would do now: to quorum, to fencing, and to the guests' places.

Invariant: a server room that has the majority by the cluster's design is named, and is no fault of the day, as long as
another one may be lost.
"""

from __future__ import annotations

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery import failover, server_rooms
from kvmha.policy.recovery.server_rooms import ServerRooms
from kvmha.policy.values.formats import format_list
from kvmha.problem import REDUCED, UNKNOWN, WELL, Level, Problem
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy

QUORUM_REMEDY = with_remedy("put a quorum device at a third place", advise("kvmha cluster check --live"))


class ServerRoomLoss(Record):
    """The loss of one server room."""

    server_room: str
    is_survived: bool | None
    """All guests come back by themselves; None where only unknown sizes speak against it."""
    is_by_design: bool = False
    """The others have no quorum without it, however well they are."""
    said: str = ""
    remedy: str = ""


def judge_losses(snapshot: ClusterSnapshot) -> tuple[ServerRoomLoss, ...]:
    """Return the loss of each server room; none where the nodes name none."""
    rooms = server_rooms.find_rooms(snapshot)
    if not rooms.nodes:
        return ()
    cluster = placement.cluster_from_snapshot(snapshot)
    return tuple(_judge_loss(snapshot, cluster, rooms, room) for room in rooms.nodes)


def make_points(snapshot: ClusterSnapshot) -> tuple[Problem, ...]:
    """Return the line of ``kvmha status``, if the nodes name their server rooms."""
    losses = judge_losses(snapshot)
    if not losses:
        return ()
    survived = format_list((loss.server_room for loss in losses if loss.is_survived), "or")
    good = f"all guests come back after the loss of server room {survived}" if survived else ""
    said = "; ".join(filter(None, (good, *(loss.said for loss in losses))))
    faults = [loss for loss in losses if not loss.is_survived and not loss.is_by_design]
    if all(loss.is_by_design for loss in losses):
        faults = list(losses)
    level: Level = WELL if not faults else UNKNOWN if all(loss.is_survived is None for loss in faults) else REDUCED
    point = Problem(code="server rooms", level=level, said=said)
    if faults:
        return (point.replace(remedy=faults[0].remedy),)
    needed = format_list((loss.server_room for loss in losses if not loss.is_survived), "or")
    return (point.replace(summary=f"{survived} may be lost" + (f", but not {needed}" if needed else "")),)


def _judge_loss(
    snapshot: ClusterSnapshot, cluster: placement.PlacementCluster, rooms: ServerRooms, room: str
) -> ServerRoomLoss:
    loss = ServerRoomLoss(server_room=room, is_survived=False)
    without = f"without {rooms.describe(room)}"
    details = advise(("kvmha", "whatif", "lose-room", room), "shows what would happen")
    if room not in cluster.server_rooms:
        return loss.replace(is_by_design=True, said=f"{without} the rest never has quorum", remedy=QUORUM_REMEDY)
    outlook = failover.predict_failover(snapshot, server_rooms.make_loss(rooms, room))
    if not outlook.acting:
        return loss.replace(said=f"{without} the rest has no quorum now", remedy=details)
    unfenced = ", ".join(fencing.node for fencing in outlook.fencings if fencing.fails)
    if unfenced:
        said = f"{without} nothing can fence {unfenced}, so no guest starts elsewhere"
        return loss.replace(said=said, remedy=server_rooms.FENCING_REMEDY if snapshot.is_fencing_on else details)
    survey = placement.PlacementIndex(cluster)
    plan = placement.plan_loss(survey, rooms.nodes[room])
    if plan.holds:
        return loss.replace(is_survived=True)
    names = ", ".join(stranded.guest for stranded in plan.stranded)
    if all(stranded.is_unknown for stranded in plan.stranded):
        remedy = "set memory for nodes and guests in cluster.yaml (or hv_memory)"
        return loss.replace(
            is_survived=None, said=f"not known whether {without} capacity is left for {names}", remedy=remedy
        )
    helps = placement.find_remedies(survey, plan, ())
    return loss.replace(said=f"{without} no capacity is left for {names}", remedy=helps[0].said if helps else details)
