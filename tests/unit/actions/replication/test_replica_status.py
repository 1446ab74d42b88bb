"""kvmha drbd status, and the redundancy of each resource."""

from __future__ import annotations

import json

import pytest

from kvmha.host import CommandTimeout
from kvmha.resources.drbd import local_replica
from kvmha.tools import drbd
from kvmha.tools.pacemaker import promotion_constraints
from tests.unit.actions.replication.drbd_node import (
    ASK,
    FENCED,
    ONE,
    Node,
    run,
)


def test_status_of_a_replica_that_is_well(host, capsys):
    assert run(host, "status") == 0
    assert capsys.readouterr().out.splitlines()[0] == "r1: well"


def test_status_of_a_node_that_has_not_loaded_drbd_yet_loads_it_not(host, capsys):
    """As right after a boot, when Pacemaker is about to bring its resources up."""
    del host.files["/proc/drbd"]
    host.commands[drbd.events_argv()] = CommandTimeout
    assert run(host, "status", "--json") == 0
    assert json.loads(capsys.readouterr().out) == {"resources": []}
    assert run(host, "verify", "--all") == 0


def test_status_of_one_that_is_not_names_the_reason(host, capsys):
    host.connection = "Connecting"
    host.peer_role = "Unknown"
    host.replication = "Off"
    assert run(host, "status", "r1") == 1
    out = capsys.readouterr().out
    assert "n2 is not connected (Connecting)" in out
    assert ASK not in host.ran


def test_status_tells_a_split_brain_and_who_is_who(host, capsys):
    host.parts()
    assert run(host, "status") == 1
    assert "split brain: n1 and n2 were both written since the split" in capsys.readouterr().out
    assert run(host, "status", "--json") == 1
    told = json.loads(capsys.readouterr().out)["resources"][0]
    assert told["split_brain"] == ["n2"]
    assert told["side"]["current"] == [ONE]


def test_status_of_this_node_alone_asks_nobody(host):
    host.parts()
    assert run(host, "status", "--here") == 1
    assert ASK not in host.ran


def test_status_says_what_the_cluster_was_kept_from(host, capsys):
    host.commands[promotion_constraints.query_argv()] = FENCED
    run(host, "status")
    assert "promotion is prevented on n1" in capsys.readouterr().out


@pytest.mark.parametrize(
    "words",
    [("status", "r9"), ("heal", "r9"), ("promote", "r9"), ("verify", "r9"), ("verify",), ("verify", "r1", "--all")],
)
def test_a_wrong_resource_is_bad_input(host, capsys, words):
    assert run(host, *words) == 2
    assert capsys.readouterr().err.count("\n") == 1


class TestRedundancies:
    """What kvmha status says of a node's resources, in one sentence each."""

    def test_each_resource_has_its_sentence(self):
        node = Node()
        node.commands[drbd.events_argv()] = lambda: node.events
        (found,) = local_replica.gather_redundancies(node)
        assert found.sentence == "r1: 2 current copies, in sync"

    def test_a_split_brain_that_drbd_has_found_is_named_with_the_peers_name(self):
        node = Node()
        node.parts()
        node.files["/var/lib/kvmha/drbd-split-brain/r1"] = b"n2\n"
        (found,) = local_replica.gather_redundancies(node)
        assert (found.is_split, found.level) == (True, "reduced")
        assert found.sentence == "r1: one current copy; split brain with n2, see kvmha drbd heal"

    def test_where_drbd_is_not_loaded_there_is_nothing_to_tell(self):
        node = Node()
        del node.files["/proc/drbd"]
        assert local_replica.gather_redundancies(node) == ()
