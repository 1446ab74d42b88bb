"""Is the cluster protected: one verdict and one sentence on each thing."""

from __future__ import annotations

import pytest

from kvmha.policy import protection, quorum, timing
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster.cluster_snapshot import (
    FENCING,
    GUEST,
    INFINITY,
    REPLICA,
    ClusterSnapshot,
    ColocationScore,
    FailedOperation,
    LocationScore,
    Node,
    NodeFenceDevice,
    ReplicaScore,
    Resource,
)
from kvmha.policy.fencing import fencing_proof
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL

NOW = 1_800_000_000.0
PATHS = tuple(
    fencing_proof.FencePath(device=f"fence-{target}", target=target, node=node)
    for target in ("n1", "n2", "n3")
    for node in ("n1", "n2", "n3")
    if node != target
)
TRIALS = tuple(
    fencing_proof.FenceTrial(
        device=each.device, target=each.target, node=each.node, at=NOW - 60, state="on", seconds=(0.1,)
    )
    for each in PATHS
)
NODES = tuple(
    Node(
        name=name,
        memory_mib=8192,
        fenced_at=NOW - 3600,
        fencing=(NodeFenceDevice(name=f"fence-{name}", agent="fence_ipmilan", usual_s=1.0),),
    )
    for name in ("n1", "n2", "n3")
)
FENCES = tuple(Resource(name=f"fence-{n.name}", agent="stonith:x", kind=FENCING, nodes=("n1",)) for n in NODES)
WEB1 = Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",), memory_mib=1024, start_s=2.0, limit_s=30.0)
WHOLE = ClusterSnapshot(
    nodes=NODES,
    resources=(*FENCES, WEB1),
    is_quorate=True,
    quorum=quorum.QuorumSettings(voters=tuple(quorum.Voter(name=n.name, nodeid=i) for i, n in enumerate(NODES, 1))),
    totem=timing.totem(3, token=1300, coefficient=0, consensus=1560),
    fence_paths=PATHS,
    fence_trials=TRIALS,
)
NO_BACKUP_YET = ClusterBackups(settings=BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key"))


def failing(*places: int) -> ClusterSnapshot:
    """Return the cluster in which the last trial of these paths has failed."""
    trials = [each.replace(state="failed", said="refused") if n in places else each for n, each in enumerate(TRIALS)]
    return WHOLE.replace(fence_trials=tuple(trials))


def points(snapshot: ClusterSnapshot) -> dict[str, str]:
    return {point.name: point.level for point in protection.judge_protection(snapshot, now=NOW).points}


def with_node(**changes) -> ClusterSnapshot:
    return WHOLE.replace(nodes=(NODES[0].replace(**changes), *NODES[1:]))


def test_a_cluster_that_lacks_nothing_is_well():
    found = protection.judge_protection(WHOLE, now=NOW)
    assert found.level == WELL, found.points


@pytest.mark.parametrize(
    ("snapshot", "point", "level"),
    [
        pytest.param(with_node(is_online=False, is_unclean=True), "nodes", BAD, id="unclean"),
        pytest.param(with_node(is_standby=True), "nodes", REDUCED, id="standby"),
        pytest.param(with_node(is_online=False), "quorum", REDUCED, id="one-node-away"),
        pytest.param(WHOLE.replace(is_quorate=False), "quorum", BAD, id="no-quorum"),
        pytest.param(WHOLE.replace(quorum=None), "quorum", UNKNOWN, id="votes-unknown"),
        pytest.param(WHOLE.replace(properties={"stonith-enabled": "false"}), "fencing", BAD, id="fencing-off"),
        pytest.param(with_node(fencing=()), "fencing", BAD, id="no-device"),
        pytest.param(with_node(fenced_at=None), "fencing", REDUCED, id="unproven"),
        pytest.param(with_node(fenced_at=NOW - 200 * 86400), "fencing", REDUCED, id="proven-long-ago"),
        pytest.param(WHOLE.replace(fence_trials=()), "fencing", REDUCED, id="no-path-tried"),
        pytest.param(WHOLE.replace(fence_trials=TRIALS[1:]), "fencing", REDUCED, id="one-path-never-tried"),
        pytest.param(
            WHOLE.replace(fence_trials=tuple(each.replace(at=NOW - 3 * 86400) for each in TRIALS)),
            "fencing", REDUCED, id="tried-too-long-ago",
        ),
        pytest.param(failing(0), "fencing", REDUCED, id="one-of-two-paths-failed"),
        pytest.param(failing(0, 1), "fencing", BAD, id="no-path-to-a-node-works"),
        pytest.param(
            WHOLE.replace(failures=(FailedOperation(resource="fence-n1", node="n2", operation="monitor", rc=1),)),
            "fencing", BAD, id="device-failed",
        ),
        pytest.param(
            WHOLE.replace(resources=(*FENCES, WEB1.replace(memory_mib=9000))), "room", BAD, id="more-than-there-is"
        ),
        pytest.param(WHOLE.replace(resources=(*FENCES, WEB1.replace(memory_mib=None))), "room", UNKNOWN, id="no-size"),
        pytest.param(WHOLE.replace(resources=(*FENCES, WEB1.replace(nodes=("n1", "n2")))), "actions", BAD, id="twice"),
        pytest.param(
            WHOLE.replace(failures=(FailedOperation(resource="web1", node="n1", operation="monitor", rc=1),)),
            "actions", REDUCED, id="failed",
        ),
        pytest.param(
            WHOLE.replace(resources=(*FENCES, WEB1.replace(pending="Migrating"))), "actions", REDUCED, id="pending"
        ),
    ],
)  # fmt: skip
def test_what_is_amiss_is_said_where_it_belongs(snapshot, point, level):
    assert points(snapshot)[point] == level
    assert protection.judge_protection(snapshot, now=NOW).level != WELL


@pytest.mark.parametrize(("score", "level"), [(10000, WELL), (10, REDUCED), (None, REDUCED)])
def test_a_disk_needs_two_sides_that_are_up_to_date(score, level):
    drbd = Resource(name="drbd-r1", agent="d", kind=REPLICA, nodes=("n1", "n2"), is_clone=True)
    replicas = tuple(
        ReplicaScore(disk="r1", resource="drbd-r1", node=n, score=s) for n, s in (("n1", 10000), ("n2", score))
    )
    assert points(WHOLE.replace(resources=(*FENCES, WEB1, drbd), replicas=replicas))["disks"] == level


APART = (ColocationScore(id="c", resource="web2", with_resource="web1", score=-5000),)


@pytest.mark.parametrize(
    ("places", "score", "said"),
    [
        (
            ("n1", "n1"),
            -5000,
            "web2 and web1 should run apart, and both run on n1 (kvmha migrate web2 n2 separates them)",
        ),
        (("n1", "n2"), -5000, None),
        (("n1", "n1"), 5000, None),
    ],
    ids=["they-share-one", "they-are-apart", "they-are-to-be-together"],
)
def test_guests_that_still_share_a_node_after_a_failover_are_named(places, score, said):
    guests = tuple(
        Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=(node,), memory_mib=64)
        for name, node in zip(("web1", "web2"), places)
    )
    nodes = tuple(Node(name=name, memory_mib=8192) for name in ("n1", "n2"))
    there = ClusterSnapshot(nodes=nodes, resources=guests, pairings=(APART[0].replace(score=score),))
    found = {point.name: point for point in protection.judge_protection(there).points}
    assert (found["apart"].said if "apart" in found else None) == said
    assert said is None or found["apart"].level == REDUCED


