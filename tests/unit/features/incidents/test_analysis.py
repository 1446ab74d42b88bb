"""What is said of an incident: who was away, since when, and who was not."""

from __future__ import annotations

from kvmha.features.incidents import analysis
from kvmha.features.incidents.analysis import Evidence
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, Resource
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

T = 1_800_000_000.0
WEB1 = Resource(name="web1", agent="ocf:kvmha:VirtualDomain", kind="guest", nodes=("n2",))
WEB2 = WEB1.replace(name="web2")
BEFORE = ClusterSnapshot(nodes=tuple(Node(name=f"n{number}") for number in (1, 2, 3)), resources=(WEB1, WEB2))
DETECTION_S = analysis.action_times.time_to_detect_loss(BEFORE).usual_s


def event(at, kind, subject, node="", **more):
    return ClusterEvent(at=T + at, kind=kind, subject=subject, node=node, **more)


LOST = event(0, cluster_log.LOST, "n2")
FENCED = event(5, cluster_log.FENCING_CONFIRMED, "n2")
STARTED = event(8, cluster_log.STARTED, "web1", "n1")


def judge(events, entries, now, before=BEFORE):
    """Return the title, and how long each service was away."""
    evidence = Evidence(events=events, entries=tuple(sorted(entries, key=lambda each: each.at)), before=before, now=now)
    recoveries = analysis.find_recoveries(evidence, analysis.find_faults(evidence))
    return analysis.make_title(events, recoveries), {each.name: each.started for each in recoveries}


def moved(**nodes):
    """Return the cluster after it, with the guests on these nodes, and n2 gone."""
    return BEFORE.replace(
        nodes=(BEFORE.nodes[0], BEFORE.nodes[1].replace(is_online=False), BEFORE.nodes[2]),
        resources=tuple(guest.replace(nodes=nodes.get(guest.name, ())) for guest in (WEB1, WEB2)),
    )


def test_a_guest_counts_from_the_failure_of_its_node_and_one_that_is_not_back_is_named():
    title, away = judge((FENCED,), (LOST, FENCED, STARTED), moved(web1=("n1",)))
    assert away == {"web1": round(8 + DETECTION_S, 1), "web2": None}
    assert title == "n2 was fenced; web2 is still away"


def test_the_guests_of_a_node_that_cannot_be_fenced_do_not_run():
    failed = event(30, cluster_log.FENCING_FAILED, "n2", reason="No such device")
    now = moved(web1=("n2",), web2=("n2",))
    title, away = judge((failed,), (LOST, failed), now)
    assert (title, away) == ("n2 could not be fenced; web1 and web2 are still away", {"web1": None, "web2": None})


def test_of_a_split_that_ends_without_a_fencing_it_is_not_said_that_nothing_was_away():
    asked = event(1, cluster_log.FENCING_ASKED, "n2")
    failed = event(30, cluster_log.FENCING_FAILED, "n2", reason="Error occurred")
    back = event(40, cluster_log.RETURNED, "n2")
    title = analysis.make_title([failed], (), analysis.find_absences([failed], (LOST, asked, failed, back)))
    assert title == "n2 was lost for 40 s and came back, n2 could not be fenced; no guest was restarted"
    assert not analysis.find_absences([FENCED], (LOST, asked, FENCED, back)), "it has booted after its fencing"


def test_a_node_that_was_fenced_while_it_ran_took_its_guests_at_that_moment():
    stop = event(0, cluster_log.OPERATION_FAILED, "web2", "n2", operation="stop", reason="error")
    after = event(6, cluster_log.LOST, "n2")
    earlier = event(-500, cluster_log.LOST, "n2"), event(-300, cluster_log.RETURNED, "n2")
    _, away = judge((stop, FENCED), (*earlier, stop, FENCED, after, STARTED), moved(web1=("n1",), web2=("n1",)))
    assert away == {"web1": 3.0}


def test_a_guest_whose_migration_failed_and_that_runs_on_was_not_away():
    failed = event(0, cluster_log.OPERATION_FAILED, "web1", "n2", operation="migrate_to", reason="error")
    title, away = judge((failed,), (failed,), BEFORE)
    assert (title, away) == ("migration of web1 was given up on n2; nothing was away", {})


