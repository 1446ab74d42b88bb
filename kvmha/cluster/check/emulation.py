"""The rules about nodes without KVM, and guests whose processor QEMU emulates."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, NODES, WARNING, Rule, find_unknown_nodes, for_each_node, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import KEPT, definition_path
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.problem import Problem
from kvmha.remedy import advise, advise_step
from kvmha.tools.domain.accelerator import DEVICE, EMULATED


@for_each_node("has_kvm")
def _check_no_kvm(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    if not node.has_kvm:
        yield Problem(
            subject=node.node,
            said="has no KVM: guests that need it do not start there, and new ones are emulated",
            chain=f"there is no {DEVICE}",
            by_hand=(
                "switch on VT-x or AMD-V (SVM) in the host's firmware; dmesg | grep -i kvm shows what is missing",
            ),
        )


def _check_emulated_guest(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "definitions")
    for guest in facts.guests:
        path = definition_path(guest.resource.params)
        seen = facts.list_definitions(path)
        is_defined_so = any(each.is_emulated for each in seen)
        restart = advise(f"kvmha guest restart {guest.id}")
        change = (
            advise_step(f"kvmha guest set {guest.id} -- --edit --xml ./@type=kvm", condition="once its nodes have KVM")
            if path.startswith(KEPT)
            else f"in {path}, on every node, once they have KVM: <domain type='kvm'>"
        )
        if is_defined_so or any(each.runs_emulated for each in seen):
            yield Problem(
                subject=guest.id,
                said=EMULATED,
                chain="<domain type='qemu'>" if is_defined_so else "it runs with an older definition",
                by_hand=(change, restart) if is_defined_so else (restart,),
            )


RULES = in_area(
    "guests",
    Rule(
        id="no-kvm",
        severity=WARNING,
        needs=(NODES,),
        find=_check_no_kvm,
        looks_at="Whether each node has /dev/kvm.",
        why="Many hosts are sold with virtualisation switched off, and a new firmware may switch it off again.",
    ),
    Rule(
        id="emulated-guest",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_emulated_guest,
        looks_at="The type of each guest, in its definition and as it runs.",
        why="A guest that was made without KVM stays emulated.",
    ),
)
