"""The nodes of a running cluster get new addresses and links."""

from __future__ import annotations

import contextlib
import random
from unittest import mock

import pytest

from kvmha.tools.corosync import corosync_conf, corosync_edits
from tests.seed import SEED
from tests.sim import faults, invariants, lost_redundancy, pair
from tests.sim.changes import (
    apply_until,
    check_matches,
    edit,
    give_addresses,
    list_processes,
    remove_old_addresses,
    running_pair,
)
from tests.sim.described import APPLY, DIFF, by_hand, read_description, unchanged
from tests.sim.moments import held
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.drbd_replica import Replica
from tests.sim.tools.firewall import Firewall
from tests.sim.verbs.cluster import DESCRIPTION

NEW = {"nodes.1.addresses": ["10.77.0.22", "10.77.1.22"], "nodes.1.migration_address": "10.77.1.22"}


def moving_pair():
    """Return the pair, in which n2 has two new addresses beside its old ones, and is described with them."""
    return edit(give_addresses(running_pair(), "n2", *NEW["nodes.1.addresses"]), NEW)


def finish(world, line=APPLY):
    assert "n2: still calls from 10.77.0.12, 10.77.1.12 (remove that" in world.kvmha("n1", line, rc=1).out
    remove_old_addresses(world, "n2")
    world.kvmha("n1", line, rc=0)


@contextlib.contextmanager
def undisturbed(world):
    """Check that no daemon and no guest restarts, and that DRBD calls no handler for which it suspends the I/O."""
    before = list_processes(world)
    with mock.patch.object(Replica, "fence_peer") as handler:
        yield
    assert (list_processes(world), handler.called) == (before, False)
    check_matches(world)


@pytest.mark.parametrize("verb", ["apply", pytest.param("setup", marks=pytest.mark.in_turns)])
def test_both_addresses_of_a_node_change_while_all_keeps_running(verb):
    world = moving_pair()
    with undisturbed(world):
        finish(world, f"cluster {verb} {DESCRIPTION}")
    world.kvmha("n1", "migrate mail n1", rc=0)


@pytest.mark.in_turns
@pytest.mark.parametrize("goes_back", [False, True])
def test_after_a_kill_the_same_file_continues_and_the_old_one_takes_it_back(goes_back):
    steps = apply_until(moving_pair())[1]
    changing = [number for number, name in enumerate(steps, 1) if any(word in name for word in ("-R", "drbdadm", "mv"))]
    old = read_description(running_pair())
    for number in random.Random(f"{SEED} {goes_back}").sample(changing, 3):
        world = moving_pair()
        with undisturbed(world):
            apply_until(world, number + 1)
            assert "a change of the hosts is unfinished" in world.kvmha("n1", DIFF).out
            if goes_back:
                world.nodes["n1"].files.put(DESCRIPTION, old)
                world.kvmha("n1", APPLY, rc=0)
            else:
                finish(world)


@pytest.mark.in_turns
def test_a_link_is_removed_the_only_one_gets_a_new_address_and_one_is_added():
    world = give_addresses(running_pair(), "n2", "10.77.0.22")
    before = list_processes(world)
    one = {"nodes.0.addresses": ["10.77.0.11"], "nodes.1.addresses": ["10.77.0.12"], "replication.link": 0}
    edit(world, one).kvmha("n1", APPLY, rc=0)
    check_matches(world)
    assert (
        "add link 1 to corosync, to stand in for link 0"
        in edit(world, {"nodes.1.addresses.0": "10.77.0.22"}).kvmha("n1", APPLY, rc=1).out
    )
    remove_old_addresses(world, "n2")
    edit(world, {"nodes.0.addresses": ["10.77.0.11", "10.77.1.11"], "nodes.1.addresses": ["10.77.0.22", "10.77.1.12"]})
    world.kvmha("n1", APPLY, rc=0)
    check_matches(world)
    assert list_processes(world) == before