def test_what_people_start_and_stop_meanwhile_is_no_outage():
    before = BEFORE.replace(resources=(WEB1.replace(nodes=()), WEB2))
    now = moved(web1=("n1",))
    now = now.replace(resources=(now.resources[0], now.resources[1].replace(target_role="Stopped")))
    assert judge((FENCED,), (LOST, FENCED, STARTED), now, before)[1] == {}


def test_without_a_copy_of_the_cluster_before_it_what_was_started_since_was_away():
    assert judge((FENCED,), (LOST, FENCED, STARTED), moved(web1=("n1",), web2=("n1",)), None)[1] == {
        "web1": round(8 + DETECTION_S, 1)
    }


def test_the_longest_of_several_outages_counts():
    failures = [event(at, cluster_log.OPERATION_FAILED, "web1", "n2", operation="monitor") for at in (0, 100)]
    starts = [event(at, cluster_log.STARTED, "web1", "n2") for at in (4, 120)]
    assert judge(tuple(failures), (*failures, *starts), BEFORE)[1] == {"web1": 20.0}


def test_of_many_events_the_first_are_shown():
    failures = tuple(
        event(at * 10, cluster_log.OPERATION_FAILED, "web1", "n2", operation="monitor", reason="error")
        for at in range(100)
    )
    evidence = Evidence(events=failures, entries=failures, before=BEFORE, now=BEFORE)
    moments = analysis.find_moments(evidence, analysis.find_faults(evidence))
    assert len(moments) == analysis.MAX_MOMENTS + 1
    assert moments[-1].message == "and 40 more events (kvmha log shows them)"


def test_only_a_node_that_was_lost_is_a_member_again():
    # n2 boots, and its journal says of the others what theirs say of it.
    returns = tuple(event(40, cluster_log.RETURNED, node) for node in ("n1", "n2", "n3"))
    evidence = Evidence(events=(FENCED,), entries=(LOST, FENCED, *returns), before=BEFORE, now=BEFORE)
    moments = analysis.find_moments(evidence, analysis.find_faults(evidence))
    assert [moment.message for moment in moments if "again" in moment.message] == ["n2 is a member again"]


def test_the_wait_for_quorum_is_told_and_each_loss_and_return_once():
    """n3 is stopped, n2 loses its power, n3 is started; each node that starts says of the others how they are."""
    fenced = event(40, cluster_log.FENCING_CONFIRMED, "n2")
    entries = (
        event(-60, cluster_log.LOST, "n3"), LOST, event(0.1, cluster_log.QUORUM_LOST, "", "n1"),
        event(28, cluster_log.QUORUM_LOST, "", "n3"), event(30, cluster_log.RETURNED, "n3"),
        event(30.1, cluster_log.QUORUM_BACK, "", "n1"), event(31, cluster_log.LOST, "n2"), fenced,
        event(80, cluster_log.QUORUM_LOST, "", "n2"), event(90, cluster_log.RETURNED, "n2"),
        event(92, cluster_log.RETURNED, "n3"), event(92, cluster_log.QUORUM_BACK, "", "n2"),
    )  # fmt: skip
    evidence = Evidence(events=(fenced,), entries=entries, before=BEFORE, now=moved())
    assert [moment.message for moment in analysis.find_moments(evidence, analysis.find_faults(evidence))] == [
        "n2 fails (calculated)", "n2 is lost", "quorum is lost: nothing is fenced or started", "n3 is a member again",
        "quorum is back", "n2 is fenced", "n2 is a member again",
    ]  # fmt: skip
    assert analysis.find_savings(evidence, {}, ())[0].startswith("the cluster waited 30.0 s for quorum")


def test_a_monitor_that_fails_long_after_a_fencing_gets_a_report_of_its_own():
    start = event(100, cluster_log.OPERATION_FAILED, "web1", "n1", operation="start")
    monitor = event(170, cluster_log.OPERATION_FAILED, "web2", "n3", operation="monitor")
    assert analysis.select_related((FENCED, start, monitor)) == (FENCED, start)
    assert analysis.select_related((start, monitor)) == (start, monitor)
