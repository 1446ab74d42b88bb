"""Rules about what is below DRBD: the sectors of its disks, their thin pools, and SELinux's labels."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import known_hosts
from kvmha.cluster.check.rule import ERROR, NODES, WARNING, Rule, in_area, not_known
from kvmha.cluster.facts import Facts
from kvmha.policy.disks import thin_layout
from kvmha.problem import Problem
from kvmha.remedy import advise_step
from kvmha.tools.block import dmsetup
from kvmha.tools.linux import security_modules


def _check_sectors(facts: Facts) -> Iterator[Problem]:
    for node in facts.nodes:
        if node.host is not None and (reason := node.host.why_unknown.get("replica_disks")):
            yield not_known(node.node, reason)
    by_resource: dict[str, dict[str, int]] = {}
    for name, host in known_hosts(facts, "replica_disks"):
        for disk in host.replica_disks or ():
            by_resource.setdefault(disk.resource, {})[name] = disk.sector_size
    for resource, sizes in by_resource.items():
        if problem := thin_layout.find_sector_error(sizes):
            chain = "blockdev --getss of the disk below it, on each node"
            yield Problem(subject=resource, said=problem, chain=chain, by_hand=(thin_layout.SECTOR_REMEDY,))


def _check_chunks(facts: Facts) -> Iterator[Problem]:
    for node, host in known_hosts(facts, "replica_disks"):
        for pool, size in sorted({(disk.thin_pool, disk.chunk_size) for disk in host.replica_disks or ()}):
            if problem := thin_layout.find_chunk_warning(pool, size):
                yield Problem(
                    subject=node,
                    said=problem,
                    chain=f"{size >> 10} KiB; expected {thin_layout.LARGEST_GOOD_CHUNK >> 10} KiB at most",
                    by_hand=("a pool keeps its chunks: make a new one as in docs/disks.md, and kvmha disk move to it",),
                )


def _check_metadata_snapshots(facts: Facts) -> Iterator[Problem]:
    for node, host in known_hosts(facts, "replica_disks"):
        for pool in sorted({disk.thin_pool for disk in host.replica_disks or () if disk.has_foreign_snapshot}):
            release = f"dmsetup message /dev/mapper/{dmsetup.name_pool_device(pool)} 0 release_metadata_snap"
            yield Problem(
                subject=node,
                said=f"{pool} has a metadata snapshot of another program: it frees no blocks, and backups read all",
                chain="dmsetup status shows a held metadata root; release it once that program has ended",
                by_hand=(advise_step(release, node=node),),
            )


def _check_labels(facts: Facts) -> Iterator[Problem]:
    for node in facts.nodes:
        if node.host is None:
            continue
        if reason := node.host.why_unknown.get("mislabelled"):
            yield not_known(node.node, reason)
        if wrong := node.host.mislabelled:
            yield Problem(
                subject=node.node,
                said="SELinux may keep DRBD's handlers from their files: no guest on DRBD would fail over to it",
                chain=f"{wrong[0]}, and {len(wrong) - 1} more" if wrong[1:] else wrong[0],
                by_hand=(
                    advise_step(f"semodule -X 200 -i {security_modules.MODULE}", node=node.node),
                    advise_step("restorecon -R /usr/lib/kvmha /usr/share/kvmha /var/lib/kvmha", node=node.node),
                ),
            )


RULES = in_area(
    "storage",
    Rule(
        id="selinux-labels",
        severity=ERROR,
        needs=(NODES,),
        find=_check_labels,
        looks_at="The labels of DRBD's handlers and records, where SELinux is enforcing.",
        why="After a relabel, DRBD may promote no survivor.",
    ),
    Rule(
        id="sectors-differ",
        severity=ERROR,
        needs=(NODES,),
        find=_check_sectors,
        looks_at="The logical sectors of the disks below each DRBD resource, on all nodes.",
        why="The replicas connect without a warning, and the first write of 512 bytes detaches the one with 4096.",
    ),
    Rule(
        id="thin-chunks",
        severity=WARNING,
        needs=(NODES,),
        find=_check_chunks,
        looks_at="The chunks of the thin pools below DRBD.",
        why="By itself LVM gives a pool of 8 TB chunks of 4 MiB, which each first write has to fill with zeros.",
    ),
    Rule(
        id="thin-metadata-snapshot",
        severity=WARNING,
        needs=(NODES,),
        find=_check_metadata_snapshots,
        looks_at="Foreign metadata snapshots of the thin pools below DRBD.",
        why="One outlasts a reboot, and keeps its pool from freeing blocks.",
    ),
)
