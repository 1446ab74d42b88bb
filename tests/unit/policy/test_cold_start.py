"""What a cold start waits for, how long it takes, and the verdict on a blackout."""

from __future__ import annotations

import pytest

from kvmha.policy import protection
from kvmha.policy.drills.blackout import Blackout, GuestTimes, find_problems
from kvmha.policy.maintenance import cold_start
from kvmha.resources.drbd import peer_data_store
from kvmha.tools.systemd import cluster_log
from tests.unit.policy.test_protection import NODES, NOW, WEB1, WHOLE

DB = GuestTimes(last_answer_at=20.0, booted_at=100.0, first_answer_at=106.0, is_start_logged=True, records=40)
WEB = DB.replace(after=("db1",), last_answer_at=15.0, booted_at=107.0, first_answer_at=112.0)
PASSED = Blackout(guests={"db1": DB, "web1": WEB})


def with_web(**change):
    return PASSED.replace(guests={"db1": DB, "web1": WEB.replace(**change)})


@pytest.mark.parametrize(
    ("seen", "problems"),
    [
        (PASSED, ()),
        (PASSED.replace(still_on=("n2",)), ("n2: did not power off",)),
        (PASSED.replace(fenced=("n3",)), ("n3: was fenced",)),
        (PASSED.replace(migrated=("web1",)), ("web1: was migrated",)),
        (PASSED.replace(ran_twice=("web1",)), ("web1: ran twice",)),
        (PASSED.replace(resynced_kib=4), ("DRBD: resynchronised 4 KiB",)),
        (PASSED.replace(resynced_kib=None), ("DRBD: nothing in the kernels' logs",)),
        (with_web(first_answer_at=None), ("web1: did not come back",)),
        (with_web(is_start_logged=False), ("web1: its start is in no journal",)),
        (with_web(lost_records=2), ("web1: lost 2 of 40 acknowledged records",)),
        (with_web(read_error="cannot read them back"), ("web1: cannot read them back",)),
        (with_web(booted_at=101.0), ("web1: booted 5.0 s before db1 answered",)),
        (with_web(last_answer_at=24.0), ("web1: still answered 4.0 s after db1 had stopped",)),
    ],
)
def test_the_verdict_on_a_blackout(seen, problems):
    found = find_problems(seen)
    assert len(found) == len(problems)
    assert all(map(str.startswith, found, problems))


def test_a_migration_is_found_in_a_recorded_journal(checkout):
    def read(name):
        text = (checkout / "tests/contract/recorded/pacemaker-2.1.5/incident" / name).read_text()
        return filter(None, map(cluster_log.parse_line, text.splitlines()))

    assert cluster_log.find_migrated(read("migration-n1.json")) == {"web1"}
    assert cluster_log.find_migrated(read("failure-n1.json")) == set()


def test_a_resynchronisation_counts_once_on_its_target():
    line = "block drbd0: Began resync as {} (will sync 12 KB [3 bits set]).\n"
    assert cluster_log.count_resynced_kib(line.format("SyncSource") + line.format("SyncTarget")) == 12


@pytest.mark.parametrize(
    ("own", "peers", "is_equal"),
    [
        ("Secondary", ["equal Secondary"], True),
        ("Secondary", ["equal Secondary", "client Secondary"], True),
        ("Secondary", ["equal Secondary", "client Primary"], False),
        ("Primary", ["equal Secondary"], False),
        ("Secondary", ["equal Primary"], False),
        ("Secondary", ["ahead Secondary"], False),
        ("Secondary", ["unseen Secondary"], False),
        ("Secondary", [], False),
    ],
)
def test_a_replica_was_left_equal_only_if_nobody_wrote(own, peers, is_equal):
    lines = [f"node life {own} 1 0", *(f"peer n{number} {peer} 1 0 0" for number, peer in enumerate(peers, 2))]
    assert cold_start.was_left_equal(peer_data_store.parse("\n".join(lines))) == is_equal


def test_the_guests_of_a_chain_add_their_boots():
    guests = (WEB1.replace(boot_s=10.0), WEB1.replace(name="db1", boot_s=30.0))
    snapshot = WHOLE.replace(resources=guests)
    together = cold_start.predict_start_s(snapshot, {}, election_s=20.0)
    assert 54.0 < together < 56.0
    assert cold_start.predict_start_s(snapshot, {"web1": ["db1"]}, election_s=20.0) == pytest.approx(together + 10.0)


def test_a_cold_start_of_many_guests_counts_their_queue():
    def predict(count):
        guests = tuple(WEB1.replace(name=f"web{number}") for number in range(count))
        return cold_start.predict_start_s(WHOLE.replace(resources=guests, node_processors=2), {}, election_s=20.0)

    # Ten guests for each node, four at once: three rounds, in which a start takes 4 s instead of 2 s.
    assert predict(30) - predict(1) == pytest.approx(10.0)


def test_without_quorum_status_names_the_missing_nodes_and_one_command():
    nodes = (NODES[0], *(node.replace(is_online=False, is_unclean=True) for node in NODES[1:]))
    status = protection.judge_protection(WHOLE.replace(nodes=nodes, is_quorate=False), now=NOW)
    points = {point.name: point for point in status.points}
    assert points["nodes"].said.endswith("the cluster waits for n2, n3")
    assert (
        points["nodes"].remedy == "bring n2, n3 back; if they are dead: kvmha cluster start --without n2 --without n3"
    )
    assert points["quorum"].remedy == ""
