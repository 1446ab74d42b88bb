"""The constraints of a guest to its DRBD disks, as they come and go."""

from __future__ import annotations

import pytest

from kvmha.actions.admission.author import Author
from kvmha.actions.guest_config import change, resource_change
from kvmha.cluster.description import cluster_yaml, render
from kvmha.tools.pacemaker import cib
from tests.unit.features.guests.commands import UUID
from tests.unit.fixed_cib import (
    FixedCib,
)

DESCRIPTION = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
drbd:
  - {name: old, minor: 1, disk: /dev/vg0/old, port: 7701}
  - {name: new, minor: 2, disk: /dev/vg0/new, port: 7702}
"""

AUTHOR = Author(name="root", node="n1", at=1.0)


def definition(source):
    return (f"<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid><memory unit='MiB'>64</memory><os><type "
            f"machine='pc-q35-7.2'>hvm</type></os><devices><disk type='block'><source dev='{source}'/>"
            "<target dev='vda'/></disk></devices></domain>")  # fmt: skip


@pytest.mark.parametrize("guests", ["", "guests: [{name: web1}]", "guests: [{name: web1, disks: [old]}]"])
def test_a_guest_stays_tied_to_a_disk_until_that_is_released(guests):
    old = "drbd-old-clone"
    new = "drbd-new-clone"
    bare, described = (cluster_yaml.parse(DESCRIPTION + text, "cluster.yaml") for text in ("", guests))
    cluster = FixedCib(render.render_cib(bare))
    root = cluster.root

    def store(source, released):
        document = cib.load(cib.format_tree(root))
        words = {"source": "web1", "author": AUTHOR, "released": released}
        change.plan_update(cluster, document, described, "web1", definition(source), **words).apply(root)
        live = cluster.configuration
        ties = {each.with_resource for each in live.colocations if each.resource == "web1"}
        assert ties == {each.first for each in live.orders if each.then == "web1"}
        return ties

    empty = cib.load(cib.format_tree(root))
    change.plan_addition(cluster, empty, bare, definition("/dev/drbd1"), (), source="web1", author=AUTHOR).apply(root)
    assert store("/dev/drbd2", ()) == {old, new}
    assert store("/dev/drbd2", ["old"]) == {new}
    assert store("/dev/vg0/other", ()) == {new}
    assert store("/dev/vg0/other", ["new"]) == set()


def test_a_guest_on_drbd_waits_for_no_locks_although_the_description_leaves_its_disks_out():
    bare, described = (
        cluster_yaml.parse(DESCRIPTION + text, "cluster.yaml") for text in ("", "guests: [{name: web1}]")
    )
    cluster = FixedCib(render.render_cib(bare))
    second = definition("/dev/drbd2").replace("web1", "web2").replace(UUID[:8], "0badc0de")
    for description, xml in ((bare, definition("/dev/drbd1")), (described, second)):
        document = cib.load(cib.format_tree(cluster.root))
        change.plan_addition(cluster, document, description, xml, (), source="web", author=AUTHOR).apply(cluster.root)
    assert [order.id for order in cluster.configuration.orders if order.sets] == []


def test_a_guest_whose_resource_is_gone_leaves_no_empty_set():
    guests = "guests: [{name: web1, disks: [old]}, {name: web2}]"
    root = cib.load(render.render_cib(cluster_yaml.parse(DESCRIPTION + guests, "cluster.yaml"))).copy_tree()
    (primitive,) = root.findall(".//primitive[@id='web2']")
    primitive.getparent().remove(primitive)
    resource_change.remove_resource(root, "web2")
    assert [[reference.get("id") for reference in each] for each in root.iter("resource_set")] == [["web1"]]