def test_a_guest_that_nothing_else_can_take_shares_its_node_without_a_word():
    guests = tuple(
        Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=("n1",), memory_mib=64)
        for name in ("web1", "web2")
    )
    nodes = (Node(name="n1", memory_mib=8192), Node(name="n2", memory_mib=8192, is_online=False))
    there = ClusterSnapshot(nodes=nodes, resources=guests, pairings=APART)
    assert "apart" not in points(there)


def test_room_after_the_loss_of_any_two_is_told_on_request():
    guests = tuple(WEB1.replace(name=f"web{at}", nodes=(f"n{at}",), memory_mib=3000) for at in (1, 2, 3))
    there = WHOLE.replace(resources=(*FENCES, *guests))
    room = {losses: protection.judge_protection(there, now=NOW, losses=losses).points[3] for losses in (1, 2)}
    assert (room[1].name, room[1].level) == ("room", WELL)
    assert room[2].level == BAD
    assert "without n1 and n2 no capacity is left for" in room[2].said


def test_recovery_is_detection_decision_fencing_start_and_boot():
    (guest,) = protection.judge_protection(WHOLE, now=NOW).guests
    assert 2.5 + 0.1 + 1.0 + 2.0 < guest.usual_s < 2.9 + 1.1 + 1.0 + 2.0
    assert guest.is_within
    slow = WHOLE.replace(resources=(*FENCES, WEB1.replace(boot_s=60.0)))
    assert protection.judge_protection(slow, now=NOW).guests[0].is_within is False


