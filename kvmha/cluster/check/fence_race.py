"""Rules about the fence race of a pair: that two nodes do not fence each other."""

from __future__ import annotations

import math
from collections.abc import Iterator

from kvmha.cluster.check.remedies import APPLY, set_property
from kvmha.cluster.check.rule import CIB, ERROR, RING, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_levels import get_configured, list_levels
from kvmha.cluster.facts.records import FenceDevice
from kvmha.policy.cluster.cluster_snapshot import parse_score
from kvmha.policy.fencing.fencing_levels import predict_course
from kvmha.policy.values.formats import format_count, format_exact_seconds
from kvmha.problem import Problem

DELAY_S = 5
"""The delay before the preferred node is fenced, as suggested in cluster.yaml."""

HEAD_START_S = 2.0
"""The least difference between the delays of a pair, so that the first fencing succeeds before the second starts. A
management controller takes about a second to react, and one more is in reserve."""


def _pair_delays(facts: Facts) -> tuple[str, str, list[float], list[float]] | None:
    """Return the nodes of a pair, and for each the fixed and the random delay of its fencing."""
    if not facts.is_pair:
        return None
    first, second = sorted(facts.node_names)
    courses = [predict_course(list_levels(facts, node)) for node in (first, second)]
    return first, second, [course.wait_s for course in courses], [course.chance_s for course in courses]


def _list_devices(facts: Facts, node: str) -> tuple[FenceDevice, ...]:
    """Return a node's devices in their turn."""
    return get_configured(facts, (device for level in list_levels(facts, node) for device in level.devices))


def _delay_commands(facts: Facts, first: str, second: str) -> tuple[str, ...]:
    """Return the commands that delay the first device of the first node, and no other.

    priority-fencing-delay, where it is set, stays twice as long as that delay.
    """
    delay = facts.seconds("priority-fencing-delay", 0.0)
    wait = max(int(min(delay or 2 * DELAY_S, 2 * DELAY_S) / 2), math.ceil(HEAD_START_S))
    commands = []
    devices = {device.id: device for node in (first, second) for device in _list_devices(facts, node)}
    for turn, device in enumerate(devices.values()):
        # The agent's own delay and a random one would count as well.
        names = ("pcmk_delay_base", "delay", "pcmk_delay_max")
        options = {name: "" for name in names if device.as_configured().params.get(name)}
        if turn == 0:
            options["pcmk_delay_base"] = f"{first}:{wait}s"
        if options:
            commands.append(f"pcs stonith update {device.id} {' '.join(f'{k}={v}' for k, v in options.items())}")
    more = (set_property(facts, "priority-fencing-delay", f"{2 * wait}s"),) if 0 < delay < 2 * wait else ()
    return (*commands, *more)


def _check_fencing_race(facts: Facts) -> Iterator[Problem]:
    pair = _pair_delays(facts)
    if pair is None or facts.seconds("priority-fencing-delay", 0.0):
        return
    first, second, fixed, random = pair
    if all(facts.fencing_of(node) for node in (first, second)) and abs(fixed[0] - fixed[1]) == 0 and not any(random):
        yield Problem(
            subject=f"{first} and {second}",
            said="equal delays: after a split the nodes fence each other at the same moment, and both are powered off",
            chain=f"delay for {first} {format_exact_seconds(fixed[0])}, for {second} {format_exact_seconds(fixed[1])}, "
            "priority-fencing-delay 0",
            yaml="timing: {fencing_delay: 5}",
            commands=_delay_commands(facts, first, second),
        )


def _check_fencing_head_start(facts: Facts) -> Iterator[Problem]:
    pair = _pair_delays(facts)
    if pair is None or any(pair[3]):
        return
    first, second, fixed, _ = pair
    difference = abs(fixed[0] - fixed[1])
    if 0 < difference < HEAD_START_S:
        yield Problem(
            subject=f"{first} and {second}",
            said="delays too close: the second fencing may start before the first has succeeded, and both nodes are "
            "powered off",
            chain=f"delays {format_exact_seconds(fixed[0])} and {format_exact_seconds(fixed[1])}: "
            f"{format_exact_seconds(difference)} apart, at least {format_exact_seconds(HEAD_START_S)}",
            yaml="timing: {fencing_delay: 5}",
            commands=_delay_commands(facts, first, second),
        )


def _check_fencing_chance(facts: Facts) -> Iterator[Problem]:
    pair = _pair_delays(facts)
    if pair is None or not any(pair[3]):
        return
    first, second, fixed, random = pair
    if abs(fixed[0] - fixed[1]) < HEAD_START_S and not facts.seconds("priority-fencing-delay", 0.0):
        most = max(random)
        share = min(1.0, 2 * HEAD_START_S / most) if most else 1.0
        yield Problem(
            subject=f"{first} and {second}",
            said=f"random delays decide which node survives, and in about {share:.0%} of all splits both nodes are "
            "powered off",
            chain=f"pcmk_delay_max leaves {format_exact_seconds(most)} to chance; with less than "
            f"{format_exact_seconds(HEAD_START_S)} between the delays both nodes are powered off",
            yaml="timing: {fencing_delay: 5}, and no pcmk_delay_max",
            commands=_delay_commands(facts, first, second),
        )


