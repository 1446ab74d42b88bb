"""Where a new guest would start."""

from __future__ import annotations

from kvmha.policy.placement import GuestDemand
from tests.scheduler_model.new_guest import add_guest
from tests.unit.policy.placement.clusters import cluster

NEW = GuestDemand(name="c", memory_mib=4, overhead_mib=0)


def test_a_guest_goes_where_the_plans_for_a_loss_still_hold():
    there = cluster({"n1": 6, "n2": 10, "n3": 4}, {"a": ("n2", 6)})  # On n1 it would take a's only other place.
    after, reasons = add_guest(there, NEW)
    assert reasons == ()
    assert {guest.name: guest.node for guest in after.guests} == {"a": "n2", "c": "n2"}


def test_a_guest_that_fits_nowhere_gets_the_reason_of_each_host():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 6), "b": ("n2", 7)})
    after, reasons = add_guest(there, NEW)
    assert after.guest("c").node == ""
    assert [(reason.node, reason.numbers["short"]) for reason in reasons] == [("n1", 2), ("n2", 3)]