def test_a_guest_on_a_node_that_cannot_be_fenced_would_not_come_back():
    (guest,) = protection.judge_protection(with_node(fencing=()), now=NOW).guests
    assert (guest.usual_s, guest.is_within) == (None, False)
    assert "cannot be fenced" in guest.said


@pytest.mark.parametrize(("delay", "level"), [(5.0, WELL), (0.0, REDUCED)])
def test_of_a_pair_it_is_said_whether_the_right_one_survives(delay, level):
    first = NODES[0].replace(fencing=(NODES[0].fencing[0].replace(delay_s=delay, delay_most_s=delay),))
    votes = quorum.QuorumSettings(voters=WHOLE.quorum.voters[:2], two_node=True)
    pair = WHOLE.replace(nodes=(first, NODES[1]), quorum=votes)
    assert points(pair)["split"] == level


def test_a_quorum_device_that_does_not_vote_is_said_and_its_vote_is_no_margin():
    voters = tuple(quorum.Voter(name=f"n{number}", nodeid=number) for number in (1, 2))
    there = WHOLE.replace(
        nodes=NODES[:2], quorum=quorum.QuorumSettings(voters=voters, device=quorum.VotingDevice(votes=1))
    )
    said = {
        each: protection.judge_protection(there.replace(is_device_alive=each), now=NOW).points[1]
        for each in (None, True, False)
    }
    assert [said[each].level for each in (None, True, False)] == [WELL, WELL, REDUCED]
    assert said[False].said == (
        "the quorum device does not vote; it has 2 of 3 votes, and 2 are needed; one more failure stops everything"
    )


@pytest.mark.parametrize(
    ("missing", "said", "is_within"),
    [
        ({}, "until it runs", True),
        ({"n1": ("/s.iso",), "n2": ("/s.iso",), "n3": ()}, "until it runs", True),
        (
            {"n1": ("/s.iso",), "n2": ("/s.iso",), "n3": ("/s.iso",)},
            "it would not come back: n2: web1 does not start there: missing /s.iso; n3: web1 does not start there: "
            "missing /s.iso", False,
        ),
        (
            {"n2": ("/s.iso",)},
            "not known whether it would come back: n2: web1 does not start there: missing /s.iso; n3: not known "
            "whether it has /s.iso, which web1 needs and n2 lacks", None,
        ),
    ],
    ids=["nobody-looked", "one-node-has-all", "no-node-has-all", "one-was-not-looked-at"],
)  # fmt: skip
def test_no_recovery_is_promised_that_no_node_can_do(missing, said, is_within):
    snapshot = WHOLE.replace(resources=(*FENCES, WEB1.replace(missing=missing)))
    (guest,) = protection.judge_protection(snapshot, now=NOW).guests
    assert (guest.said, guest.is_within, guest.usual_s is None) == (said, is_within, said != "until it runs")


def test_what_is_not_well_says_what_to_do():
    standby = WHOLE.replace(nodes=(WHOLE.nodes[0].replace(is_standby=True), *WHOLE.nodes[1:]))
    remedies = {point.name: point.remedy for point in protection.judge_protection(standby, now=NOW).points}
    assert remedies["nodes"] == f"kvmha undrain {WHOLE.nodes[0].name}"
    updating = standby.replace(updated_node=WHOLE.nodes[0].name)
    remedies = {point.name: point.remedy for point in protection.judge_protection(updating, now=NOW).points}
    assert remedies["nodes"] == f"kvmha update status shows how far the update of {WHOLE.nodes[0].name} is"
    dead = updating.replace(nodes=(updating.nodes[0], *(node.replace(is_online=False) for node in updating.nodes[1:])))
    remedies = {point.name: point.remedy for point in protection.judge_protection(dead, now=NOW).points}
    assert remedies["nodes"].startswith(f"kvmha undrain {WHOLE.nodes[0].name}; ")
    off = protection.judge_protection(WHOLE.replace(properties={"stonith-enabled": "false"}), now=NOW)
    assert next(point.remedy for point in off.points if point.name == "fencing") == (
        "pcs property set stonith-enabled=true"
    )


def test_what_is_well_needs_no_remedy():
    assert not any(point.remedy for point in protection.judge_protection(WHOLE, now=NOW).points)


