"""kvmha drbd convert, and the ties between a guest and its DRBD disks in both forms."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.guest_config import open_disks
from kvmha.cluster.description import primary_role
from kvmha.tools.pacemaker.cib import editor
from kvmha.tools.pacemaker.promotion_constraints import PromotedResource, create_argv, exclusion_xml
from tests.sim import invariants
from tests.sim.guests import DROP, END
from tests.sim.pair import apply, edit_cib, pair
from tests.sim.tools.libvirt_hooks import HOOK
from tests.sim.verbs.conversion import YAML, apply_text, earlier_pair, is_converted, read_cib
from tests.sim.verbs.pair import VDA, VDB

DESCRIBED = "guests:\n  - {name: web1, prefers: n1}\n"

ROLE_TIE = f"primary-{VDB}-with-primary-{VDA}"


def list_differences(world):
    plan = json.loads(world.kvmha("n1", f"cluster diff {YAML} --json").out)
    return [each["id"] for each in (*plan["to_do"], *plan["by_hand"])]


def refusal(world):
    error = world.kvmha("n1", "drbd convert", rc=2).err
    assert primary_role.find(read_cib(world)) == "resource"
    return error


def test_a_converted_cluster_is_what_its_unchanged_description_renders_and_its_guest_migrates():
    world = earlier_pair()
    apply(world, DESCRIBED)
    assert list_differences(world) == []
    planned = json.loads(world.kvmha("n2", "drbd convert --dry-run --json", rc=0).out)
    assert planned == {
        "changed": True,
        "guests": ["web1"],
        "removed": [f"primary-{VDA}", f"primary-{VDB}"],
        "dry_run": True,
    }
    assert not is_converted(world)
    world.kvmha("n2", "drbd convert", rc=0)
    world.settle()
    assert (is_converted(world), list_differences(world)) == (True, [])
    assert "already" in world.kvmha("n1", "drbd convert", rc=0).out
    world.kvmha("n1", "migrate web1 n2", rc=0)
    assert "cannot be undone" in apply_text(world, '"8.4"', '"8.4", primary: resource', rc=2).err


def test_apply_converts_only_with_the_field_also_guests_that_are_not_described():
    world = earlier_pair()
    edit_cib(world, lambda root: editor.remove(editor.require_element(root, ROLE_TIE)))
    assert "role-ties" in list_differences(world)
    apply(world, "")
    assert ROLE_TIE in [each.id for each in read_cib(world).colocations]
    assert "by hand" not in world.kvmha("n1", f"cluster diff {YAML}", rc=0).out
    apply_text(world, '"8.4"', '"8.4", primary: guest')
    world.settle()
    assert is_converted(world)


def test_nodes_that_are_not_ready_refuse_it():
    world = earlier_pair()
    world.nodes["n2"].files.remove(HOOK)
    world.kvmha("n2", "cluster facts")
    assert f"n2: has not reported that it has {HOOK}" in refusal(world)
    assert HOOK in apply_text(world, '"8.4"', '"8.4", primary: guest', rc=2).err
    world.nodes["n2"].is_broken = True
    invariants.cut_power(world, world.nodes["n2"])
    world.settle()
    assert "n2: offline" in refusal(world)


@pytest.mark.lasting_fault("a replica is excluded by hand")
def test_what_would_be_lost_with_a_role_refuses_it():
    world = earlier_pair()
    role = f"primary-{VDB}"
    world.run("n1", *create_argv(exclusion_xml(VDB, PromotedResource(name=role, primitive=role), own="n1", peer="n2")))
    world.run("n1", *create_argv(f'<rsc_location id="mine" rsc="{role}" node="n1" score="5"/>'))
    error = refusal(world)
    assert f"{VDB}: a replica is behind" in error
    assert f"mine: refers to {role}" in error


def test_a_migration_refuses_it():
    world = earlier_pair()
    seen = []
    world.on_step = lambda _process, name: seen.append(name) if "migrate web1: memory" in name else None
    world.start("n1", *create_argv('<rsc_location id="to-n2" rsc="web1" node="n2" score="INFINITY"/>'))
    world.wait_until(lambda: seen)
    assert "web1: migrate_to is under way on n1" in refusal(world)


@pytest.mark.parametrize("form", ["guest", "resource"])
def test_a_tie_stays_until_qemu_has_let_go(form):
    world = pair(form)
    world.guests.allow("web1", DROP)
    world.kvmha("n2", "guest undo web1", rc=0)
    world.kvmha("n1", "guest set web1 disks=[]", rc=0)
    apply(world, DESCRIBED)
    world.kvmha("n1", "cluster watch", rc=0)
    live = read_cib(world)
    assert (primary_role.list_ties(live), open_disks.read(live)) == ({"web1": (VDA, VDB)}, {VDB})
    assert live.resource("web1").params.get("drbd_resources") == (f"{VDA} {VDB}" if form == "guest" else None)
    world.guests.allow("web1", END)
    world.kvmha("n1", "guest restart web1", rc=0)
    world.kvmha("n1", "cluster watch", rc=0)
    live = read_cib(world)
    assert (primary_role.list_ties(live), open_disks.read(live)) == ({"web1": (VDA,)}, set())
    assert list_differences(world) == []
