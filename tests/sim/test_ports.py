"""kvmha cluster setup tries the ports between new hosts."""

from __future__ import annotations

import pytest

from tests.sim.tools.firewall import Firewall
from tests.sim.verbs.cluster import DESCRIPTION, bare_hosts

SETUP = f"cluster setup {DESCRIPTION}"


def drop(world, *ports, on=("n1", "n2")):
    for name in on:
        world.nodes[name].part(Firewall).dropped_ports = ports


@pytest.mark.lasting_fault
def test_hosts_without_a_link_for_corosync_are_refused_before_any_change():
    world = bare_hosts()
    drop(world, 5405, 5406)
    refusal = world.kvmha("n1", SETUP, rc=2).err
    assert "n1, n2: corosync's packets do not pass: UDP 5405" in refusal
    assert "nothing was changed" in refusal
    assert not world.nodes["n2"].host.exists("/etc/corosync/authkey")


def test_other_closed_ports_are_a_warning_and_the_cluster_is_set_up():
    world = bare_hosts()
    drop(world, 5405, 16509, 49152, on=("n2",))
    warnings = world.kvmha("n1", SETUP, rc=0).err
    assert "n2: cannot be reached from n1: TCP 49152 of migrations, 16509 of libvirt" in warnings
    assert "corosync's packets" not in warnings
    assert "cannot be reached" not in world.kvmha("n1", SETUP, rc=0).err