@pytest.mark.parametrize(
    ("age", "level", "said"),
    [
        (6 * 3600, WELL, "1 guest, oldest backup: web1, 6 hours ago, never verified"),
        (3 * 86400, BAD, "web1: last backup 3 days ago"),
        (None, REDUCED, "web1: no backup"),
    ],
)
def test_the_age_of_the_backups_is_a_point_if_any_are_made(age, level, said):
    assert not [point for point in protection.judge_protection(WHOLE, now=NOW).points if point.name == "backup"]
    settings = BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key")
    known = ClusterBackups(settings=settings, backups={} if age is None else {"web1": BackupRecord(at=NOW - age)})
    status = protection.judge_protection(WHOLE.replace(backups=known), now=NOW)
    assert [(point.level, point.said) for point in status.points if point.name == "backup"] == [(level, said)]


@pytest.mark.parametrize(
    ("nodes", "role", "command"), [(("n1",), "Started", "start"), ((), "Started", "start"), ((), "Stopped", "stop")]
)
def test_the_failure_of_a_guest_is_cleared_by_a_verb_that_leaves_it_as_it_is_meant_to_be(nodes, role, command):
    failure = FailedOperation(resource="web1", node="n1", operation="monitor", rc=7)
    snapshot = WHOLE.replace(resources=(*FENCES, WEB1.replace(nodes=nodes, target_role=role)), failures=(failure,))
    (point,) = (each for each in protection.judge_protection(snapshot, now=NOW).points if each.name == "actions")
    assert f"; then kvmha guest {command} web1 (it only clears the failure)" in point.remedy


BANS = tuple(LocationScore(id=f"ban-{node}", resource="web1", node=node, score=-INFINITY) for node in ("n2", "n3"))


@pytest.mark.parametrize(
    ("change", "point"),
    [
        pytest.param({"properties": {"maintenance-mode": "On"}}, "management", id="maintenance"),
        pytest.param({"properties": {"stop-all-resources": "true"}}, "management", id="stop-all"),
        pytest.param({"resources": (*FENCES, WEB1.replace(is_managed=False))}, "management", id="unmanaged"),
        pytest.param({"preferences": BANS}, "room", id="banned"),
        pytest.param(
            {"nodes": (NODES[0], *(node.replace(is_standby=True) for node in NODES[1:]))}, "room", id="standby"
        ),
    ],
)
def test_a_guest_that_pacemaker_would_not_recover_has_no_time(change, point):
    status = protection.judge_protection(WHOLE.replace(**change), now=NOW)
    assert point in [each.name for each in status.points if each.level == BAD]
    (guest,) = status.guests
    assert (guest.usual_s, guest.is_within, guest.said.partition(":")[0]) == (None, False, "it would not come back")


def test_a_cold_start_with_a_dead_node_says_what_is_waited_for_and_advises_no_power_cycle():
    alive = tuple(node.replace(fenced_at=None) for node in NODES[:2])
    nodes = (*alive, NODES[2].replace(is_online=False, is_unclean=True))
    status = protection.judge_protection(
        WHOLE.replace(nodes=nodes, resources=(*FENCES, WEB1.replace(nodes=()))), now=NOW
    )
    points = {point.name: point for point in status.points}
    assert points["nodes"].remedy.endswith("if that fails: kvmha cluster start --without n3")
    assert points["resources"].said == "web1: it waits until n3 is fenced"
    assert not [point for point in status.points if "--power-cycle" in point.remedy]


def find_point(snapshot, name, **options):
    return next(each for each in protection.judge_protection(snapshot, now=NOW, **options).points if each.name == name)


@pytest.mark.parametrize(
    ("unproven", "change", "remedy"),
    [
        (("n1", "n2"), {}, "kvmha fence prove --node n2 --power-cycle"),
        (("n1",), {}, "on n2: kvmha fence prove --node n1 --power-cycle"),
        (("n2",), {"fence_trials": ()}, "when all else is well: kvmha fence prove --node n2 --power-cycle"),
        (("n2",), {"backups": NO_BACKUP_YET}, "when all else is well: kvmha fence prove --node n2 --power-cycle"),
        (("n2",), {"fence_paths": ()}, "when n2 runs no guest: pcs stonith fence n2"),
    ],
)
def test_a_power_cycle_is_advised_where_and_when_it_is_not_refused(unproven, change, remedy):
    nodes = tuple(node.replace(fenced_at=None) if node.name in unproven else node for node in NODES)
    point = find_point(WHOLE.replace(nodes=nodes, **change), "fencing", here="n1")
    assert str(point.remedies[0]) == point.remedy == remedy


def test_a_remedy_from_a_table_has_its_node_in_all_fields():
    (remedy,) = find_point(with_node(is_online=False, is_unclean=True), "nodes").remedies
    assert remedy.words == ("kvmha", "cluster", "start", "--without", "n1")
    assert remedy.condition.startswith("wait until n1 is fenced")


