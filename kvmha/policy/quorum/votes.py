"""How corosync counts votes: which part of a cluster has quorum, and to which one a quorum device gives its vote.

Follows corosync's own reckoning (votequorum(5) and exec/votequorum.c; for the device qnetd's algorithms,
corosync-qnetd(8)).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property

from kvmha.record import Record

LOWEST = "lowest"
HIGHEST = "highest"
FFSPLIT = "ffsplit"
LMS = "lms"


class Voter(Record):
    """A node with its votes."""

    name: str
    nodeid: int
    votes: int = 1


class VotingDevice(Record):
    """A quorum device and what it votes."""

    algorithm: str = FFSPLIT
    votes: int | None = None
    """None: as many as there are nodes, less one."""
    tie_breaker: str = LOWEST
    """Which of equal parts it votes for: the one with the lowest or highest node id, or with the node of this id."""
    asks_for_data: bool = False
    """Its heuristics fail on a node that lacks current data, which counts before the tie breaker."""


class QuorumSettings(Record):
    """What corosync.conf says of votes."""

    voters: tuple[Voter, ...]
    expected_votes: int | None = None
    two_node: bool = False
    wait_for_all: bool | None = None
    """None: as two_node."""
    auto_tie_breaker: bool = False
    tie_breaker: str = LOWEST
    """lowest, highest, or ids of nodes in their turn, separated by spaces."""
    last_man_standing: bool = False
    device: VotingDevice | None = None


class QuorumRules(Record):
    """The settings as corosync applies them; ``refusal`` is why it does not start with them."""

    voters: tuple[Voter, ...]
    expected: int
    two_node: bool
    waits: bool
    breaks_ties: bool
    tie_breaker: str
    last_man_standing: bool
    algorithm: str
    """The quorum device's; empty for one that never votes, and for none."""
    device_votes: int
    device_tie_breaker: str = LOWEST
    refusal: str = ""
    notes: tuple[str, ...] = ()

    def voter(self, name: str) -> Voter:
        """Return the node of a name. Raises KeyError."""
        return self._by_name[name]

    @cached_property
    def _by_name(self) -> Mapping[str, Voter]:
        return {voter.name: voter for voter in reversed(self.voters)}


class Part(Record):
    """Nodes that see each other, and what they know of votes."""

    members: tuple[str, ...]
    """Sorted by node id."""
    previous: tuple[str, ...]
    """Who was in the part before the last change."""
    expected: int
    votes: int
    quorum: int
    is_quorate: bool
    is_waiting: bool
    """wait_for_all is set and not all nodes were seen since quorum was lost, or since the start."""
    has_device: bool = False
    by_tie_breaker: bool = False
    reference: int = 0
    """The node id by which a tie is broken: the lowest or highest of the last quorate membership; 0 for none yet."""


def effective_rules(settings: QuorumSettings) -> QuorumRules:
    """Return the settings as corosync applies them (votequorum_readconfig)."""
    voters = tuple(sorted(settings.voters, key=lambda voter: voter.nodeid))
    total = sum(voter.votes for voter in voters)
    device = settings.device
    notes = []
    device_votes = 0
    if device is not None:
        device_votes = max(len(voters) - 1, 0) if device.votes is None else device.votes
    algorithm = device.algorithm if device is not None else ""
    if device is not None and algorithm == FFSPLIT and (device.votes != 1 or total != len(voters)):
        algorithm = ""
        notes.append(
            "the quorum device never votes: corosync-qdevice runs with ffsplit only where quorum.device.votes is 1 and "
            "each node has one vote"
        )
    if device is not None and algorithm == LMS and device.tie_breaker not in (LOWEST, HIGHEST) and len(voters) > 3:
        notes.append(
            f"lms and tie_breaker {device.tie_breaker}: of equal parts only the node {device.tie_breaker} itself gets "
            "the device's votes, and the others of its part have no quorum; lowest and highest serve a whole part"
        )
    two_node = settings.two_node
    waits = _waits_for_all(settings)
    breaks_ties = settings.auto_tie_breaker
    if two_node and breaks_ties:
        two_node = False
        notes.append("two_node and auto_tie_breaker exclude each other: corosync goes on without two_node")
    refusal = _settings_error(settings, total)
    if breaks_ties and not keeps_tie_breaker(total, waits=waits):
        breaks_ties = False
        notes.append("auto_tie_breaker with an odd number of votes needs wait_for_all: corosync goes on without it")
    lasting = settings.last_man_standing
    if lasting and any(voter.votes > 1 for voter in voters):
        lasting = False
        notes.append("last_man_standing counts nodes and not votes: corosync goes on without it")
    return QuorumRules(
        voters=voters,
        expected=_count_expected_votes(settings, total, device_votes),
        two_node=two_node,
        waits=waits,
        breaks_ties=breaks_ties,
        tie_breaker=settings.tie_breaker,
        last_man_standing=lasting,
        algorithm=algorithm,
        device_votes=device_votes,
        device_tie_breaker=device.tie_breaker if device is not None else LOWEST,
        refusal=refusal,
        notes=tuple(notes),
    )


