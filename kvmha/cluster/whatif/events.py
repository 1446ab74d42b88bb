"""The events of a prediction: parsed from their words, and checked against the cluster.

``then`` lets the cluster come to rest between two events.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from itertools import combinations

from kvmha.cluster.whatif.event_table import (
    CUT,
    EVENTS,
    FAIL,
    FAIL_FENCING,
    KILL,
    LINK,
    LINK_LOST,
    LOSE_DEVICE,
    LOSE_QUORUM,
    LOSE_ROOM,
    LOSE_STORAGE,
    MIGRATE,
    NODE,
    ONLINE,
    RESOURCE,
    SERVER_ROOM,
    SIZE,
    STANDBY,
    THEN,
    UNPLUG,
)
from kvmha.errors import UserError, no_such
from kvmha.policy.cluster.cluster_snapshot import MEMBER, ClusterSnapshot
from kvmha.policy.recovery import server_rooms
from kvmha.policy.recovery.failover import FailureEvent
from kvmha.policy.values.formats import format_list
from kvmha.policy.values.units import MIB, TIB, parse_size
from kvmha.record import Record
from kvmha.remedy import about

MAX_SIZE = 10**9 * TIB
"""Bytes that no machine has."""


class Event(Record):
    """One thing that happens."""

    word: str
    values: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        """The event as it was typed."""
        return " ".join((self.word, *self.values))


def parse(event_words: Sequence[str], snapshot: ClusterSnapshot) -> tuple[tuple[Event, ...], ...]:
    """Return the events, in phases that ``then`` parts. Raises UserError for words that name nothing here.

    Whether an event can happen in the state that the cluster is in by then is for ``check``.
    """
    phases: list[list[Event]] = [[]]
    left = list(event_words)
    while left:
        word = left.pop(0)
        if word == THEN:
            phases.append([])
            continue
        if word not in EVENTS:
            raise UserError(
                f'no such event: {word} (events: {", ".join(EVENTS)}; put "then" between events that follow each other)'
            )
        names, _ = EVENTS[word]
        values = tuple(left[: len(names)])
        left = left[len(names) :]
        if len(values) < len(names) or any(value in EVENTS or value == THEN for value in values):
            raise UserError(about(word, f"{format_list(names)} missing (such as: {word} {' '.join(names)})"))
        event = Event(word=word, values=values)
        _check_event(event, snapshot)
        phases[-1].append(event)
    if not all(phases):
        raise UserError("then: needs an event before and after it")
    for phase in phases:
        _check_phase(phase, snapshot)
    return tuple(tuple(phase) for phase in phases)


def check(phase: Sequence[Event], snapshot: ClusterSnapshot) -> None:
    """Raise UserError for an event that cannot happen: to a node that is off, or to what does not run."""
    for event in phase:
        for kind, value in zip(EVENTS[event.word][0], event.values):
            if kind == NODE:
                _check_node_state(event, value, snapshot)
            elif kind == RESOURCE:
                _check_resource_state(event, value, snapshot)


def _check_event(event: Event, snapshot: ClusterSnapshot) -> None:
    names, _ = EVENTS[event.word]
    for kind, value in zip(names, event.values):
        if kind == NODE:
            _check_node(event, value, snapshot)
        elif kind == RESOURCE:
            _check_resource(event, value, snapshot)
        elif kind == SIZE:
            parse_mib(value)
        elif kind == LINK:
            _check_link(value, snapshot)
        elif kind == SERVER_ROOM:
            _check_server_room(value, snapshot)
    if event.word == LOSE_DEVICE and snapshot.quorum is None:
        raise UserError("lose-device: not known whether there is a quorum device (give --corosync-conf)")
    if event.word == LOSE_DEVICE and snapshot.quorum is not None and snapshot.quorum.device is None:
        raise UserError("lose-device: this cluster has no quorum device")
    if event.word == LOSE_DEVICE and snapshot.is_device_alive is False:
        raise UserError("lose-device: the quorum device has already lost its vote")


def _check_node(event: Event, name: str, snapshot: ClusterSnapshot) -> None:
    node = snapshot.node(name)
    if node is None:
        raise no_such("node", name, [other.name for other in snapshot.nodes], option=event.word)
    if node.kind != MEMBER and event.word in (KILL, UNPLUG, CUT, FAIL_FENCING, LINK_LOST):
        raise UserError(about(event.word, f"{name} is a remote node (give the node on which its resource runs)"))


def _check_node_state(event: Event, name: str, snapshot: ClusterSnapshot) -> None:
    node = snapshot.node(name)
    if node is None:
        return
    if event.word in (KILL, UNPLUG, CUT, STANDBY, LOSE_STORAGE) and not node.is_online:
        raise UserError(about(event.word, f"{name} is already offline"))
    if event.word == STANDBY and node.is_standby:
        raise UserError(f"standby: {name} is already in standby")
    if event.word == ONLINE and not node.is_standby:
        raise UserError(f"online: {name} is not in standby")


def _check_resource(event: Event, name: str, snapshot: ClusterSnapshot) -> None:
    if snapshot.resource(name) is not None:
        return
    inside = ", ".join(resource.name for resource in snapshot.resources if resource.parent == name)
    if inside:
        raise UserError(about(event.word, f"{name} is a group or a clone (resources in it: {inside})"))
    guests = ", ".join(guest.name for guest in snapshot.guests) or "none"
    raise UserError(about(event.word, f"no such resource: {name} (guests: {guests})"))


def _check_resource_state(event: Event, name: str, snapshot: ClusterSnapshot) -> None:
    resource = snapshot.resource(name)
    if resource is None:
        return
    if event.word == FAIL and not resource.nodes:
        raise UserError(f"fail: {name} is not running, so its monitor cannot fail")
    if event.word == MIGRATE and event.values[1] in resource.nodes:
        raise UserError(f"migrate: {name} is already running on {event.values[1]}")
    if event.word == MIGRATE and not getattr(snapshot.node(event.values[1]), "is_online", True):
        raise UserError(f"migrate: {event.values[1]} is offline")


def _check_link(text: str, snapshot: ClusterSnapshot) -> None:
    numbers = [str(link.number) for link in snapshot.totem.links] if snapshot.totem is not None else None
    if numbers is not None and text not in numbers:
        raise no_such("link", text, numbers, option="link")
    if not text.isdecimal() or not text.isascii():
        raise UserError(f"link: not the number of a link: {text} (such as: link n1 0)")


def _check_server_room(name: str, snapshot: ClusterSnapshot) -> None:
    rooms = server_rooms.find_rooms(snapshot).nodes
    if not rooms:
        raise UserError(
            "lose-room: the nodes are not in several server rooms (give each node the field room in cluster.yaml)"
        )
    if name not in rooms:
        raise no_such("server room", name, rooms, option=LOSE_ROOM)


def _check_phase(phase: list[Event], snapshot: ClusterSnapshot) -> None:
    affected_nodes = [event.values[0] for event in phase if event.word in (KILL, UNPLUG, CUT, STANDBY, ONLINE)]
    for name in affected_nodes:
        if affected_nodes.count(name) > 1:
            raise UserError(about(name, 'two events at the same time (put "then" between them)'))
    moved = [event.values[0] for event in phase if event.word == MIGRATE]
    for name in moved:
        if moved.count(name) > 1:
            raise UserError(f'migrate: {name} has two targets at the same time (put "then" between the events)')
    gone = {event.values[0] for event in phase if event.word in (KILL, UNPLUG, CUT)}
    rooms = server_rooms.find_rooms(snapshot).nodes
    gone |= {node for event in phase if event.word == LOSE_ROOM for node in rooms[event.values[0]]}
    for event in phase:
        if event.word == MIGRATE and event.values[1] in gone:
            raise UserError(f'migrate: {event.values[1]} fails at the same time (put "then" between the events)')


def parse_mib(text: str) -> int:
    """Read a size such as 8GiB or 8192MiB. Raises UserError."""
    with contextlib.suppress(ValueError):
        size = parse_size(" ".join(text.split()))
        if MIB <= size < MAX_SIZE:
            return size // MIB
    raise UserError(f"add-guest: not a size: {text[:40]} (such as 8GiB or 8192MiB)")


def combine_trouble(phase: Sequence[Event], snapshot: ClusterSnapshot, *, before: Sequence[Event] = ()) -> FailureEvent:
    """Return what the events of a phase mean for the nodes; ``before`` are the links that were lost earlier."""
    trouble = FailureEvent()
    lost = (*before, *(event for event in phase if event.word == LINK_LOST))
    for event in phase:
        first = event.values[:1]
        if event.word == KILL:
            trouble = trouble.joined(FailureEvent(dead=first))
        elif event.word == UNPLUG:
            trouble = trouble.joined(FailureEvent(dead=first, without_mains=first))
        elif event.word == CUT or (event.word == LINK_LOST and remaining_links(first[0], lost, snapshot) == ()):
            trouble = trouble.joined(FailureEvent(cut=first))
        elif event.word == FAIL_FENCING:
            trouble = trouble.joined(FailureEvent(unfenceable=first))
        elif event.word == LOSE_STORAGE:
            trouble = trouble.joined(FailureEvent(without_storage=first))
        elif event.word == LOSE_ROOM:
            trouble = trouble.joined(server_rooms.make_loss(server_rooms.find_rooms(snapshot), first[0]))
        elif event.word == LOSE_DEVICE:
            trouble = trouble.joined(FailureEvent(device_alive=False))
        elif event.word == LOSE_QUORUM:
            trouble = trouble.joined(FailureEvent(lacks_quorum=True))
    halves = separated_pairs(lost, snapshot)
    if halves and len(snapshot.members) == 2 and any(event.word == LINK_LOST for event in phase):
        # Each has a link, and it is not the same one: neither sees the other.
        trouble = trouble.joined(FailureEvent(cut=halves[0][:1]))
    return trouble


def remaining_links(node: str, lost: Sequence[Event], snapshot: ClusterSnapshot) -> tuple[int, ...] | None:
    """Return the numbers of the links that a node has after these are lost; None where no corosync.conf tells."""
    if snapshot.totem is None:
        return None
    gone = {number for name, number in (event.values for event in lost) if name == node}
    return tuple(link.number for link in snapshot.totem.links if str(link.number) not in gone)


def separated_pairs(lost: Sequence[Event], snapshot: ClusterSnapshot) -> tuple[tuple[str, str], ...]:
    """Return the pairs of nodes that have links left, and none in common."""
    names = sorted({event.values[0] for event in lost})
    links_by_node = {name: frozenset(remaining_links(name, lost, snapshot) or ()) for name in names}
    return tuple(
        (one, other)
        for one, other in combinations(names, 2)
        if links_by_node[one] and links_by_node[other] and not links_by_node[one] & links_by_node[other]
    )
