"""Rules about things that each node has by name, and that are not the same: disks, networks and secrets."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, ERROR, NODES, Rule, find_unknown_nodes, in_area
from kvmha.cluster.facts import Facts, written_disks
from kvmha.cluster.facts.records import GuestFacts
from kvmha.policy.disks import disk_places
from kvmha.policy.networks import cut_networks
from kvmha.policy.values.formats import format_list
from kvmha.problem import FAILOVER, Problem
from kvmha.remedy import advise, advise_step


def _check_local_disk(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "definitions")
    for guest in facts.guests:
        allowed = facts.allowed_nodes(guest.id)
        places = written_disks.find_places(facts, guest.resource)
        record = written_disks.find_record(facts, guest.resource)
        if allowed:
            for path in places[allowed[0]]:
                by_node = {node: places[node][path] for node in allowed}
                chain = disk_places.describe_unshared(by_node) if len(allowed) > 1 else ""
                others = [node for node in allowed if disk_places.find_other_disks(record, node, {path: by_node[node]})]
                if record is not None and others:
                    where = disk_places.describe_place(record.places[path], record.nodes[0])
                    chain = "; ".join(filter(None, (f"last written on {where}", chain)))
                if chain:
                    yield _describe_local_disk(facts, guest, path, others).replace(chain=chain)


def _describe_local_disk(facts: Facts, guest: GuestFacts, path: str, others: list[str]) -> Problem:
    harm = f"it does not start on {', '.join(others)}" if others else "a failover would not find the guest's data"
    forget = disk_places.forget_command(written_disks.find_key(facts, guest.resource))
    return Problem(
        subject=guest.id,
        said=f"{path} is not one disk for all of its nodes: {harm}",
        by_hand=(
            "mount the shared storage where it is missing; or move the disk into a pool ("
            + advise(f"kvmha disk move {guest.id} DISK POOL", blanks=["DISK", "POOL"])
            + "); or keep the guest on one node, unprotected ("
            + advise(f"kvmha guest set {guest.id} nodes=NODE", blanks=["nodes=NODE"])
            + ")",
            *(
                [advise_step(forget, condition="only if you have put its current disk on another node yourself")]
                if others
                else []
            ),
        ),
    )


def _check_network_cut(facts: Facts) -> Iterator[Problem]:
    for node, report in sorted(facts.cut_networks.items()):
        for name, reason in sorted(report.reasons.items()):
            guest = cut_networks.parse_ports_name(name)
            remedy = "repair the cable, the switch's port or the bridge's configuration (ip link there shows the state)"
            if guest:
                condition = "repair the bridge; if the guest then stays cut off:"
                remedy = advise(f"kvmha guest restart {guest}", condition=condition)
            yield Problem(
                subject=node,
                said=cut_networks.describe_cut(name, reason),
                chain=name if guest else f"the network {name}",
                by_hand=(remedy,),
            )


def _check_secret_differs(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "definitions")
    for guest in facts.guests:
        seen = facts.definitions_of(guest.resource)
        nodes: dict[str, dict[str, list[str]]] = {}
        for node in (node for node in facts.allowed_nodes(guest.id) if node in seen):
            for label, digest in seen[node].secrets.items():
                nodes.setdefault(label, {}).setdefault(digest, []).append(node)
        for label, by_digest in sorted(nodes.items()):
            if len(by_digest) > 1:
                groups = ", another on ".join(format_list(each) for each in by_digest.values())
                yield Problem(
                    subject=guest.id,
                    said=f"its secret {label} has one value on {groups}: with a wrong one it does not start",
                    chain="digests of the values in /etc/libvirt/secrets",
                    by_hand=(
                        advise_step(
                            "virsh secret-set-value --interactive UUID",
                            place="on each node that has a wrong value",
                            blanks=["UUID"],
                        ),
                    ),
                )


RULES = in_area(
    "guests",
    Rule(
        id="local-disk",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB, NODES),
        find=_check_local_disk,
        looks_at="What each written disk lies on, on each node that may run its guest: shared storage, a file system "
        "of the node, a volume group or a disk.",
        why="A file or volume of the same name on another node is an old copy.",
    ),
    Rule(
        id="network-cut",
        severity=ERROR,
        needs=(CIB,),
        find=_check_network_cut,
        looks_at="The guests' ports and their bridges' uplinks, as each node reports them.",
        why="A guest keeps running on such a bridge, and only its own node reaches it.",
    ),
    Rule(
        id="secret-differs",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB, NODES),
        find=_check_secret_differs,
        looks_at="The values of libvirt's secrets that guests name, by digests that are keyed with corosync's key.",
        why="A mistyped passphrase shows only at the failover.",
    ),
)
