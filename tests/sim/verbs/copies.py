"""The verbs that start throw-away copies of guests: backup prove, guest try and site rehearse."""

from __future__ import annotations

import os

from kvmha.actions.sandbox import copy_group
from kvmha.policy.backups import backup_records
from kvmha.store import blocks
from kvmha.store.files import COPY_SOCKETS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import invariants, sites
from tests.sim.driver import Case
from tests.sim.guests import END, REWIND
from tests.sim.verbs import backups
from tests.sim.verbs.sites import replicated
from tests.sim.violation import Violation

SERVERS = ("nbdkit", "qemu-nbd", "restic", "flock")


def check_no_copy(world):
    """Check that no copy is left, nor a server of its disks, nor its folder."""
    left = [each.name for each in invariants.find_qemus(world) if each.name not in ("web1", "db1")]
    above, start = os.path.split(COPY_SOCKETS.path)
    for node in world.nodes.values():
        left += [repr(each) for each in node.processes.values() if each.argv[0] in SERVERS]
        left += [f"{node.name}:{above}/{name}" for name in node.host.list_names(above) if name.startswith(start)]
    if left:
        raise Violation("nothing of a copy stays", ", ".join(left))


def is_proven(world):
    (partition,) = invariants.find_partitions(world)
    properties = own_properties.read(cib.parse(partition.cib.text), blocks.BACKUPS)
    proof = backup_records.parse_records(properties)[1].get("web1")
    return bool(proof and proof.has_passed)


def was_tried(world):
    """Tell whether the copy has written to both of its disks."""
    copy = world.guests.by_uuid.get(copy_group.name_copy("web1", copy_group.TRY).uuid)
    return bool(copy and copy.count and len(copy.disks) == 2)


def is_rehearsed(world):
    rehearsal = sites.read_replicas(world)["web1"].rehearsal
    return bool(rehearsal) and rehearsal.state == backup_records.ANSWERS


def make_case(line, use, is_done, world, node="n1", **fields):
    def again(world, _done):
        # Before the next command can clean up.
        check_no_copy(world)
        return world.kvmha(node, line)

    orders = {f"web1-{use}": [END, REWIND]}
    return Case(line, is_done, world, node, orders=orders, again=again, then=check_no_copy, **fields)


CASES = [
    make_case("backup prove web1", copy_group.PROOF, is_proven, backups.with_backup, points=8),
    make_case("guest try web1 --for 3s", copy_group.TRY, was_tried, backups.with_backup, points=6),
    make_case("site rehearse web1", copy_group.REHEARSAL, is_rehearsed, replicated, "b1", points=6),
]
