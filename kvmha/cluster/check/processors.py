"""The rules about processors: guests that can start on no node, and those that cannot move between unequal ones."""

from __future__ import annotations

import functools
from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, ERROR, NODES, NOTE, WARNING, Rule, find_unknown_nodes, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import KEPT, definition_path
from kvmha.policy.hosts.cluster_processor import (
    choose_cpu,
    describe_cpu,
    describe_harm,
    describe_lacks,
    find_differences,
    find_start_obstacles,
)
from kvmha.policy.hosts.node_facts import GuestDefinition
from kvmha.policy.hosts.processors import CUSTOM, EMULATED, HOST_MODEL, KVM, Cpu, NodeProcessor
from kvmha.problem import FAILOVER, PROTECTION, Problem
from kvmha.remedy import advise


def _list_processors(facts: Facts, kind: str) -> dict[str, NodeProcessor]:
    told = {node.node: node.guest_processor for node in facts.nodes}
    return {node: processor for node, processor in told.items() if processor is not None and processor.kind == kind}


def _check_nodes(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "guest_processor")
    nodes = _list_processors(facts, KVM)
    if lacks := find_differences(Cpu(mode=HOST_MODEL), nodes):
        model = describe_cpu(choose_cpu(list(nodes.values())))
        yield Problem(
            subject="processors",
            said=f"the nodes' processors differ; new guests get the model that all nodes support, {model}",
            chain=describe_lacks(lacks),
            yaml="new_guests: cpu names a model, also for a node that will be added later",
        )


def _list_definitions(facts: Facts) -> tuple[dict[str, GuestDefinition], dict[str, Cpu]]:
    """Return by path the definitions whose processor is known, and the processors of the guests that run."""
    seen = [each for node in facts.nodes for each in node.definitions or ()]
    known = {each.path: each for each in seen if each.cpu is not None}
    return known, {each.path: each.running_cpu for each in seen if each.running_cpu}


def _list_bans(facts: Facts) -> set[tuple[str, str]]:
    locations = facts.cib.locations if facts.cib else ()
    return {(each.resource, each.node) for each in locations if each.score == "-INFINITY"}


def _advise_other_processor(guest: str, path: str) -> tuple[str, ...]:
    take_over = () if path.startswith(KEPT) else (advise(f"kvmha guest add {guest}"),)
    return (*take_over, advise(f"kvmha guest set {guest} cpu=cluster"))


def _check_starts(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "guest_processor")
    nodes = _list_processors(facts, KVM)
    definitions, running = _list_definitions(facts)
    bans = _list_bans(facts)
    find_obstacles = functools.cache(lambda cpu, node: find_start_obstacles(cpu, nodes[node]))
    for guest in facts.guests:
        path = definition_path(guest.resource.params)
        cpu = definitions[path].cpu if path in definitions and not definitions[path].is_emulated else None
        if cpu is None or cpu.mode != CUSTOM or not cpu.model:
            continue
        # That it runs is the better proof: its definition may tell libvirt not to compare.
        if path in running and not _is_other(running[path], cpu):
            continue
        allowed = [node.node for node in facts.nodes if (guest.id, node.node) not in bans]
        lacks = {node: find_obstacles(cpu, node) if node in nodes else () for node in allowed}
        if lacks and all(lacks.values()):
            yield Problem(
                subject=guest.id,
                said=f"can start on no node with its processor {describe_cpu(cpu)}: {describe_lacks(lacks)}",
                by_hand=_advise_other_processor(guest.id, path),
            )


def _check_guests(facts: Facts, *, are_named: bool) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "guest_processor")
    by_kind = {kind: _list_processors(facts, kind) for kind in (KVM, EMULATED)}
    if all(len({(node.features, node.models) for node in nodes.values()}) < 2 for nodes in by_kind.values()):
        return
    definitions, running = _list_definitions(facts)
    bans = _list_bans(facts)

    @functools.cache
    def judge(cpu: Cpu, kind: str, names: tuple[str, ...]) -> tuple[str, str]:
        nodes = {name: by_kind[kind][name] for name in names}
        lacks = describe_lacks(find_differences(cpu, nodes))
        return lacks, lacks and describe_cpu(choose_cpu(list(nodes.values())))

    for guest in facts.guests:
        path = definition_path(guest.resource.params)
        cpu = definitions[path].cpu if path in definitions else None
        if cpu is None:
            continue
        kind = EMULATED if definitions[path].is_emulated else KVM
        names = tuple(node for node in by_kind[kind] if (guest.id, node) not in bans)
        if not judge(cpu, kind, names)[0]:
            # A failover starts it with its definition; only a migration takes the older processor along.
            older = running.get(path, cpu)
            if (
                not are_named
                and guest.can_migrate
                and _is_other(older, cpu)
                and (lacks := judge(older, kind, names)[0])
            ):
                yield Problem(
                    subject=guest.id,
                    said=f"cannot migrate live to every node with the processor that it still runs with: {lacks}",
                    by_hand=(advise(f"kvmha guest restart {guest.id}"),),
                )
        elif (cpu.mode == CUSTOM) == are_named and (cpu.model if are_named else guest.can_migrate):
            lacks, model = judge(cpu, kind, names)
            yield Problem(
                subject=guest.id,
                said=f"{describe_harm(cpu)}: {lacks} (all have {model})",
                by_hand=(*_advise_other_processor(guest.id, path), advise(f"kvmha guest restart {guest.id}")),
            )


def _is_other(running: Cpu, defined: Cpu) -> bool:
    """Tell whether a guest was started with another processor; libvirt adds features to that of a running one."""
    is_kept = (running.mode, running.model) == (defined.mode, defined.model)
    return not is_kept or not set(defined.disabled) <= set(running.disabled)


RULES = in_area(
    "guests",
    Rule(
        id="cpu-missing",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB, NODES),
        find=_check_starts,
        looks_at="The model and the features that each guest names, against the processor of each of its nodes.",
        why="The guest starts nowhere. An update of the microcode or the kernel can take a feature from all nodes.",
    ),
    Rule(
        id="cpu-lacking",
        severity=WARNING,
        blocks=(FAILOVER,),
        needs=(CIB, NODES),
        find=functools.partial(_check_guests, are_named=True),
        looks_at="A model or feature that a guest names, and that only some of its nodes have.",
        why="The guest neither starts on a node that lacks them, nor migrates there.",
    ),
    Rule(
        id="cpu-of-host",
        severity=WARNING,
        blocks=(PROTECTION,),
        needs=(CIB, NODES),
        find=functools.partial(_check_guests, are_named=False),
        looks_at="Guests with host-model or host-passthrough, on nodes with unequal processors.",
        why="Such a guest has to be restarted when its node is drained.",
    ),
    Rule(
        id="cpu-unequal",
        severity=NOTE,
        needs=(NODES,),
        find=_check_nodes,
        looks_at="The features that the libvirt of each node can give a guest.",
        why="Only a guest with the features that all nodes have migrates between all.",
    ),
)
