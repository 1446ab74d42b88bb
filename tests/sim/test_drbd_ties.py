"""The ties between a guest and its DRBD disks."""

from __future__ import annotations

import json

from kvmha.actions.guest_config import open_disks
from kvmha.cluster.description import primary_role
from tests.sim import described
from tests.sim.guests import DROP, END
from tests.sim.pair import apply, pair
from tests.sim.verbs.pair import VDA, VDB

DESCRIBED = "guests:\n  - {name: web1, prefers: n1}\n"

YAML = "/root/cluster.yaml"


def list_differences(world):
    plan = json.loads(world.kvmha("n1", f"cluster diff {YAML} --json").out)
    return [each["id"] for each in (*plan["to_do"], *plan["by_hand"])]


def test_a_tie_stays_until_qemu_has_let_go():
    world = pair()
    world.guests.allow("web1", DROP)
    world.kvmha("n2", "guest undo web1", rc=0)
    world.kvmha("n1", "guest set web1 disks=[]", rc=0)
    apply(world, DESCRIBED)
    world.kvmha("n1", "cluster watch", rc=0)
    live = described.live(world).records
    assert (primary_role.list_ties(live), open_disks.read(live)) == ({"web1": (VDA, VDB)}, {VDB})
    assert live.resource("web1").params.get("drbd_resources") == f"{VDA} {VDB}"
    world.guests.allow("web1", END)
    world.kvmha("n1", "guest restart web1", rc=0)
    world.kvmha("n1", "cluster watch", rc=0)
    live = described.live(world).records
    assert (primary_role.list_ties(live), open_disks.read(live)) == ({"web1": (VDA,)}, set())
    assert list_differences(world) == []
