"""One processor and one machine type for the cluster, where n3 has an older processor than n1 and n2."""

from __future__ import annotations

import json

import pytest

from kvmha.policy.hosts.cluster_processor import parse_cpu_name
from kvmha.policy.hosts.processors import Cpu
from kvmha.tools.domain.processor import parse_cpu
from tests.sim import clusters, invariants
from tests.sim.guests import DROP, END
from tests.sim.tools.libvirt_processors import Processor
from tests.sim.verbs import cluster
from tests.sim.verbs.guests import IMAGE, NEW, find_defined, find_qemu, with_files

CREATE = f"guest create new1 {NEW} disk=16M pool=one image={IMAGE} prefers=n1"

COMMON = Cpu(model="Nehalem", vendor="Intel", required=("hypervisor",), disabled=("aes", "pclmuldq"))


def make_older(node):
    processor = node.part(Processor)
    processor.model = "Nehalem"
    processor.more = {"hypervisor"}


@clusters.stored
def unequal():
    world = with_files()
    make_older(world.nodes["n3"])
    return world


def publish(world):
    for node in (*world.nodes, "n1"):
        world.kvmha(node, "cluster facts --publish", rc=0)


def read_cpu(world, name="new1"):
    return parse_cpu(find_defined(world, name).xml)


def list_checked(world, node="n1"):
    points = json.loads(world.kvmha(node, "status --json").out)["points"]
    return [point for point in points if point["name"] == "check" and point["level"] != "well"]


def test_a_new_guest_has_what_all_nodes_have_and_migrates_both_ways():
    world = unequal()
    (warning,) = world.kvmha("n1", CREATE, rc=0).err.splitlines()
    assert "its image has no boot code" in warning
    assert read_cpu(world) == COMMON
    for node in ("n3", "n1"):
        world.kvmha("n1", f"migrate new1 {node} --no-probe", rc=0)
    publish(world)
    assert list_checked(world) == []


def test_the_hosts_own_processor_is_named_beforehand_and_refused_and_the_remedy_restarts_nothing():
    world = unequal()
    world.kvmha("n1", f"{CREATE} cpu=host-passthrough", rc=0)
    assert "n3: its processor lacks features that the guest has: aes, pclmuldq" in (
        world.kvmha("n1", "migrate new1 n3 --no-probe", rc=2).err
    )
    world.kvmha("n1", "migrate new1 n2 --no-probe", rc=0)
    publish(world)
    (point,) = list_checked(world)
    assert point["level"] == "reduced"
    assert "n3 lacks aes, pclmuldq (all have Nehalem)" in point["said"]
    assert "kvmha guest set new1 cpu=cluster" in point["remedy"]
    process = find_qemu(world, "new1").process
    world.kvmha("n1", "guest set new1 cpu=cluster", rc=0)
    assert (read_cpu(world), find_qemu(world, "new1").process) == (COMMON, process)
    for node in ("n1", "n2"):
        (point,) = list_checked(world, node)
        assert "still runs with: n3 lacks aes, pclmuldq" in point["said"]
        assert point["remedy"].startswith("kvmha guest restart new1")
    world.guests.allow("new1", END, DROP)
    world.kvmha("n1", "guest restart new1", rc=0)
    publish(world)
    assert list_checked(world) == []


def test_the_hosts_own_processor_migrates_to_an_equal_host_that_is_updated_and_not_back():
    world = with_files()
    world.kvmha("n1", f"{CREATE} cpu=host-passthrough", rc=0)
    world.nodes["n2"].part(Processor).more.add("gds-no")
    assert "a newer microcode, kernel or QEMU adds gds-no" in world.kvmha("n1", "preflight new1 n2").out
    world.kvmha("n1", "migrate new1 n2 --no-probe", rc=0)
    assert "lacks features that the guest has: gds-no" in world.kvmha("n1", "migrate new1 n1 --no-probe", rc=2).err


def test_a_node_that_is_away_counts_as_it_last_reported():
    world = unequal()
    publish(world)
    invariants.cut_power(world, world.nodes["n3"])
    world.nodes["n3"].is_broken = True
    world.settle()
    assert "n3" not in world.kvmha("n1", CREATE, rc=0).err
    assert read_cpu(world) == COMMON


