"""What the parts of a split cluster may do, and what the loss of one more node would do, with the reasons.

Invariant: of several parts at the same time at most one is quorate, except with ``two_node`` alone, where only fencing
tells the two apart, and with expected_votes below what there are; both are said in words.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.policy.quorum.votes import (
    Part,
    QuorumRules,
    QuorumSettings,
    apply_last_man_standing,
    choose_part_for_device,
    effective_rules,
    part_after_boot,
    recalculate_quorum,
    sort_by_nodeid,
    whole_cluster,
)
from kvmha.policy.values.formats import format_list
from kvmha.record import Record


class PartVerdict(Record):
    """A part of a split cluster, and what it may do."""

    part: Part
    may_fence: bool
    """It has quorum, and so fences the nodes that it does not see."""
    fatal: tuple[str, ...] = ()
    """The members of which each one's loss takes quorum from the rest."""
    spare: int = 0
    """How many nodes more may go, one after the other and whichever, before quorum is lost."""
    device_is_fatal: bool = False
    said: tuple[str, ...] = ()


class SplitJudgement(Record):
    """All parts of a split cluster; ``warnings`` are about the whole."""

    rules: QuorumRules
    parts: tuple[PartVerdict, ...]
    down: tuple[str, ...]
    warnings: tuple[str, ...] = ()


def judge_split(
    settings: QuorumSettings, parts: Iterable[Iterable[str]], *, device_alive: bool = True, is_cold: bool = False
) -> SplitJudgement:
    """Return which parts have quorum when a cluster splits into these; nodes in none of them are down.

    ``is_cold``: the nodes have just booted into these parts and never were whole before.
    """
    rules = effective_rules(settings)
    members_by_part = [sort_by_nodeid(rules, members) for members in parts]
    chosen = choose_part_for_device(rules, members_by_part) if device_alive else None
    before = whole_cluster(settings, device_alive=device_alive)
    verdicts = []
    for place, members in enumerate(members_by_part):
        device_votes = rules.device_votes if place == chosen else 0
        if is_cold:
            part = part_after_boot(settings, members, with_device=bool(device_votes))
        elif len(members_by_part) == 1 and members == before.members and bool(device_votes) == before.has_device:
            part = before
        else:
            part = recalculate_quorum(rules, before, members, device_votes=device_votes)
        verdicts.append(_judge_part(rules, part))
    standing = {name for members in members_by_part for name in members}
    down = tuple(voter.name for voter in rules.voters if voter.name not in standing)
    return SplitJudgement(rules=rules, parts=tuple(verdicts), down=down, warnings=_warnings(rules, verdicts))


def _judge_part(rules: QuorumRules, fresh: Part) -> PartVerdict:
    if not fresh.is_quorate:
        return PartVerdict(part=fresh, may_fence=False, said=(_explain_no_quorum(rules, fresh),))
    part = apply_last_man_standing(rules, fresh)
    fatal = tuple(name for name in part.members if not _part_without(rules, part, name).is_quorate)
    device_is_fatal = part.has_device and not recalculate_quorum(rules, part, part.members).is_quorate
    spare = _count_spare_nodes(rules, part)
    messages = [_explain_quorum(rules, part)]
    if part.quorum < fresh.quorum:
        messages.append(
            "that is so after the window of last_man_standing, by default 10 s; until then "
            f"{_explain_quorum(rules, fresh)}"
        )
    if len(part.members) == 1:
        messages.append("it is the last node")
    elif len(fatal) == len(part.members):
        messages.append("one more failure stops everything")
    elif fatal:
        messages.append(f"the loss of {format_list(fatal, 'or')} stops everything")
    if device_is_fatal:
        messages.append("the loss of the quorum device stops everything")
    return PartVerdict(
        part=part, may_fence=True, fatal=fatal, spare=spare, device_is_fatal=device_is_fatal, said=tuple(messages)
    )


def _part_without(rules: QuorumRules, part: Part, name: str) -> Part:
    """Return a part after the loss of one member; the device votes for the part that it would choose then."""
    rest = tuple(member for member in part.members if member != name)
    if not rest:
        return part.replace(members=(), is_quorate=False)
    device_votes = rules.device_votes if part.has_device and choose_part_for_device(rules, [rest]) == 0 else 0
    return apply_last_man_standing(rules, recalculate_quorum(rules, part, rest, device_votes=device_votes))


def _count_spare_nodes(rules: QuorumRules, part: Part) -> int:
    """Return how many losses a part survives if always the worst node goes."""
    count = 0
    while len(part.members) > 1:
        # The nodes with the most votes, and those by which ties are broken, are the ones to lose.
        worst = [_part_without(rules, part, name) for name in part.members]
        if not all(rest.is_quorate for rest in worst):
            return count
        part = min(worst, key=lambda rest: (rest.votes, rest.members))
        count += 1
    return count


def _explain_quorum(rules: QuorumRules, part: Part) -> str:
    if rules.two_node and part.quorum == 1 and len(part.members) == 1:
        return "it has quorum by two_node: one vote is enough"
    device = f", {rules.device_votes} of them the device's" if part.has_device else ""
    if part.by_tie_breaker:
        return f"it has half of the votes ({part.votes} of {part.expected}) and the node by which a tie is broken"
    needed = "by two_node one is enough" if rules.two_node and part.quorum == 1 else f"{part.quorum} are needed"
    return f"it has {part.votes} of {part.expected} votes{device}, and {needed}"


def _explain_no_quorum(rules: QuorumRules, part: Part) -> str:
    if part.is_waiting and part.votes != part.expected and part.votes >= part.quorum:
        missing = [voter.name for voter in rules.voters if voter.name not in part.members]
        return f"wait_for_all: waits for {format_list(missing)} (it has {part.votes} of {part.expected} votes)"
    return f"it has {part.votes} of {part.expected} votes, and {part.quorum} are needed: it may start and fence nothing"


def _warnings(rules: QuorumRules, verdicts: list[PartVerdict]) -> tuple[str, ...]:
    warnings = [f"corosync does not start: {rules.refusal}"] if rules.refusal else []
    warnings += rules.notes
    quorate = [verdict for verdict in verdicts if verdict.part.is_quorate]
    if len(quorate) > 1 and rules.two_node:
        warnings.append("both halves have quorum: only fencing separates them, and the faster one wins")
    elif len(quorate) > 1:
        warnings.append("more than one part has quorum: guests may run twice")
    if verdicts and not quorate:
        warnings.append("no part has quorum: nothing is started or fenced until nodes come back")
    return tuple(warnings)
