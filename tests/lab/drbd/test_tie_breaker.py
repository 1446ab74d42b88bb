"""DRBD 9 with a third node that has no disk, as the template three-node has it. Needs KVMHA_TEST_NODES=3."""

from __future__ import annotations

import pytest

from tests.lab.drbd.conftest import MODULES, NODES
from tests.lab.drbd.pair import RESOURCE, without_fencing
from tests.lab.drbd.test_commands import ALONE, SPOIL, quiet, repair, told
from tests.lab.drbd.writer import Writer, checksum
from tests.lab.root_logins import root_logins

__all__ = ["quiet"]

SUM = "dd if=/dev/mapper/data bs=1M skip=100 count=3 iflag=direct | sha256sum"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not MODULES or NODES != 3, reason="needs three nodes with DRBD 9"),
    pytest.mark.covers("kvmha/resources/drbd/"),
]


def part(pair, here, there):
    """Take one replica out, and write on the other; return the writer."""
    for node in pair.nodes:
        without_fencing(pair, node)
    writer = Writer(pair, here, f"third{pair.host.now():.0f}")
    pair.run(there, "drbdadm", "disconnect", RESOURCE)
    writer.write_at_least(50)
    writer.stop()
    return writer


def test_a_replica_that_is_only_behind_is_called_so(quiet):
    pair = quiet
    here, there = pair.sides()
    part(pair, here, there)
    with root_logins(pair.lab, (here,)):
        said = pair.run(here, "kvmha", "drbd", "heal", RESOURCE, timeout=300).out
        status = pair.run(here, "kvmha", "drbd", "status", RESOURCE, timeout=300, ok=(1,)).out
    assert f"{here} has newer data; {there} has written nothing of its own" in said
    assert "n3 has no data of its own" in said
    assert "no common generation" not in status


def test_a_split_brain_is_healed_while_the_third_node_is_connected(quiet):
    pair = quiet
    here, there = pair.sides()
    writer = part(pair, here, there)
    pair.run(there, "sh", "-c", ALONE.format(RESOURCE))
    pair.run(there, "drbdadm", "secondary", RESOURCE)
    pair.run(there, "drbdadm", "connect", RESOURCE)
    pair.wait("DRBD gives the connection up", lambda: "StandAlone" in {pair.replica(n).connection for n in pair.nodes})
    heal = ("kvmha", "drbd", "heal", RESOURCE, "--confirm", RESOURCE, "--discard")
    with root_logins(pair.lab, (here,)):
        assert "n3 has no disk" in pair.run(here, *heal, "n3", timeout=300, ok=(2,)).err
        said = pair.run(here, *heal, there, timeout=600).out
    assert f"{here} and {there}: split brain" in said
    pair.wait("the replicas are alike", pair.is_in_step)
    for node in pair.members:
        pair.wait("it is well", lambda at=node: told(pair, at, "status", "--here")["resources"][0]["level"] == "well")
    assert checksum(pair, here, writer.safe) == writer.expected()
    sums = {pair.run(node, "sh", "-c", SUM).out for node in pair.nodes}
    assert len(sums) == 1


def test_replicas_are_compared_and_repaired_without_the_third_node(pair):
    here, there = pair.sides()
    pair.run(there, "sh", "-c", SPOIL)
    repair(pair, here, there)
    assert told(pair, here, "verify", RESOURCE, codes=(0,))["verified"][0]["differs_kib"] == 0
