"""cluster diff names the host files that differ, and apply installs them."""

from __future__ import annotations

import json
import re

import pytest

from tests.sim import clusters, invariants, week
from tests.sim.described import APPLY, DIFF, applied, by_hand, describe, unchanged
from tests.sim.tools import sbd
from tests.sim.verbs.cluster import DESCRIPTION, add_bare_hosts, bare_hosts, pair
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


def test_old_files_are_named_and_installed_without_a_restart():
    world = with_sbd()
    qemu = find_qemu(world, "web1")
    wanted = world.nodes["n2"].files.read(SBD)
    world.nodes["n2"].files.put(SBD, "SBD_WATCHDOG_DEV=/dev/watchdog\nSBD_OPTS=\n")
    for name in ("n1", "n2"):
        world.nodes[name].files.put(SYSCTL, "# of an earlier release\n")
    for line in (DIFF, f"{APPLY} --dry-run", f"{APPLY} --keep-host-files"):
        answer = json.loads(world.kvmha("n1", f"{line} --json", rc=0).out)
        assert answer["files"] == [SYSCTL]
        assert answer["host_files"]["differing"] == {"n1": [SYSCTL], "n2": [SBD, SYSCTL]}
        assert list_named(unchanged(world, line, rc=0)) == [("n2", SBD), ("n1, n2", SYSCTL)]
    assert answer["host_files"]["command"] == f"kvmha {APPLY}"
    assert "n2: sbd still has its old settings: drain this node" in world.kvmha("n1", APPLY, rc=0).out
    assert world.nodes["n2"].files.read(SBD) == wanted
    assert "host file" not in unchanged(world, DIFF, rc=0)
    assert find_qemu(world, "web1") is qemu


def test_a_cluster_with_one_old_file_is_not_said_to_match_until_it_is_installed():
    world = applied()
    assert unchanged(world, DIFF, rc=0) == "no differences\n"
    world.nodes["n2"].files.remove(SYSCTL)
    assert "no differences" not in unchanged(world, DIFF, rc=0)
    assert world.kvmha("n1", APPLY, rc=0).out.endswith("the cluster matches its description\n")
    assert unchanged(world, DIFF, rc=0) == "no differences\n"


def test_a_new_cluster_on_hosts_without_their_files_has_work_left():
    world = bare_hosts()
    assert f"left to do: install the host files that differ: kvmha {APPLY}" in world.kvmha("n1", APPLY, rc=1).out
    world.kvmha("n1", APPLY, rc=0)


def test_a_host_that_does_not_answer_is_named_and_stops_only_a_change_of_files():
    world = pair()
    world.nodes["n1"].missing_programs = {"ssh"}
    for line in (DIFF, APPLY):
        assert "not compared: host files of n2: ssh is not installed" in world.kvmha("n1", line, rc=0).out
    describe(world, "firewall: no", "firewall: no, panic: 20")
    assert "on every node its node.sh" in unchanged(world, APPLY, rc=2)
    describe(world, ", panic: 20", "")
    world.nodes["n1"].missing_programs = set()
    invariants.cut_power(world, world.nodes["n2"])
    assert "not compared: host files of n2: ssh" in world.kvmha("n1", DIFF, rc=0).out


@pytest.mark.in_turns
def test_sbd_gets_a_shorter_timeout_by_the_steps_and_is_not_removed_while_it_runs():
    world = with_sbd()
    describe(world, "/dev/watchdog}", "/dev/watchdog, watchdog_timeout: 4}")
    assert "apply the file with sbd.stonith_watchdog_timeout: 10 first" in unchanged(world, APPLY, rc=2)
    kept = ", stonith_watchdog_timeout: 10"
    describe(world, "timeout: 4", f"timeout: 4{kept}")
    assert "left to do: n3: sbd still has its old settings" in world.kvmha("n1", APPLY, rc=1).out
    describe(world, kept, "")
    unchanged(world, APPLY, rc=2)
    for name, node in world.nodes.items():
        world.kvmha(name, f"drain {name}", rc=0)
        invariants.excuse(world, node)
        by_hand(world, name, "systemctl reboot")
        world.kvmha(name, f"undrain {name}", rc=0)
    world.kvmha("n1", APPLY, rc=0)
    describe(world, "sbd: {watchdog: /dev/watchdog, watchdog_timeout: 4}\n", "")
    assert "sbd: cannot be removed while it runs" in unchanged(world, APPLY, rc=2)


def test_the_disks_of_a_pool_make_no_file_differ():
    world = week.set_up_pair()
    world.kvmha("n1", f"guest create new1 {week.FIELDS} --stopped", rc=0)
    answer = json.loads(world.kvmha("n1", f"{DIFF} --json", rc=0).out)
    assert answer["host_files"] == {"differing": {}, "not_compared": {}, "command": ""}
