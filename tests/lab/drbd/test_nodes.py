"""What happens to whole nodes: a split, fencing that is away, and one reboot after another.

All of it needs nodes with kernels of their own; sbd and its watchdog only virtual machines have.
"""

from __future__ import annotations

import pytest

from kvmha.lab import bmc
from tests.lab.drbd.test_power_cuts import move

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/features/apply/")]


@pytest.fixture
def boots(pair):
    """What tells which nodes have booted anew since the test began."""
    return Boots(pair)


class Boots:
    """The boots of all nodes, each with an id that its kernel made up."""

    def __init__(self, pair):
        self.pair = pair
        self.before = {node: self.now(node) for node in pair.nodes}

    def now(self, node):
        """Return the id of a node's boot; nothing while it does not answer."""
        return self.pair.ask(node, "cat", "/proc/sys/kernel/random/boot_id").strip()

    def anew(self):
        """Return the nodes that answer, and have booted since."""
        return {node for node in self.pair.nodes if self.now(node) not in ("", self.before[node])}


def test_of_two_nodes_that_lose_each_other_one_survives(pair, boots):
    _, there = pair.sides()
    pair.lab.cut(there)
    fenced = pair.wait("one of them is fenced", boots.anew)
    pair.lab.heal(there)
    pair.back(*fenced)
    pair.wait("the pair is well again", pair.is_well)
    assert len(boots.anew()) == 1


def test_without_management_controllers_the_lost_node_resets_itself_before_the_other_takes_over(pair, boots):
    """By the pill on the shared disk, or by a watchdog that nobody feeds: KVMHA_TEST_SBD says which."""
    if not pair.plan.sbd:
        pytest.skip("these nodes have neither a watchdog nor a disk for sbd")
    # A split is won by the first node, so that there is something to take over if the disk is written on the other.
    first, second = pair.nodes
    if pair.primaries() != (second,):
        move(pair, first, second)
    for node in pair.plan.nodes:
        bmc.stop(pair.host, pair.plan, node)
    try:
        pair.lab.cut(second)

        def one_is_reset():
            assert len(pair.primaries()) <= 1
            return boots.anew()

        fenced = pair.wait("one of them has reset itself", one_is_reset)
        (survivor,) = set(pair.nodes) - fenced
        pair.wait(f"{survivor} has the disk", lambda: pair.primaries() == (survivor,))
        if survivor == first:
            assert promoted_at(pair, survivor) > started_at(pair, second), "it was promoted beside one that still ran"
    finally:
        for node in pair.plan.nodes:
            bmc.start(pair.host, pair.plan, node)
        pair.lab.heal(second)
    pair.back(*fenced)
    pair.wait("the pair is well again", pair.is_well)
    assert boots.anew() == fenced


def test_one_node_after_the_other_is_rebooted_and_none_is_fenced(pair, boots):
    switched = {node.name: len(switchings(pair, node)) for node in pair.plan.nodes}
    for node in pair.nodes:
        other = next(name for name in pair.nodes if name != node)
        pair.run(node, "systemctl", "--no-block", "reboot")
        pair.wait(f"{other} has the disk", lambda here=other: pair.replica(here).role == "Primary")
        pair.wait(f"{node} boots anew", lambda name=node: name in boots.anew())
        pair.back(node)
        pair.wait("the pair is well again", pair.is_well)
    assert boots.anew() == set(pair.nodes)
    assert {node.name: len(switchings(pair, node)) for node in pair.plan.nodes} == switched


def test_the_timers_of_a_node_go_on_through_a_million_interrupts_of_its_disk(pair):
    """User Mode Linux loses the interrupt of its timer about twice in a minute of this."""
    read = "while dd if=/dev/mapper/data of=/dev/null bs=512 iflag=direct status=none; do :; done"
    for node in pair.nodes:
        done = pair.run(node, "timeout", "45", "sh", "-c", read, ok=None, timeout=120)
        assert (done.rc, done.err) == (124, "")


def started_at(pair, node):
    """Return when the kernel of a node was started, in seconds since 1970: it had been reset before that."""
    lines = pair.run(node, "cat", "/proc/stat").out.splitlines()
    return float(next(line.split()[1] for line in lines if line.startswith("btime ")))


def promoted_at(pair, node):
    """Return when a node was promoted last, in seconds since 1970, by what its kernel says of DRBD."""
    said = pair.run(node, "journalctl", "--dmesg", "--output=short-unix", "--no-pager").out.splitlines()
    return float(next(line.split()[0] for line in reversed(said) if "role( Secondary -> Primary )" in line))


def switchings(pair, node):
    """Return what the management controller of a node has switched."""
    path = f"{node.folder}/bmc/chassis.log"
    return pair.host.read(path).splitlines() if pair.host.exists(path) else []
