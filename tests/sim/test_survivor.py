"""What kvmha survivor writes into a pair."""

from __future__ import annotations

from kvmha.store import decision_reader
from kvmha.tools.pacemaker.cib import fence_delay
from tests.sim import invariants
from tests.sim.described import live, unchanged
from tests.sim.verbs import cluster


def test_the_coordinator_lays_the_delay_over_the_configured_one_once_and_writes_it_into_the_journal():
    world = cluster.wrong_survivor()
    timer = "survivor --apply --if-coordinator"
    first, other = (member.node for member in invariants.find_partitions(world)[0].members)
    first.files.put("/proc/sys/kernel/hostname", f"{first.name}.example.org\n")
    before = list(live(world).records.primitives())
    assert unchanged(world, timer, rc=0, node=other.name) == ""
    assert "fence-n2 now has pcmk_delay_base=" in world.kvmha(first.name, timer, rc=0).out
    world.settle()
    after = list(live(world).records.primitives())
    assert [each.id for each in after if fence_delay.DELAY_OPTION in each.steering] == ["fence-n2"]
    # What people have configured, and the difference of a description sees, stays as it was.
    assert [each.params for each in after] == [each.params for each in before]
    assert unchanged(world, timer, rc=0, node=first.name) == ""
    unchanged(world, "survivor --apply", rc=0, node=first.name)
    (entry,) = (each for each in decision_reader.read_entries(first.host) if each.kind == "survivor")
    assert entry.subject == "survivor n2"
    assert "same answer" in world.kvmha(first.name, f"replay {entry.id}", rc=0).out