def _count_expected_votes(settings: QuorumSettings, total: int, device_votes: int) -> int:
    """Return what a node expects that has just started: a device's votes are among it only where nobody said them."""
    if settings.expected_votes is not None:
        return settings.expected_votes
    return total + (device_votes if settings.device is not None and settings.device.votes is None else 0)


def keeps_tie_breaker(votes: int, *, waits: bool) -> bool:
    """Tell whether corosync keeps auto_tie_breaker; that is decided before it looks what goes with a quorum device."""
    return votes % 2 == 0 or waits


def _settings_error(settings: QuorumSettings, total: int) -> str:
    device = settings.device
    if settings.last_man_standing and settings.auto_tie_breaker and total % 2 and not _waits_for_all(settings):
        return "auto_tie_breaker and last_man_standing with an odd number of votes and without wait_for_all"
    if device is None:
        return ""
    is_left = keeps_tie_breaker(total, waits=_waits_for_all(settings))
    for name in ("two_node", "last_man_standing", *(("auto_tie_breaker",) if is_left else ())):
        if getattr(settings, name):
            return f"a quorum device and {name} exclude each other"
    if device.votes is None and settings.expected_votes is not None:
        return "with expected_votes the quorum device needs quorum.device.votes"
    if device.votes is None and total != len(settings.voters):
        return "with nodes that have other than one vote the quorum device needs quorum.device.votes"
    if device.votes and settings.expected_votes is not None and settings.expected_votes - device.votes < 2:
        return "the quorum device has too many of the expected votes"
    return ""


def _waits_for_all(settings: QuorumSettings) -> bool:
    return settings.two_node if settings.wait_for_all is None else settings.wait_for_all


def whole_cluster(settings: QuorumSettings, *, device_alive: bool = True) -> Part:
    """Return the part that all nodes make, once they have all seen each other."""
    rules = effective_rules(settings)
    device_votes = rules.device_votes if device_alive and rules.algorithm else 0
    return _form_part(rules, tuple(voter.name for voter in rules.voters), device_votes)


def part_after_boot(settings: QuorumSettings, members: Iterable[str], *, with_device: bool = False) -> Part:
    """Return the part of nodes that have just booted, and have seen no other."""
    rules = effective_rules(settings)
    return _form_part(rules, tuple(members), rules.device_votes if with_device else 0)


def _form_part(rules: QuorumRules, members: tuple[str, ...], device_votes: int) -> Part:
    empty = Part(
        members=(), previous=(), expected=rules.expected, votes=0, quorum=0, is_quorate=False, is_waiting=rules.waits
    )
    return recalculate_quorum(rules, empty, members, device_votes=device_votes)


