"""What the kernel does for one of kvmha's processes: a network namespace of its own, and the end of its reader."""

from __future__ import annotations

import contextlib
import os
import sys

import pytest

from kvmha.actions.sandbox.copy_network import BRIDGE, proof_network
from kvmha.host import Host
from kvmha.tools.network import rtnetlink
from tests.sim.contract.two_hosts import assert_same, attempt, run_played
from tests.sim.world import World

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]


def one_node():
    world = World()
    world.add_node("n1", ("10.77.0.11",)).power_on()
    world.settle()
    return world


def networks(host, _folder):
    with contextlib.ExitStack() as stack:
        # The second has the same bridge, and knows nothing of the first.
        for _ in range(2):
            network = stack.enter_context(proof_network(host, []))
            yield "bridge", attempt(network.set_up, []), BRIDGE in [link.name for link in rtnetlink.links()]
    yield "addresses", all(each.address and each.prefix for each in rtnetlink.addresses())


def lost_reader(host, *kvmha):
    pid, fd = host.start_streaming(*kvmha, "at-node", "drill-observe", "{}")
    yield "prints", os.read(fd, 6)
    yield "goes on", host.wait(pid, timeout=0.5)
    os.close(fd)
    yield "ends", host.wait(pid, timeout=60)


def test_the_played_namespace_answers_as_the_real_one():
    assert_same(run_played(networks, "/root", one_node()), list(networks(Host(), "")))


def test_an_observer_ends_with_its_reader():
    played = run_played(lambda host, _folder: lost_reader(host, "kvmha"), "/root", one_node())
    assert_same(played, list(lost_reader(Host(), sys.executable, "-m", "kvmha")))