def test_a_node_that_has_never_reported_is_named():
    world = unequal()
    invariants.cut_power(world, world.nodes["n3"])
    world.nodes["n3"].is_broken = True
    world.settle()
    world.nodes["n1"].files.put("/var/lib/kvmha/processors.json", "{")
    assert "may not run on n3, whose processor is not known" in world.kvmha("n1", f"{CREATE} --dry-run", rc=0).err


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("cpu=Westmere", "cpu: Westmere: n3 lacks aes (all nodes have Nehalem"),
        ("cpu=Pentium9", "cpu: no such model: Pentium9"),
        ("cpu=Nehalem,-avx512", "cpu: no such feature: avx512"),
        ("cpu=Nehalem,aes", 'cpu: not valid: "Nehalem,aes"'),
        ("machine=pc-q35-10.0", "pc-q35-10.0"),
        ("machine=isapc", 'machine: not valid: "isapc"'),
    ],
)
def test_what_a_node_lacks_is_refused(field, message):
    assert message in unequal().kvmha("n1", f"{CREATE} {field}", rc=2).err


def test_cluster_yaml_names_those_of_new_guests_and_a_clone_keeps_its_own():
    named = "new_guests: {cpu: 'Westmere,-aes', machine: pc-q35-6.2}\npools:"
    world = cluster.edit_description(unequal(), "pools:", named)
    before = find_defined(world, "web1").xml
    world.kvmha("n1", cluster.APPLY, rc=0)
    world.kvmha("n1", CREATE, rc=0)
    assert (read_cpu(world), find_defined(world, "web1").xml) == (Cpu(model="Westmere", disabled=("aes",)), before)
    assert "pc-q35-6.2" in find_defined(world, "new1").xml
    world.kvmha("n2", "guest clone db1 db2 --keep-identity --stopped", rc=0)
    world.kvmha("n2", "guest clone db1 db3 --keep-identity --stopped cpu=kvm64 machine=pc-q35-7.0", rc=0)
    assert (read_cpu(world, "db2"), read_cpu(world, "db3")) == (Cpu(), Cpu(model="kvm64"))
    assert "pc-q35-7.0" in find_defined(world, "db3").xml
    assert "another chipset" in world.kvmha("n1", "guest set db1 machine=pc", rc=2).err


@pytest.mark.parametrize(
    ("line", "field", "cpu", "note"),
    [
        ("cpu: x86-64-v2", "", parse_cpu_name("x86-64-v2"), ""),
        ("", "", Cpu(model="kvm64", required=("lahf_lm",)), ""),
        ("cpu: host", "", COMMON, "cpu: Nehalem, was that of its host"),
        ("cpu: Westmere,flags=-pcid", "", COMMON, "cpu: Nehalem, was Westmere: n3 lacks aes"),
        ("cpu: x86-64-v2-AES", "cpu=cluster", COMMON, "cpu: Nehalem, was x86-64-v2-AES"),
    ],
)
def test_an_imported_guest_keeps_a_processor_that_all_nodes_have(line, field, cpu, note):
    world = unequal()
    world.nodes["n1"].files.put("/root/backup/qemu-server.conf", f"name: new1\nmemory: 512\n{line}\n")
    done = world.kvmha("n1", f"guest import /root/backup --json {field}", rc=0)
    assert read_cpu(world) == cpu
    assert [each for each in json.loads(done.out)["changed"] if each.startswith("cpu")] == [note] * bool(note)


def test_node_add_names_the_guests_that_an_older_host_cannot_run():
    world = cluster.third_host()
    name = next(iter(invariants.find_places(world)))
    world.kvmha("n1", f"guest set {name} cpu=cluster", rc=0)
    make_older(world.nodes["n3"])
    warnings = world.kvmha("n1", f"node add n3 {cluster.DESCRIPTION} --dry-run", rc=0).err
    assert "n3: the nodes' processors differ: n3 lacks aes, pclmuldq (all have Nehalem)" in warnings
    assert f"{name}: cannot run on every node with its processor Westmere: n3 lacks aes, pclmuldq" in warnings
