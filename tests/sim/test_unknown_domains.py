"""Domains that the cluster does not know: second copies by name or by disk, and those that a drain leaves behind."""

from __future__ import annotations

import json

import pytest

from tests.sim import clusters, faults, invariants
from tests.sim.files import Link
from tests.sim.guest_stories import virsh
from tests.sim.guests import END, STOP
from tests.sim.test_same_things import LOCAL, find_bad, overridden, status
from tests.sim.tools import images

DISK = f"{clusters.SHARED}/web1-vdb.raw"

ALIAS = f"{clusters.SHARED}/alias.raw"


@pytest.fixture
def world(monkeypatch):
    """web1 runs on n1, on storage that has no locks, as a SAN."""
    world = clusters.three_nodes()
    world.watchers = []
    world.guests.is_watched = False
    world.nodes["n1"].files.put(ALIAS, Link(DISK))
    take_lock = images.take_lock
    monkeypatch.setattr(images, "take_lock", lambda process, file, path, *_uses: take_lock(process, file, path, (), ()))
    return world


def create(world, node, name, path=""):
    """Start a domain by hand, from a file without a UUID."""
    disk = clusters.DISK.format(image_format="raw", path=path, target="vda") if path else ""
    world.nodes[node].files.put("/root/own.xml", clusters.DOMAIN.format(name=name, uuid="", disks=disk))
    virsh(world, node, "create", "/root/own.xml")


@pytest.mark.parametrize(
    ("node", "name", "path"), [("n2", "web1", ""), ("n2", "web1", DISK), ("n2", "test", ALIAS), ("n1", "test", DISK)]
)
def test_a_domain_with_the_name_or_a_disk_of_a_guest_is_a_second_copy_and_the_remedy_ends_it(world, node, name, path):
    create(world, node, name, path)
    values = status(world)
    assert values["double_runs"] == ["web1"]
    (remedy,) = next(point["remedies"] for point in values["points"] if point["level"] == "bad")
    assert (remedy["node"], remedy["command"]) == (node, f"virsh destroy {name}")
    assert world.run(node, *remedy["words"]).rc == 0
    assert not find_bad(world)
    assert invariants.find_places(world) == {"web1": "n1", "db1": "n2"}


def test_a_guest_does_not_start_beside_its_copy_with_another_uuid(world):
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest set web1 nodes=n1,n2", rc=0)
    world.kvmha("n1", "guest stop web1", rc=0)
    create(world, "n3", "test", DISK)
    assert f"web1: the domain test on n3, which the cluster does not know, writes to {DISK}" in find_bad(world)
    virsh(world, "n3", "destroy", "test")
    create(world, "n3", "web1", DISK)
    assert world.kvmha("n1", "guest start web1").rc
    assert "web1 already runs on n3" in world.story()
    virsh(world, "n3", "destroy", "web1")
    world.kvmha("n1", "guest start web1", rc=0)


def test_the_same_path_on_the_own_disk_of_another_node_is_no_second_copy():
    world = overridden()
    create(world, "n1", "test", LOCAL)
    assert status(world)["double_runs"] == []


def test_a_drain_names_the_domain_that_stays_beside_a_guest_that_is_tied_to_its_host():
    world = clusters.three_nodes()
    world.kvmha("n1", "guest set db1 nodes=n2 --override", rc=0)
    faults.inject(world, faults.UNKNOWN_DOMAIN, world.nodes["n2"])
    world.settle()
    assert json.loads(world.kvmha("n1", "drain n2 --dry-run --json", rc=2).out)["other_domains"] == ["scratch"]
    refusal = world.kvmha("n2", "drain n2", rc=2).err
    assert "db1: no node can take it" in refusal
    assert "scratch: stays on n2" in refusal
    world.guests.allow("db1", END, STOP)
    out = world.kvmha("n2", "drain n2 --override", rc=0).out
    assert "but scratch still runs there" in out
    assert "empty" not in out
    world.kvmha("n2", "undrain n2", rc=0)
    assert invariants.find_places(world) == {"web1": "n1", "db1": "n2", "scratch": "n2"}