def recalculate_quorum(held: QuorumRules, part: Part, members: Iterable[str], *, device_votes: int = 0) -> Part:
    """Return what nodes of a part become when they see only each other from now on (recalculate_quorum).

    Quorum never sinks by itself: only last_man_standing lets it, after its window (``apply_last_man_standing``).
    """
    chosen = sort_by_nodeid(held, members)
    own = sum(held.voter(name).votes for name in chosen)
    votes = own + device_votes
    expected = max(part.expected, own + held.device_votes)
    quorum = max((expected + 2) // 2, (votes + 2) // 2, part.quorum)
    if held.two_node and len(chosen) + bool(device_votes) <= 2:
        quorum = 1
    changed = part.replace(
        members=chosen,
        previous=part.members,
        expected=expected,
        votes=votes,
        quorum=quorum,
        has_device=bool(device_votes),
        by_tie_breaker=False,
    )
    return _decide_quorum(held, changed)


def apply_last_man_standing(held: QuorumRules, part: Part) -> Part:
    """Return the part after the window of last_man_standing, in which the votes that are gone are forgotten."""
    has_left = bool(set(part.previous) - set(part.members))
    ids = [held.voter(name).nodeid for name in part.members]
    breaks = held.breaks_ties and part.reference in ids and len(part.members) <= part.quorum
    is_due = has_left and len(part.members) >= part.quorum
    if not (held.last_man_standing and part.is_quorate and (is_due or breaks)):
        return part
    count = len(part.members)
    quorum = max((count + 2) // 2, (part.votes + 2) // 2)
    if held.two_node and count + part.has_device <= 2:
        quorum = 1
    return _decide_quorum(held, part.replace(expected=count, quorum=quorum))


def _decide_quorum(rules: QuorumRules, part: Part) -> Part:
    """Return the part with its quorum decided (are_we_quorate)."""
    if part.is_waiting and part.votes != part.expected:
        return part.replace(is_quorate=False)
    is_quorate = part.votes >= part.quorum
    reference = part.reference
    by_tie = False
    ids = [rules.voter(name).nodeid for name in part.members]
    if is_quorate:
        reference = max(ids) if rules.tie_breaker == HIGHEST else min(ids)
    # Half of the votes, and the others cannot have quorum by themselves.
    elif rules.breaks_ties and part.votes == part.expected // 2 and len(part.previous) - len(ids) < part.quorum:
        by_tie = _breaks_tie(rules, part, ids, reference)
    is_quorate = is_quorate or by_tie
    waits = rules.waits and not is_quorate
    return part.replace(is_quorate=is_quorate, by_tie_breaker=by_tie, reference=reference, is_waiting=waits)


def _breaks_tie(rules: QuorumRules, part: Part, ids: list[int], reference: int) -> bool:
    if rules.tie_breaker in (LOWEST, HIGHEST):
        return reference in ids
    before = {rules.voter(name).nodeid for name in part.previous}
    nodeids = (nodeid for nodeid in rules.tie_breaker.split() if nodeid.isascii() and nodeid.isdecimal())
    for number in map(int, nodeids):
        if number in ids:
            return True
        if number in before:
            # It may run in the other half, and then that one goes on.
            return False
    return False


def sort_by_nodeid(held: QuorumRules, members: Iterable[str]) -> tuple[str, ...]:
    """Return members of a cluster in the order of its configuration."""
    wanted = set(members)
    return tuple(voter.name for voter in held.voters if voter.name in wanted)


def choose_part_for_device(held: QuorumRules, parts: Iterable[Iterable[str]]) -> int | None:
    """Return which part is given the votes of the device, by its place, None for none; all nodes are taken to reach it.

    ffsplit gives them to more than half of the nodes, or to one of two halves; lms to the largest part. Where several
    are the largest it is the one with the tie breaker's node, and with lms that may be a smaller one
    (qnetd-algo-lms.c looks for it among all nodes that reach it). Where lms names that node by its id, the others of
    its part get no vote (seen with qnetd 3.0.3), and a part of several nodes counts as one without.
    """
    if not held.device_votes or not held.algorithm:
        return None
    ids_by_part = {
        place: [str(held.voter(name).nodeid) for name in sort_by_nodeid(held, part)] for place, part in enumerate(parts)
    }
    ids_by_part = {place: ids for place, ids in ids_by_part.items() if ids}
    if held.algorithm == FFSPLIT:
        ids_by_part = {place: ids for place, ids in ids_by_part.items() if 2 * len(ids) >= len(held.voters)}
    if not ids_by_part:
        return None
    largest = max(map(len, ids_by_part.values()))
    equals = [place for place, ids in ids_by_part.items() if len(ids) == largest]
    if len(equals) == 1:
        return equals[0]
    everybody = sorted((nodeid for ids in ids_by_part.values() for nodeid in ids), key=int)
    breaker = {LOWEST: everybody[0], HIGHEST: everybody[-1]}.get(held.device_tie_breaker, held.device_tie_breaker)
    place = next((place for place, ids in ids_by_part.items() if breaker in ids), None)
    is_alone = place is None or ids_by_part[place] == [breaker]
    return place if is_alone or held.algorithm == FFSPLIT or held.device_tie_breaker in (LOWEST, HIGHEST) else None