@pytest.mark.parametrize(
    ("rc", "reason", "level", "commands"),
    [
        (190, "web1 is paused by an administrator", WELL, []),
        (1, "web1 is paused by an administrator", REDUCED, ["kvmha log --guest web1", "kvmha guest start web1"]),
        (190, "web1 is suspended by the guest itself", REDUCED, ["kvmha log --guest web1", "kvmha guest resume web1"]),
        (190, "web1 is paused: the thin pool fast is nearly full", REDUCED, ["kvmha log --guest web1"]),
    ],
)
def test_only_a_pause_on_purpose_is_no_fault(rc, reason, level, commands):
    failure = FailedOperation(resource="web1", node="n1", operation="monitor", rc=rc, reason=reason)
    point = find_point(WHOLE.replace(failures=(failure,)), "actions")
    assert (point.level, [remedy.command for remedy in point.remedies]) == (level, commands)


@pytest.mark.parametrize(("starting", "level"), [(["web1"], WELL), ([], BAD)])
def test_a_guest_that_is_about_to_start_is_no_fault(starting, level):
    snapshot = WHOLE.replace(resources=(*FENCES, WEB1.replace(nodes=())))
    assert find_point(snapshot, "resources", starting=starting).level == level


def test_the_failure_of_a_guest_that_migrates_is_cleared_afterwards():
    failure = FailedOperation(resource="web1", node="n1", operation="monitor", rc=7)
    snapshot = WHOLE.replace(resources=(*FENCES, WEB1.replace(pending="Migrating")), failures=(failure,))
    (point,) = (each for each in protection.judge_protection(snapshot, now=NOW).points if each.name == "actions")
    assert "when its migration has ended: kvmha guest start web1" in point.remedy


@pytest.mark.parametrize(
    ("pending", "condition"),
    [("Monitoring", ""), ("Migrating", "when its migration has ended:"), ("Starting", "once web2 runs or is stopped:")],
)
def test_no_migration_is_advised_at_once_for_a_guest_in_motion(pending, condition):
    snapshot = WHOLE.replace(resources=(*FENCES, WEB1, WEB1.replace(name="web2", pending=pending)), pairings=APART)
    assert [remedy.condition for remedy in find_point(snapshot, "apart").remedies] == [condition]


def test_a_standby_is_ended_after_the_fencing_of_a_lost_node():
    first, second, *others = WHOLE.nodes
    nodes = (first.replace(is_standby=True), second.replace(is_online=False, is_unclean=True), *others)
    points = protection.judge_protection(WHOLE.replace(nodes=nodes), now=NOW).points
    (point,) = (each for each in points if each.name == "nodes")
    assert "when all nodes are back or fenced: kvmha undrain n1" in point.remedy


@pytest.mark.parametrize(
    ("settings", "waits_s"),
    [
        ({}, [0, 0, 0, 0, 0]),
        ({"node_processors": 3}, [0, 0, 0, 0, 0]),
        ({"node_processors": 1}, [2, 2, 2, 6, 2]),
        ({"node_processors": 8, "properties": {"node-action-limit": "1"}}, [0, 2, 2, 4, 0]),
    ],
)
def test_guests_wait_for_their_turn_on_the_two_survivors_and_the_most_important_is_first(settings, waits_s):
    guests = [WEB1.replace(name=f"web{number}", priority=int(number == 4)) for number in range(5)]
    alone_s = protection.judge_protection(WHOLE, now=NOW).guests[0].usual_s
    status = protection.judge_protection(WHOLE.replace(resources=(*FENCES, *guests), **settings), now=NOW)
    assert [round(guest.usual_s - alone_s) for guest in status.guests] == waits_s


@pytest.mark.parametrize(("start_s", "starts_at_once"), [(1.5, 1.0), (1.5, 2.0), (3.0, 4.0)])
def test_fifteen_starts_share_two_processors_however_the_last_ones_were_measured(start_s, starts_at_once):
    guest = WEB1.replace(start_s=start_s, starts_at_once=starts_at_once)
    cluster = WHOLE.replace(node_processors=2)
    (alone,) = protection.judge_protection(cluster.replace(resources=(*FENCES, guest)), now=NOW).guests
    guests = [guest.replace(name=f"web{number}") for number in range(30)]
    status = protection.judge_protection(cluster.replace(resources=(*FENCES, *guests)), now=NOW)
    fenced_s = alone.usual_s - 1.5
    assert status.guests[0].usual_s - fenced_s == pytest.approx(3.0, abs=0.1)
    assert status.guests[-1].usual_s - fenced_s == pytest.approx(12.0, abs=0.1)
