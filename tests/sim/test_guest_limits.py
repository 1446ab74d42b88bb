"""The limits of a guest's disks, interfaces and processors, and what guest show prints."""

from __future__ import annotations

import pytest

from kvmha.policy.guests.rate_limits import summarize
from kvmha.tools.domain.rate_limits import read_limits
from tests.sim import clusters
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.refusals import assert_refused, assert_run_refused
from tests.sim.test_guest_devices import ask, lose_node
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt_devices import QEMU_CONF
from tests.sim.verbs.devices import FIRST, has_limits, type_lines, with_devices
from tests.sim.verbs.guests import find_qemu


def read_running(world, name):
    return summarize(read_limits(libvirt_xml.format_domain(find_qemu(world, name).definition)))


def drop_cpu_controller(world):
    for node in world.nodes.values():
        before = node.files.read(QEMU_CONF) if node.files.find(QEMU_CONF) else b""
        node.files.put(QEMU_CONF, before + b"cgroup_controllers = []\n")


@pytest.mark.in_turns
def test_limits_act_beside_a_waiting_change_last_through_migration_and_failover_and_are_taken_off():
    world = with_devices()
    given = f"limits.iops=200 limits.throughput.vda=50 MiB/s limits.bandwidth.{FIRST}=1Gbit limits.cpu=50%"
    said = type_lines(world, "guest set gw memory=512", f"guest set gw {given}")
    assert "gw: limits.iops.vda=200 takes effect at once, none before" in said
    is_limited = has_limits(iops="200", throughput="50MiB", cpu="50%", **{f"bandwidth.{FIRST}": "1Gbit"})
    assert is_limited(world)
    assert "gw: unchanged" in type_lines(world, f"guest set gw {given}")
    shown = type_lines(world, "guest show gw")
    assert {"gw: running on n2", "priority: 1", "memory: 1024 MiB", "limits.cpu: 50%"} <= {*shown.splitlines()}
    assert ("<" in shown, ask(world, "guest show gw")["waiting"]) == (False, [shown.splitlines()[-1][4:]])
    type_lines(world, "migrate gw n3")
    assert is_limited(world)
    lose_node(world)
    assert is_limited(world)
    type_lines(world, "guest set gw limits=none limits.iops=300")
    assert (has_limits(iops="300")(world), ask(world, "guest show gw")["waiting"]) == (True, [])


@pytest.mark.in_turns
def test_a_limit_that_only_the_definition_has_is_not_shown_as_present_until_it_is_set():
    world = with_devices()
    type_lines(world, "guest set gw limits.iops=200", "guest undo gw")
    assert {"name": "iops.vda", "defined": "none", "present": "200"} in ask(world, "guest show gw")["limits"]
    assert "limits.iops.vda: 200" in type_lines(world, "guest show gw")
    assert "gw: changed" in type_lines(world, "guest set gw limits.iops=none")
    assert has_limits()(world)


@pytest.mark.in_turns
def test_limits_last_through_what_copies_or_replaces_a_disk():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    type_lines(world, "guest set db1 limits.iops=200 limits.cpu=50%", "disk move db1 vda one", "snapshot create db1")
    type_lines(world, "guest clone db1 db2", "backup run db1", "backup restore db1 --new db3 pool=one", node="n2")
    type_lines(world, "guest start db3", "guest restart db1")
    assert [read_running(world, name) for name in ("db1", "db2", "db3")] == [{"iops": "200", "cpu": "50%"}] * 3


@pytest.mark.in_turns
def test_mistakes_change_nothing():
    world = clusters.three_nodes()
    for given, message in (
        ("limits.iops=200 limits.bandwidth=100M", 'db1: limits.bandwidth: not valid: "100M"'),
        ("limits.iops.vdx=200", "db1: limits.iops.vdx: no such disk (disks that take a limit: vda"),
        ("limits.bandwidth=1Gbit", "no such interface"),
        ("limits.iops=200 limits.iops=300", "given twice"),
        ("limits=200", "expected none, or such as limits.iops=200"),
    ):
        assert_refused(world, f"guest set db1 {given}", message)
    assert_refused(world, "guest add /root/db1.xml limits.iops=200", "kvmha guest set changes them")


@pytest.mark.in_turns
def test_a_limit_that_libvirt_refuses_is_not_stored_and_leaves_no_other():
    world = with_devices()
    drop_cpu_controller(world)
    assert_run_refused(world, "guest set gw limits.iops=200 limits.cpu=50%", "cgroup CPU controller is not mounted")
    assert has_limits()(world)


@pytest.mark.in_turns
def test_a_stopped_guest_gets_no_limit_with_which_it_would_not_start():
    world = with_devices()
    world.guests.allow("gw", STOP)
    drop_cpu_controller(world)
    type_lines(world, "guest stop gw", "guest set gw limits.iops=200")
    assert_refused(world, "guest set gw limits.cpu=50%", "it would not start with that")
    type_lines(world, "guest start gw")
    assert has_limits(iops="200")(world)


def test_a_definition_that_cannot_be_stored_takes_the_limits_back():
    world = with_devices()
    with held(world, "guest set gw limits.iops=200", "setBlockIoTune") as command:
        command.unrefused("n2", "guest set gw memory=512")
    assert (command.done.rc, has_limits()(world)) == (2, True)


@pytest.mark.in_turns
@pytest.mark.parametrize("source", ["", ", definition: gw.xml"])
def test_limits_of_a_description_act_at_once_follow_guest_set_and_go_with_their_field(source):
    world = with_devices()
    files = world.nodes["n1"].files
    text = files.read("/root/cluster.yaml").decode()

    def write(fields):
        files.put("/root/new.yaml", f"{text}guests:\n  - {{name: gw, prefers: n2{source}{fields}}}\n")

    def assert_no_drift():
        files.put("/root/shown.yaml", world.kvmha("n1", "cluster show", rc=0).out)
        assert ask(world, "cluster diff /root/shown.yaml")["to_do"] == []

    write(", limits: {iops: 2}")
    assert_refused(world, "cluster apply /root/new.yaml", 'limits: iops: not valid: "2"')
    write(f", limits: {{iops: 200, bandwidth.{FIRST}: 1Gbit}}")
    assert "limits.iops.vda" in type_lines(world, "cluster diff /root/new.yaml", rc=1)
    type_lines(world, "cluster apply /root/new.yaml", "cluster diff /root/new.yaml")
    assert has_limits(iops="200", **{f"bandwidth.{FIRST}": "1Gbit"})(world)
    assert_no_drift()
    assert "limits: {iops: 300}" in type_lines(world, "guest set gw limits.iops=300 limits.bandwidth=none")
    assert_no_drift()
    write("")
    type_lines(world, "cluster apply /root/new.yaml")
    assert has_limits()(world)
