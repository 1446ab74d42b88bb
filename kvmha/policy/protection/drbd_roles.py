"""Whether the disks that guests promote themselves are Primary where they should be, as one node's DRBD has it.

A disk that is Secondary on all nodes is no fault: so are those of a stopped guest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drbd.replica import PRIMARY, Replica
from kvmha.policy.values.formats import format_list
from kvmha.problem import BAD, REDUCED, Problem
from kvmha.remedy import advise

NAME = "drbd roles"


def judge_roles(
    snapshot: ClusterSnapshot, here: str, replicas: Sequence[Replica], is_held: Callable[[str], bool]
) -> Iterator[Problem]:
    """Yield what is wrong with the roles of this node's replicas; ``is_held`` tells whether kvmha has promoted one."""
    guests = {disk: guest for guest in snapshot.guests if guest.holds_disks for disk in guest.disks}
    for replica in replicas:
        disk = replica.resource
        guest = guests.get(replica.resource)
        if guest is None or guest.pending not in ("", "Monitoring"):
            continue
        primaries = ([here] if replica.is_promoted else []) + [
            peer.name for peer in replica.peers if peer.role == PRIMARY
        ]
        stray = next((node for node in primaries if node not in guest.nodes), "")
        place = "" if stray else f"on the node without {guest.name}"
        remedy = advise(f"drbdadm secondary {disk}", node=stray, place=place, condition="close what has it open, then")
        is_beside_guest = here in guest.nodes if replica.is_promoted else bool(set(guest.nodes) - {here})
        if len(primaries) > 1:
            said = f"{disk}: Primary on {format_list(primaries)}, and {guest.name} does not migrate"
            yield Problem(code=NAME, level=BAD, said=said, remedy=remedy, guests=(guest.name,))
        elif primaries and not is_beside_guest and (guest.nodes or not is_held(disk)):
            said = f"{disk}: Primary on {primaries[0]}, where {guest.name} does not run; it can start on no other node"
            yield Problem(code=NAME, level=REDUCED, said=said, remedy=remedy, guests=(guest.name,))