def test_no_link_is_removed_while_one_that_stays_is_dead():
    world = edit(give_addresses(running_pair(), "n2", "10.77.0.22"), {"nodes.1.addresses.0": "10.77.0.22"})
    lost_redundancy.kill_link(world, "n2")
    assert "corosync's link 1 is not connected between all nodes" in unchanged(world, APPLY, rc=2)
    lost_redundancy.end_all(world)


@pytest.mark.in_turns
def test_what_speaks_against_new_addresses_is_found_before_any_change():
    world = edit(running_pair(), NEW)
    assert "n2: does not have the address 10.77.0.22" in unchanged(world, APPLY, rc=2)
    give_addresses(world, "n2", *NEW["nodes.1.addresses"])
    world.nodes["n2"].part(Firewall).dropped_ports = (22, 5412)
    assert "n1: does not reach 10.77.0.22 from 10.77.0.11" in unchanged(world, APPLY, rc=2)
    world.nodes["n2"].part(Firewall).dropped_ports = ()
    assert "would remove link 1 from corosync" in unchanged(world, f"{APPLY} --dry-run", rc=1)
    assert "corosync's links differ" in unchanged(world, f"{APPLY} --keep-host-files", rc=2)
    world.nodes["n1"].missing_programs = {"ssh"}
    assert "n2: root's ssh is needed, and fails: " in unchanged(world, APPLY, rc=2)
    world.nodes["n1"].missing_programs = set()
    by_hand(world, "n1", "drbdadm disconnect r0")
    assert "drbd r0: cannot get its new addresses: its replicas are not all up" in unchanged(world, APPLY, rc=2)
    by_hand(world, "n1", "drbdadm connect r0")


def test_node_sh_alone_does_not_shut_out_the_links_that_are_in_use():
    world = moving_pair()
    world.kvmha("n1", f"cluster render {DESCRIPTION} --out /root/files", rc=0)
    before = invariants.describe_state(world)
    done = world.run("n1", "sh", "/root/files/node.sh")
    assert (done.rc, "corosync uses 10.77.0.12, which cluster.yaml lacks" in done.err) == (2, True)
    assert invariants.describe_state(world) == before


@pytest.mark.in_turns
def test_a_link_that_was_added_by_hand_is_not_shut_out():
    world = running_pair()
    links = {**world.nodes["n1"].part(Corosync).links, 2: {"n1": "10.77.2.11", "n2": "10.77.2.12"}}
    for name, node in world.nodes.items():
        give_addresses(world, name, links[2][name])
        node.files.put(
            corosync_conf.PATH, corosync_edits.replace_addresses(node.files.read(corosync_conf.PATH).decode(), links)
        )
    by_hand(world, "n1", "corosync-cfgtool -R")
    edit(world, {"hosts.panic": 20})
    assert "node n2.ring2_addr is 10.77.2.12, which kvmha has not applied" in unchanged(world, APPLY, rc=2)
    world.kvmha("n1", f"{APPLY} --overwrite corosync.conf", rc=0)
    check_matches(world)


@pytest.mark.in_turns
def test_an_address_that_is_gone_already_is_replaced():
    world = give_addresses(running_pair(), "n2", "10.77.1.22")
    before = list_processes(world)
    remove_old_addresses(world, "n2")
    by_hand(world, "n1", "drbdadm disconnect r0")
    edit(world, {"nodes.1.addresses.1": "10.77.1.22", "nodes.1.migration_address": "10.77.1.22"})
    assert "remove the dead link 1" in world.kvmha("n1", APPLY, rc=0).out
    check_matches(world)
    assert list_processes(world) == before
    assert pair.replica(world, "n1", "r0").peer


@pytest.mark.in_turns
def test_a_node_that_is_lost_meanwhile_is_named():
    world = edit(running_pair(), {"guests.0.priority": 5})
    with held(world, APPLY, "cibadmin --patch") as apply:
        faults.inject(world, faults.POWER, world.nodes["n2"])
    assert (apply.done.rc, "left to do: n2: was lost during this command" in apply.done.out) == (1, True)
