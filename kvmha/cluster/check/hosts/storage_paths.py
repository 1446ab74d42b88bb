"""Rules about the paths to shared storage: more than one, over more than one card, to the same storage everywhere."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import disks_of_guests, known_hosts, list_layers
from kvmha.cluster.check.rule import CIB, ERROR, NODES, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import DRBD, MULTIPATH, NFS, StorageLayer
from kvmha.policy.values.formats import format_count
from kvmha.problem import Problem
from kvmha.remedy import advise_step


def _multipath_maps(facts: Facts) -> Iterator[tuple[str, str, StorageLayer]]:
    """Yield each map that is below a guest's disk, with the node and the guest."""
    for node, guest, layer in list_layers(facts):
        if layer.kind == MULTIPATH and layer.live_paths is not None:
            yield node, guest.id, layer


def _check_one_path(facts: Facts) -> Iterator[Problem]:
    for node, guest, layer in _multipath_maps(facts):
        if layer.live_paths is not None and layer.live_paths < 2:
            yield Problem(
                subject=guest,
                said=f"on {node} the next failure of a cable, a switch or a controller cuts the guest off from its "
                "storage",
                chain=f"{layer.name}: {format_count(layer.live_paths, 'live path')}",
                by_hand=(advise_step(f"multipath -ll {layer.name}", "shows the paths that failed", node=node),),
            )


def _check_one_card(facts: Facts) -> Iterator[Problem]:
    bonded = {
        node
        for node, host in known_hosts(facts, "bonds")
        for bond in host.bonds or ()
        if len(bond.legs) - len(bond.dead_legs) > 1
    }
    for node, guest, layer in _multipath_maps(facts):
        # The address of iSCSI may be that of a bond, which has several cards; others are PCI addresses.
        is_clear = node not in bonded or all(":" in card and "." in card for card in layer.cards)
        if layer.live_paths is not None and layer.live_paths > 1 and len(layer.cards) == 1 and is_clear:
            yield Problem(
                subject=guest,
                said=f"on {node} all paths to the guest's storage go through one adapter",
                chain=f"{layer.name}: {layer.live_paths} live paths over {layer.cards[0]}",
                by_hand=("connect the second path to another adapter",),
            )


def _differing_storage(facts: Facts, kinds: tuple[str, ...]) -> Iterator[tuple[str, str, dict[str, StorageLayer]]]:
    """Yield guest, disk and its storage by node, where nodes that know it have nothing in common."""
    by_disk: dict[tuple[str, str], dict[str, dict[str, StorageLayer]]] = {}
    for node, host in known_hosts(facts, "disks"):
        for guest, disk in disks_of_guests(facts, host):
            if any(layer.kind == DRBD for layer in disk.layers):
                # Each node has a disk of its own below it.
                continue
            known = {layer.identity: layer for layer in disk.layers if layer.identity and layer.kind in kinds}
            if known:
                by_disk.setdefault((guest.id, disk.target), {})[node] = known
    for (guest_id, target), by_node in by_disk.items():
        if not set.intersection(*(set(known) for known in by_node.values())):
            yield guest_id, target, {node: next(iter(known.values())) for node, known in by_node.items()}


def _check_disk_differs(facts: Facts) -> Iterator[Problem]:
    for guest, target, by_node in _differing_storage(facts, (MULTIPATH, "iscsi", "fc")):
        yield Problem(
            subject=guest,
            said=f"disk {target} is a different device on each node: after a failover the guest starts with other data",
            chain=", ".join(f"{node}: {layer.identity}" for node, layer in by_node.items()),
            by_hand=("name the disk in the definition by /dev/disk/by-id, which is the same on all nodes",),
        )


def _check_export_differs(facts: Facts) -> Iterator[Problem]:
    for guest, target, by_node in _differing_storage(facts, (NFS,)):
        yield Problem(
            subject=guest,
            said=f"disk {target} is on a different NFS export on each node: after a failover the guest may start "
            "with other data",
            chain=", ".join(f"{node}: {layer.name}" for node, layer in by_node.items()),
            by_hand=("mount the same export on all nodes",),
        )


RULES = in_area(
    "storage",
    Rule(
        id="disk-differs",
        severity=ERROR,
        needs=(CIB, NODES),
        find=_check_disk_differs,
        looks_at="The WWIDs of the disks that a guest's definition names, on all nodes.",
        why="/dev/sdb and the names of multipath maps may mean another disk on another node.",
    ),
    Rule(
        id="export-differs",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_export_differs,
        looks_at="The NFS exports below each guest's disks, on all nodes.",
        why="The same path may lead to another folder of the server.",
    ),
    Rule(
        id="one-path",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_one_path,
        looks_at="The live paths of each multipath map below guests' disks.",
        why="Multipath hides the failure of a path until the last one fails.",
    ),
    Rule(
        id="one-card",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_one_card,
        looks_at="The adapters that the live paths go through.",
        why="Two paths over one adapter are lost together.",
    ),
)