def _check_priority_delay_short(facts: Facts) -> Iterator[Problem]:
    delay = facts.seconds("priority-fencing-delay", 0.0)
    longest = max(
        (
            max(device.delay_max_s, device.delay_base_s(node))
            for device in (each.as_configured() for each in facts.fence_devices)
            for node in facts.node_names
        ),
        default=0.0,
    )
    if 0 < delay < 2 * longest:
        yield Problem(
            subject="priority-fencing-delay",
            said="too short: the delay of a fence device can be longer, and the node with the more important guests "
            "is fenced",
            chain=f"priority-fencing-delay {format_exact_seconds(delay)} < 2 x the longest delay of a device "
            f"{format_exact_seconds(longest)}",
            yaml="timing: fencing_delay sets both delays; properties: leave priority-fencing-delay out",
            commands=(set_property(facts, "priority-fencing-delay", f"{int(2 * longest)}s"),),
        )


def _check_delays_add_up(facts: Facts) -> Iterator[Problem]:
    priority_s = facts.seconds("priority-fencing-delay", 0.0)
    if not facts.is_pair or not priority_s:
        return
    delays = {node: _list_configured_delays(facts, node) for node in facts.node_names}
    for node, rival in (facts.node_names, reversed(facts.node_names)):
        total_s = sum(delays[node].values())
        if len(delays[node]) > 1 and priority_s + sum(delays[rival].values()) - total_s < HEAD_START_S:
            terms = " + ".join(f"{name} {seconds:g}" for name, seconds in delays[node].items())
            yield Problem(
                subject=node,
                said="the delays of its fence devices add up: in a split the node with the more important guests "
                "may be fenced, or both",
                chain=f"{terms} = {total_s:g} s against priority-fencing-delay {format_exact_seconds(priority_s)}",
                yaml="no delay in the options of devices, as the templates delay the first one; " + APPLY,
                commands=_delay_commands(facts, node, rival),
            )


def _list_configured_delays(facts: Facts, node: str) -> dict[str, float]:
    """Return the fixed delays before a node's fencing, by the devices that have one."""
    devices = (device.as_configured() for device in _list_devices(facts, node))
    delays = {device.id: device.delay_base_s(node) + device.agent_delay_s for device in devices}
    return {name: seconds for name, seconds in delays.items() if seconds}


def _check_priority_delay_tie(facts: Facts) -> Iterator[Problem]:
    pair = _pair_delays(facts)
    delay = facts.seconds("priority-fencing-delay", 0.0)
    if pair is None or not delay or any(pair[3]):
        return
    first, second, fixed, _ = pair
    # The survivor's timer may lay an equal delay over the configured one, for as long as the priorities differ.
    configured = {sum(_list_configured_delays(facts, node).values()) for node in (first, second)}
    if fixed[0] == fixed[1] and (len(configured) == 1 or not _is_steered(facts)):
        yield Problem(
            subject=f"{first} and {second}",
            said="no delay while the guests of both nodes have the same total priority: after a split both nodes "
            "are powered off",
            chain=f"priority-fencing-delay {format_exact_seconds(delay)} only where priorities differ; device delays "
            f"{format_exact_seconds(fixed[0])} and {format_exact_seconds(fixed[1])}",
            yaml="timing: {fencing_delay: 5}",
            commands=_delay_commands(facts, first, second),
        )


def _is_steered(facts: Facts) -> bool:
    return any(device != device.as_configured() for node in facts.node_names for device in _list_devices(facts, node))


def _check_priority_delay_idle(facts: Facts) -> Iterator[Problem]:
    delay = facts.seconds("priority-fencing-delay", 0.0)
    if not delay or not facts.guests:
        return
    if not any(parse_score(guest.resource.meta.get("priority", "")) for guest in facts.guests):
        yield Problem(
            subject="priority-fencing-delay",
            said="no effect: no guest has a priority, so no node is preferred",
            chain=f"priority-fencing-delay {format_exact_seconds(delay)}; priority 0 on "
            f"{format_count(len(facts.guests), 'guest')}",
            yaml="guests: a priority for each guest",
            commands=tuple(f"pcs resource meta {guest.id} priority=1" for guest in facts.guests),
        )


RULES = in_area(
    "fencing",
    Rule(
        id="fencing-race",
        severity=ERROR,
        needs=(RING, CIB),
        find=_check_fencing_race,
        looks_at="The delays of the fence devices of a pair.",
        why="With equal delays both nodes are powered off in a split.",
    ),
    Rule(
        id="fencing-head-start",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_fencing_head_start,
        looks_at="How far apart the delays of a pair are.",
        why="The first fencing must succeed before the second starts.",
    ),
    Rule(
        id="fencing-chance",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_fencing_chance,
        looks_at="pcmk_delay_max on a pair without a fixed delay.",
        why="Random delays are sometimes nearly equal.",
    ),
    Rule(
        id="priority-delay-short",
        severity=WARNING,
        needs=(CIB,),
        find=_check_priority_delay_short,
        looks_at="priority-fencing-delay against the delays of the devices.",
        why="Pacemaker's documentation asks for twice the longest delay of a device.",
    ),
    Rule(
        id="fencing-delay-sum",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_delays_add_up,
        looks_at="Delays on several devices of one node of a pair.",
        why="They add up, and use up priority-fencing-delay.",
    ),
    Rule(
        id="priority-delay-tie",
        severity=ERROR,
        needs=(RING, CIB),
        find=_check_priority_delay_tie,
        looks_at="priority-fencing-delay of a pair without a fixed delay of a device.",
        why="priority-fencing-delay has no effect while both nodes have the same total priority.",
    ),
    Rule(
        id="priority-delay-idle",
        severity=ERROR,
        needs=(CIB,),
        find=_check_priority_delay_idle,
        looks_at="priority-fencing-delay without a guest that has a priority.",
        why="Pacemaker compares the priorities of the guests, which are 0 by default.",
    ),
)
