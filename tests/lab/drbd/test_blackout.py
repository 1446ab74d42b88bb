"""The pair with DRBD is shut down and starts from cold: with both nodes, and without one.

KVMHA_TEST_BLACKOUTS says how many blackouts the soak drills.
"""

from __future__ import annotations

import json

import pytest

from kvmha.lab.blackout import BlackoutDrill
from kvmha.policy.drills.blackout import find_problems
from tests.lab.drbd.drills import logged_in
from tests.lab.drbd.pair import GUEST
from tests.lab.drbd.writer import Customer, say
from tests.lab.test_cold_start import RUNS

__all__ = ["logged_in"]

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("logged_in"), pytest.mark.covers("kvmha/features/power/")]

APART_S = 120


def drill(pair, apart_s=0):
    seen = BlackoutDrill(pair.host, pair.lab, apart_s=apart_s, writes=(), report=print).run()
    print(seen)
    assert find_problems(seen) == ()
    assert seen.guests[GUEST].records
    pair.wait("the pair is well", pair.is_well)


@pytest.mark.parametrize(
    "number", [1, *(pytest.param(number, marks=pytest.mark.soak) for number in range(2, RUNS + 1))]
)
def test_a_blackout(guests_pair, number):
    drill(guests_pair)


def test_nodes_that_return_minutes_apart(guests_pair):
    drill(guests_pair, APART_S)


@pytest.fixture
def written(guests_pair):
    """The pair, and a client of its guest that has had records acknowledged; both nodes are back afterwards."""
    pair = guests_pair
    if len(pair.members) != 2:
        pytest.skip("with a tie-breaker, DRBD's quorum decides")
    pair.wait("the guest answers", lambda: say(pair))
    customer = Customer(pair, f"cold{pair.host.now():.0f}")
    try:
        customer.write_at_least(50)
        yield pair, customer
    finally:
        customer.close()
        pair.back(*pair.members)
        pair.wait("the pair is well again", pair.is_well)


def boot_alone(pair, node, words):
    """Give one node power, and wait until its status has these words. Its boot does not end while it waits."""
    pair.lab.power(node, "on")
    pair.wait(f"status says {words}", lambda: words in pair.ask(node, "sh", "-c", "kvmha status --json 2>&1"))


def start_without(pair, node, dead, *options, ok):
    command = ("kvmha", "cluster", "start", "--without", dead, "--json", *options)
    done = pair.run(node, *command, timeout=3 * pair.limit, ok=None)
    print(done.out, done.err)
    assert done.rc == ok
    return json.loads(done.out)


def check_records(pair, customer):
    pair.wait("the guest answers", lambda: say(pair))
    last = str(customer.safe - 1)
    assert pair.wait("the guest reads", lambda: say(pair, "sum", "0", last)) == f"sum 0 {last} {customer.expected()}"


def test_after_a_shutdown_the_former_secondary_starts_alone_with_all_records(written):
    pair, customer = written
    dead, alone = pair.sides()
    pair.run(alone, "kvmha", "cluster", "shutdown", "--confirm", pair.plan.name, timeout=300)
    pair.wait("both are off", lambda: customer.read(0.5) and not any(map(pair.lab.leader, pair.nodes)))
    customer.stop()
    for node in pair.nodes:
        pair.lab.power(node, "dead")
    boot_alone(pair, alone, f"kvmha cluster start --without {dead}")
    assert start_without(pair, alone, dead, ok=1)["refused"]
    result = start_without(pair, alone, dead, "--accept-loss", ok=0)
    assert "may hold newer data" in result["may_be_lost"][0]
    check_records(pair, customer)
    assert pair.replica(alone).role == "Primary"


def test_after_a_power_cut_the_loss_has_to_be_accepted(written):
    pair, customer = written
    alone, dead = pair.sides()
    # The secondary first: the primary then acknowledges nothing more, and has no time to fence it.
    pair.lab.power(dead, "dead")
    pair.lab.power(alone, "off")
    customer.stop()
    boot_alone(pair, alone, "the cluster waits for")
    result = start_without(pair, alone, dead, ok=1)
    assert result["may_be_lost"]
    assert result["refused"]
    start_without(pair, alone, dead, "--accept-loss", ok=0)
    check_records(pair, customer)
