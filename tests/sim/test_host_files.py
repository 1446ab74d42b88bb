"""cluster diff and apply name the host files that differ, and the command that they print installs them."""

from __future__ import annotations

import json
import re

from tests.sim import clusters, invariants, week
from tests.sim.described import APPLY, DIFF, applied, describe, unchanged
from tests.sim.tools import sbd
from tests.sim.verbs.cluster import DESCRIPTION, add_bare_hosts, pair
from tests.sim.verbs.guests import find_qemu
from tests.sim.world import World

SETUP = f"cluster setup {DESCRIPTION}"
SBD = "/etc/default/sbd"
SYSCTL = "/etc/sysctl.d/60-kvmha.conf"


def list_named(out):
    return re.findall(r"(?m)^host file differs on (.+): (.+)$", out)


def with_sbd():
    """Return three nodes with sbd."""
    world = World()
    names = ("n1", "n2", "n3")
    nodes = add_bare_hosts(world, names)
    text = f"cluster: demo\nnotify: none\n{nodes}migration: {{transport: tcp}}\nhosts: {{firewall: no}}\n"
    world.nodes["n1"].files.put(DESCRIPTION, text)
    clusters.share_folder(world, names)
    invariants.watch(world)
    world.kvmha("n1", SETUP, rc=0)
    clusters.add_guest(world, "n1", "web1", "raw")
    for node in world.nodes.values():
        sbd.install(node)
    describe(world, "migration:", "sbd: {watchdog: /dev/watchdog}\nmigration:")
    world.kvmha("n1", SETUP, rc=0)
    return world


def test_old_files_are_named_and_the_printed_command_installs_them_without_a_restart():
    world = with_sbd()
    qemu = find_qemu(world, "web1")
    wanted = world.nodes["n2"].files.read(SBD)
    world.nodes["n2"].files.put(SBD, "SBD_WATCHDOG_DEV=/dev/watchdog\nSBD_OPTS=\n")
    for name in ("n1", "n2"):
        world.nodes[name].files.put(SYSCTL, "# of an earlier release\n")
    for line in (DIFF, f"{APPLY} --dry-run", APPLY):
        answer = json.loads(world.kvmha("n1", f"{line} --json", rc=0).out)
        assert answer["files"] == [SYSCTL]
        assert answer["host_files"]["differing"] == {"n1": [SYSCTL], "n2": [SBD, SYSCTL]}
        out = unchanged(world, line, rc=0)
        assert list_named(out) == [("n2", SBD), ("n1, n2", SYSCTL)]
        command = answer["host_files"]["command"].removeprefix("kvmha ")
        assert f": kvmha {command}\n" in out
    assert "n2: sbd still has its old settings: drain this node" in world.kvmha("n1", command, rc=0).out
    assert world.nodes["n2"].files.read(SBD) == wanted
    assert "host file" not in unchanged(world, DIFF, rc=0)
    assert find_qemu(world, "web1") is qemu


def test_a_cluster_with_one_old_file_is_not_said_to_match():
    world = applied()
    assert unchanged(world, DIFF, rc=0) == "no differences\n"
    world.nodes["n2"].files.remove(SYSCTL)
    assert "no differences" not in unchanged(world, DIFF, rc=0)
    assert unchanged(world, APPLY, rc=0).endswith(f"kvmha {SETUP}\nall else matches the description\n")


def test_a_host_that_does_not_answer_is_named_and_stops_nothing():
    world = pair()
    world.nodes["n1"].missing_programs = {"ssh"}
    for line in (DIFF, APPLY):
        assert "not compared: host files of n2: ssh is not installed" in world.kvmha("n1", line, rc=0).out
    world.nodes["n1"].missing_programs = set()
    invariants.cut_power(world, world.nodes["n2"])
    assert "not compared: host files of n2: ssh" in world.kvmha("n1", DIFF, rc=0).out


def test_the_disks_of_a_pool_make_no_file_differ():
    world = week.set_up_pair()
    world.kvmha("n1", f"guest create new1 {week.FIELDS} --stopped", rc=0)
    answer = json.loads(world.kvmha("n1", f"{DIFF} --json", rc=0).out)
    assert answer["host_files"] == {"differing": {}, "not_compared": {}, "command": ""}
