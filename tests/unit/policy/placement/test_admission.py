"""What may be done to a cluster: nothing that destroys a plan which holds, and everything that repairs."""

from __future__ import annotations

import random

from hypothesis import given, settings

from kvmha.policy.placement import GuestDemand
from kvmha.policy.placement.admission import judge_admission, move_guest, why_not_drain
from tests import policy_invariants
from tests.unit.policy.placement import clusters
from tests.unit.policy.placement.test_loss_plans import PHASES

cluster = clusters.cluster


def with_guest(there, name, memory_mib, node):
    guest = GuestDemand(name=name, memory_mib=memory_mib, overhead_mib=0, node=node)
    return there.replace(guests=(*there.guests, guest))


def codes(answer):
    return [reason.code for reason in answer.reasons]


def test_a_guest_that_fits_and_takes_the_reserve_is_refused():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 4), "b": ("n2", 4)})
    answer = judge_admission(there, with_guest(there, "c", 4, "n1"))
    assert not answer.is_admitted
    assert set(codes(answer)) == {"n-plus-one"}
    assert "fit after a loss of" in answer.said


def test_only_a_guest_that_runs_is_said_to_fit_no_longer():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n2", 6)})
    assert [reason.said for reason in judge_admission(there, with_guest(there, "c", 4, "n1")).reasons] == [
        "c: would not fit after a loss of n1 (short of 2 MiB); the guests that run now do fit",
        "a: would no longer fit after a loss of n2 (short of 2 MiB); without this change the guest fits",
    ]


def test_a_guest_that_leaves_the_reserve_is_admitted():
    there = cluster({"n1": 12, "n2": 12}, {"a": ("n1", 4), "b": ("n2", 4)})
    assert judge_admission(there, with_guest(there, "c", 4, "n1")).is_admitted


def test_where_the_plan_is_lost_already_nothing_is_refused_on_its_account():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 6), "b": ("n2", 6)})
    assert judge_admission(there, with_guest(there, "c", 1, "n1")).is_admitted


def test_the_last_host_takes_its_first_guest():
    there = cluster({"n1": 8}, {})
    assert judge_admission(there, with_guest(there, "c", 4, "n1")).reasons == ()
    assert not judge_admission(there, with_guest(there, "c", 9, "n1")).is_admitted


def test_so_does_the_last_one_that_a_guest_can_have():
    there = cluster({"n1": 8, "n2": 8, "n3": 8}, {})
    away = there.replace(hosts=tuple(host.replace(is_available=host.name != "n2") for host in there.hosts))

    def is_admitted(before, **fields):
        guest = GuestDemand(name="c", memory_mib=4, overhead_mib=0, node="n1", **fields)
        return judge_admission(before, before.replace(guests=(guest,))).is_admitted

    assert is_admitted(away, replicas={"n1": "UpToDate"})
    assert is_admitted(there, replicas={"n1": "UpToDate"}, scores={"n2": -1_000_000, "n3": -1_000_000})
    assert is_admitted(away, scores={"n3": -1_000_000})
    assert not is_admitted(there, scores={"n2": -1_000_000, "n3": -1_000_000})


def test_a_guest_that_fits_nowhere_is_refused_with_the_reason():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 6), "b": ("n2", 7)})
    reasons = [judge_admission(there, with_guest(there, "c", 4, node)).reasons[0].said for node in ("n1", "n2")]
    assert reasons == ["n1: short of 2 MiB for c", "n2: short of 3 MiB for c"]


def test_a_move_to_where_a_guest_does_not_fit_is_refused():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 6), "b": ("n2", 6)})
    answer = judge_admission(there, move_guest(there, "a", "n2"))
    assert not answer.is_admitted
    assert answer.reasons[0].said == "n2: short of 4 MiB for a"


def test_a_move_that_mends_more_than_it_breaks_is_repair():
    """Of the two guests of n1 one has no place elsewhere; with one on n3, every host can be lost."""
    rooms = {"n1": 12, "n2": 6, "n3": 6}
    guests = {"a": ("n1", 5), "b": ("n1", 5), "c": ("n2", 1)}
    there = cluster(rooms, guests)
    answer = judge_admission(there, move_guest(there, "a", "n3"))
    assert answer.is_admitted


def test_a_drain_uses_the_reserve_and_is_refused_only_where_a_guest_would_be_left_over():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 4), "b": ("n2", 4)})
    assert why_not_drain(there, "n1") == ()
    full = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 5), "b": ("n2", 4)})
    assert [reason.said for reason in why_not_drain(full, "n1")] == ["n2: short of 1 MiB for a"]
    assert why_not_drain(full, "n9")[0].code == "unknown"


def test_where_sizes_are_not_known_a_move_is_admitted_and_that_is_said():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 4)})
    there = there.replace(hosts=tuple(host.replace(memory_mib=None) for host in there.hosts))
    answer = judge_admission(there, move_guest(there, "a", "n2"))
    assert answer.is_admitted
    assert answer.said == "n2: its memory is not known"


def test_the_first_guests_of_a_cluster_whose_sizes_nobody_knows_are_admitted():
    """Without guests every plan holds; with these none can be judged, which is no reason to refuse them."""
    empty = cluster({"n1": 8, "n2": 8}, {})
    empty = empty.replace(hosts=tuple(host.replace(memory_mib=None) for host in empty.hosts))
    first = [GuestDemand(name=name, node=node, memory_mib=None) for name, node in (("a", "n1"), ("b", "n2"))]
    after = empty.replace(guests=tuple(first))
    answer = judge_admission(empty, after)
    policy_invariants.check_admission(empty, after, answer)
    assert answer.is_admitted
    assert set(codes(answer)) == {"memory-unknown"}


def test_guests_that_must_be_together_move_together():
    there = cluster({"n1": 8, "n2": 8}, {"a": ("n1", 4), "b": ("n1", 4)}, a={"together": ("b",)})
    assert {guest.node for guest in move_guest(there, "a", "n2").guests} == {"n2"}


@settings(max_examples=300, deadline=None, phases=PHASES)
@given(clusters.SEEDS)
def test_what_is_admitted_destroys_nothing_and_what_is_refused_would(seed):
    there = clusters.drawn(seed)
    chance = random.Random(seed)
    guest = chance.choice(there.guests)
    host = chance.choice(there.hosts)
    acts = [move_guest(there, guest.name, host.name)]
    acts.append(with_guest(there, "new", chance.randint(1, 9), host.name))
    acts.append(there.replace(hosts=tuple(each for each in there.hosts if each is not host)))
    for after in acts:
        answer = judge_admission(there, after)
        policy_invariants.check_admission(there, after, answer)
        assert judge_admission(there, there).reasons == ()
