"""Programs that import decisions by the names of earlier releases go on working."""

from __future__ import annotations

import subprocess
import sys
from importlib import import_module

import pytest


def test_old_and_new_name_are_one_thing():
    from kvmha.policy import draining, guest, model
    from kvmha.policy.drain_plan import DrainPlan
    from kvmha.policy.promotion import PromotionScore, Score

    assert Score is PromotionScore
    assert model.GuestState is guest.GuestState
    assert draining.Plan is DrainPlan


def test_a_program_of_an_earlier_release_gets_its_answers():
    from kvmha.policy.expectation import foresee
    from kvmha.policy.snapshot import Node, Resource, Snapshot

    from kvmha.policy import safety

    there = Snapshot(
        nodes=(Node(name="n1", is_online=False, is_unclean=True), Node(name="n2", is_online=True)),
        resources=(
            Resource(name="web1", agent="ocf:kvmha:VirtualDomain", kind="guest", nodes=("n1",)),
            Resource(name="fence", agent="stonith:fence_ipmilan", kind="fencing"),
        ),
        is_quorate=True,
    )
    assert foresee(there).places["web1"] == ("n2",)
    assert safety.check(there, safety.steps_of(there, foresee(there))).may_be["web1"] == {"n2"}
    with pytest.raises(safety.Unsafe, match="web1 starts on n2 and may be active on n1"):
        safety.check(there, [safety.Step(act=safety.START, node="n2", resource="web1")])


def test_methods_and_invariants_of_an_earlier_release_are_there():
    from kvmha.policy import draining, quorum, timing
    from kvmha.policy.placement import Cluster, GuestNeed, HostRoom
    from kvmha.policy.placement.admission import with_guest

    hosts = Cluster(hosts=(HostRoom(name="n1", memory_mib=8192),), guests=())
    after, _ = with_guest(hosts, GuestNeed(name="web1", memory_mib=1))
    assert after.guest("web1").node == "n1"
    end = timing.Span(least_s=1.0, most_s=2.0).then(0.5, 3.0)
    assert (end.least_s, end.most_s) == (1.5, 5.0)
    assert quorum.judgement.judge is quorum.judge
    mover = draining.Mover(guest="web1", memory_mib=8, priority=0, candidates=())
    plan = draining.plan((mover,), {}, at_once=1, may_be_cold=False)
    draining.check_invariants(plan, (mover,), {})
    with pytest.raises(AssertionError):
        draining.check_invariants(plan, (), {})


def test_a_wrong_name_is_an_error_as_everywhere():
    with pytest.raises(ImportError, match="cannot import name 'nothing'"):
        from kvmha.policy.promotion import nothing
    with pytest.raises(ImportError, match="cannot import name 'nothing'"):
        from kvmha.policy.model import nothing  # noqa: F401
    with pytest.raises(ModuleNotFoundError):
        import_module("kvmha.policy.nothing")


def test_agents_do_not_pay_for_it(checkout):
    code = f"import sys; sys.path.insert(0, {str(checkout)!r}); import kvmha.policy.guest; print(*sys.modules)"
    loaded = subprocess.run((sys.executable, "-IS", "-c", code), capture_output=True, text=True, check=True).stdout
    assert "kvmha.policy.guest" in loaded.split()
    assert "kvmha.policy.old_names" not in loaded.split()
