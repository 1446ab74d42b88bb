"""What was seen becomes a timeline, figures, and pages that a browser and a CI system read."""

from __future__ import annotations

import re
from html import unescape
from html.parser import HTMLParser
from xml.etree import ElementTree

import pytest

from kvmha.cli.drill import report
from kvmha.cluster.downtime.drill_records import ABORTED, BROKEN, LATE, PASSED, Prediction, Recovery
from kvmha.cluster.html import charts
from kvmha.errors import UserError
from kvmha.features.drill import drill_statistics, evaluation, report_page
from kvmha.policy.recovery import failover_timeline as timeline
from kvmha.policy.recovery.failover_timeline import Moment, Observations
from kvmha.tools.network import service_clients as clients
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent
from tests.unit.cluster.downtime.test_drill_store import outcome

T = 1_000_000.0


def entry(at, kind, subject="", node=""):
    return ClusterEvent(at=T + at, kind=kind, subject=subject, node=node)


ENTRIES = (
    entry(-5.0, cluster_log.STARTED, "web1", "n2"),
    entry(2.8, cluster_log.LOST),
    entry(2.9, cluster_log.LOST, "n2"),
    entry(3.0, cluster_log.FENCING_ASKED, "n2"),
    entry(3.9, cluster_log.FENCING_CONFIRMED, "n2"),
    entry(4.0, cluster_log.START_ASKED, "web1", "n1"),
    entry(4.1, cluster_log.START_ASKED, "web9", "n1"),
    entry(5.5, cluster_log.STARTED, "web1", "n1"),
)
ANSWERED = [T + tenth / 10 for tenth in (*range(-30, 1), *range(120, 200))]
SEEN = Observations(
    struck_at=T, until=T + 20, node="n2", entries=ENTRIES, processes={("web1", "n1"): T + 4.4, ("web1", "n2"): T - 9},
    answers={"web1": ANSWERED, "web2": [T + tenth / 10 for tenth in range(-30, 200)]}, back_at=T + 15,
)  # fmt: skip


def test_phases_come_in_their_order_once_each_and_only_of_what_matters():
    found = timeline.build_timeline(SEEN, ("web1", "web2"))
    assert [(round(m.at, 2), m.phase, m.subject, m.node) for m in found] == [
        (0.0, "fault", "n2", ""), (2.8, "lost", "n2", ""), (3.0, "fencing asked", "n2", ""), (3.9, "fenced", "n2", ""),
        (4.0, "start asked", "web1", "n1"), (4.4, "process up", "web1", "n1"), (5.5, "started", "web1", "n1"),
        (12.0, "answers", "web1", ""), (15.0, "node back", "n2", ""),
    ]  # fmt: skip


def test_a_recovery_is_until_its_clients_are_answered():
    found = timeline.build_timeline(SEEN, ("web1", "web2"))
    (web1,) = evaluation.summarize_recoveries(SEEN, found, ["web1"], {"web1": "n1"}, Prediction())
    assert (web1.node, round(web1.took, 2), web1.gap_s) == ("n1", 12.0, 12.0)


@pytest.mark.parametrize(
    ("expected_s", "is_without_boot", "answers", "message"),
    [(9.7, True, 38.5, "predicted 9.7 s until it runs"), (9.7, True, None, "predicted 9.7 s"),
     (37.0, False, 38.5, "predicted 37.0 s"), (None, True, 38.5, "")],
)  # fmt: skip
def test_what_was_foretold_without_the_boot_is_not_compared_with_what_clients_waited(
    expected_s, is_without_boot, answers, message
):
    made = Recovery(
        name="web1", started=9.0, answers=answers, gap_s=answers, expected_s=expected_s, is_without_boot=is_without_boot
    )
    assert made.prediction == message
    assert message in charts.lay_out_recoveries([made])[0].span.label


@pytest.mark.parametrize(
    ("name", "begins"),
    [("pacemaker-fenced-stopped", "pacemaker-fenced, Pacemaker's"), ("corosync-killed", "corosync is killed"),
     ("power-cut", "The node's own fence device"), ("libvirt-killed", "Libvirt's daemon")],
)  # fmt: skip
def test_a_daemon_is_written_as_it_is_called(name, begins):
    made = run(1, drill=name)
    assert f"<h2>Fault</h2>\n<p>{begins}" in unescape(report_page.render_html(made, []))


def test_the_name_of_a_node_is_written_as_it_is():
    message = ("the node is fenced", "n2: its fencing was never seen to succeed")
    html = report_page.render_html(outcome(expected=Prediction(messages=message)), [])
    assert "<p>The node is fenced.</p>\n<p>n2: its fencing" in html


@pytest.mark.parametrize(
    ("answers", "gap", "back"),
    [
        pytest.param([], None, None, id="nobody-was-asked"),
        pytest.param([T - 1], 11.0, None, id="never-again"),
        pytest.param([T - 1, T + 4, T + 5], 5.0, T + 4, id="back"),
        pytest.param([T - 0.1, T + 0.1, T + 3, T + 3.1, T + 9.9], 6.8, T + 9.9, id="twice-away"),
        pytest.param([T + 4], None, None, id="never-heard-before"),
        pytest.param([T - 0.1, T + 0.1, T + 0.2], 9.8, None, id="answered-a-moment-longer-and-never-again"),
    ],
)
def test_the_longest_silence_counts(answers, gap, back):
    found = timeline.longest_gap(answers, T, T + 10)
    assert found == (None if gap is None else pytest.approx(gap, abs=1e-6))
    assert timeline.find_recovery_time(answers, T) == back


@pytest.mark.parametrize("text", ["", "web1", "web1=", "web1=host", "web1=tcp://h", "=h:1", "web1=h:0", "web1=h:99999"])
def test_a_client_that_is_not_understood_is_refused(text):
    with pytest.raises(UserError, match="--watch"):
        clients.parse_target(text)
    assert clients.parse_target("web1=tcp://[fd00::7]:80").address == "fd00::7"


def test_a_real_service_is_heard_until_it_ends():
    """A listener on this machine, asked by the thread that asks guests."""
    import socket
    import time

    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        service = clients.ProbeTarget(name="web1", kind=clients.SERVICE, address="127.0.0.1", port=port)
        address = service.replace(name="vip", kind=clients.ADDRESS, port=clients.CLOSED_PORT)
        targets = (service, address)
        with clients.Clients(targets) as asked:
            until = time.monotonic() + 20
            while time.monotonic() < until and not (len(asked.answers["web1"]) > 2 and len(asked.answers["vip"]) > 2):
                time.sleep(0.05)
            assert asked.is_answering("web1", now=asked.answers["web1"][-1], within=5.0)
            server.close()
            time.sleep(0.5)
            heard = len(asked.answers["web1"])
            addressed = len(asked.answers["vip"])
            while time.monotonic() < until and len(asked.answers["vip"]) < addressed + 3:
                time.sleep(0.05)
    assert len(asked.answers["web1"]) <= heard + 1, "a refusal is no answer of a service"
    assert len(asked.answers["vip"]) >= addressed + 3, "a refusal shows that an address is there"


# ------------------------------------------------------------------- comparing


def run(number, *, fencing=3.0, took=10.0, result=PASSED, drill="power-cut"):
    made = outcome(f"2026112{number}T000000-{drill}")
    moments = [("fault", 0.0, "n2"), ("lost", 2.0, "n2"), ("fencing asked", 2.5, "n2"), ("fenced", 2.5 + fencing, "n2"),
               ("started", took, "web1")]  # fmt: skip
    return made.replace(
        order=made.order.replace(drill=drill), result=result,
        moments=tuple(Moment(at=at, phase=phase, subject=subject) for phase, at, subject in moments),
        recoveries=(Recovery(name="web1", node="n1", started=took, gap_s=took),),
    )  # fmt: skip


def test_a_slower_one_names_the_phase_that_made_it_slower():
    before = [run(number) for number in range(1, 5)]
    message = drill_statistics.describe_comparison(run(9, fencing=13.0, took=21.0), before)
    assert message == "2.1 times slower than the median of the last 4: fencing took 13.0 s instead of 3.0"
    assert "about as fast" in drill_statistics.describe_comparison(run(9, took=11.0), before)
    assert "2.0 times faster" in drill_statistics.describe_comparison(run(9, fencing=1.0, took=5.0), before)


def test_only_drills_alike_that_passed_before_it_count():
    others = [run(1, took=99.0, result=LATE), run(2, took=99.0, drill="hang"), run(9, took=99.0)]
    assert drill_statistics.describe_comparison(run(5), others) == ""
    assert "the one before" in drill_statistics.describe_comparison(run(5), [*others, run(3)])


def test_what_clients_waited_for_is_not_compared_with_what_the_cluster_knew():
    heard = (Recovery(name="web1", node="n1", started=5.0, answers=15.0, gap_s=15.0),)
    watched = [run(number).replace(recoveries=heard) for number in (1, 2)]
    assert drill_statistics.describe_comparison(run(5, took=5.0), watched) == ""
    assert "the one before" in drill_statistics.describe_comparison(run(5, took=5.0), [*watched, run(3, took=5.0)])
    assert "the last 2" in drill_statistics.describe_comparison(
        run(5).replace(recoveries=heard), [*watched, run(3, took=5.0)]
    )


def test_the_figures_are_of_all_drills_and_their_trend():
    found = drill_statistics.compute_statistics(
        [run(1, took=5.0), run(2, took=5.0), run(3, took=10.0), run(4, took=10.0, result=BROKEN)]
    )
    assert (found.runs, found.passed, found.broken) == (4, 3, 1)
    assert (found.mean_recovery_s, found.trend, found.failures_per_minute) == (7.5, 2.0, 1.0)
    assert drill_statistics.compute_statistics([]).mean_recovery_s is None


def test_both_figures_have_a_trend():
    """In the later half somebody was away twice as often, and half as long."""
    calm = run(1, took=10.0)
    busy = run(2, took=5.0)
    busy = busy.replace(recoveries=(*busy.recoveries, *busy.recoveries))
    found = drill_statistics.compute_statistics([calm, calm, busy, busy])
    assert (found.trend, found.failures_trend, found.failures_per_minute) == (0.5, 2.0, 1.5)
    message = report._format_figures(found)
    assert "mean time to recovery 6.7 s (the later half 0.5 times the earlier one)" in message
    assert "1.50 failures per minute (the later half 2 times the earlier one)" in message


def test_a_difference_that_explains_nothing_is_not_given_as_the_reason():
    message = drill_statistics.describe_comparison(run(9, took=21.0).replace(moments=()), [run(1), run(2)])
    assert message == "2.1 times slower than the median of the last 2"


# ----------------------------------------------------------------------- pages


class Page(HTMLParser):
    """Holds the nesting of tags, and what a page would fetch."""

    def __init__(self):
        super().__init__()
        self.open = []
        self.fetched = []
        self.text = []

    def handle_starttag(self, tag, attrs):
        if tag not in ("meta", "rect", "circle", "line"):
            self.open.append(tag)
        self.fetched += [value for name, value in attrs if name in ("src", "href")]

    def handle_startendtag(self, tag, attrs):
        self.fetched += [value for name, value in attrs if name in ("src", "href")]

    def handle_endtag(self, tag):
        assert self.open.pop() == tag

    def handle_data(self, data):
        self.text.append(data)


@pytest.mark.parametrize("result", [PASSED, BROKEN, LATE, ABORTED])
def test_the_page_is_whole_fetches_nothing_and_shows_what_was_seen(result):
    read = Page()
    text = report_page.render_html(run(5, took=21.0).replace(result=result, message="a <b> & c"), [run(1), run(2)])
    read.feed(text)
    assert read.open == []
    assert read.fetched == []
    shown = " ".join(read.text)
    assert result in shown
    assert "a <b> & c" in shown
    assert "2.1 times slower" in shown
    assert "n2 fencing asked" in " ".join(shown.split())
    assert 'name="viewport"' in text


def test_the_journals_of_the_nodes_are_folded_into_the_page():
    text = report_page.render_html(run(5), [], "    1.50 s  n1 corosync: <lost>\n")
    assert "<summary>Journals of the nodes</summary><pre>    1.50 s  n1 corosync: &lt;lost&gt;" in text
    assert "Journals of the nodes" not in report_page.render_html(run(5), [])


def test_the_picture_is_xml_in_which_time_goes_to_the_right():
    page = report_page.render_html(run(5), [])
    root = ElementTree.fromstring(re.search(r'<svg [^>]*"timeline">.*?</svg>', page, re.DOTALL)[0])
    marks = [float(each.get("cx").rstrip("%")) for each in root.iter("{http://www.w3.org/2000/svg}circle")]
    assert marks == sorted(marks)
    assert len(marks) == 5
    assert marks[-1] <= 100


def test_a_bar_begins_where_what_led_to_it_was():
    """A guest waits for the fencing of its node; every other step follows the one before it of the same subject."""
    made = run(5).moments
    assert [(m.phase, since) for m, since in zip(made, charts.find_bar_starts(made))] == [
        ("fault", 0.0), ("lost", 0.0), ("fencing asked", 2.0), ("fenced", 2.5), ("started", 5.5),
    ]  # fmt: skip


@pytest.mark.parametrize("times", [{"detection": 2.0}, {"detection": 0.0}, {"detection": 1.0, "boot": 99.0}])
def test_the_bar_of_phases_is_as_wide_as_the_page(times):
    assert sum(span.width for span in charts.lay_out_phases(times)) <= 100


def test_of_clients_that_stood_still_themselves_nothing_is_said():
    """Nobody was asked from 2 to 9: that this machine stood still is not the guest's absence."""
    answers = [T + tenth / 10 for tenth in (*range(-10, 20), *range(90, 120))]
    assert timeline.longest_gap(answers, T, T + 12) == pytest.approx(7.1)
    stalls = ((T + 2.0, T + 8.9),)
    assert timeline.longest_gap(answers, T, T + 12, stalls) == pytest.approx(0.2)
    seen = SEEN.replace(answers={"web1": answers}, stalls=stalls, until=T + 12)
    assert [m.phase for m in timeline.build_timeline(seen, ("web1",)) if m.phase == "answers"] == []
    # A guest that is away for longer than that is still seen to be.
    gone = [at for at in answers if at < T + 2 or at > T + 11.5]
    assert timeline.longest_gap(gone, T, T + 12, stalls) == pytest.approx(9.7 - 6.9, abs=0.2)


def test_who_is_asked_less_often_counts_as_answering_for_longer():
    target = clients.parse_target("web1=192.0.2.7:80")
    often = clients.Clients((target,))
    seldom = clients.Clients((target,), interval_s=2.0)
    for asked in (often, seldom):
        asked.answers["web1"].append(100.0)
    assert [asked.is_answering("web1", now=103.0) for asked in (often, seldom)] == [False, True]


def test_a_client_that_stands_still_notes_it(monkeypatch):
    """The thread that asks is held up for longer than it takes for a stall, by its own selector."""
    import selectors
    import time

    held = []

    class Slow(selectors.DefaultSelector):
        def select(self, timeout=None):
            if not held:
                held.append(time.sleep(clients.STALL_S * 2))
            return super().select(timeout)

    monkeypatch.setattr(clients.selectors, "DefaultSelector", Slow)
    target = clients.ProbeTarget(name="vip", kind=clients.ADDRESS, address="127.0.0.1", port=clients.CLOSED_PORT)
    with clients.Clients((target,)) as asked:
        until = time.monotonic() + 20
        while time.monotonic() < until and not asked.stalls:
            time.sleep(0.05)
    assert asked.stalls
    assert asked.stalls[0][1] - asked.stalls[0][0] > clients.STALL_S


def test_every_phase_has_its_place_its_colour_and_its_witness():
    assert set(timeline.PHASE_ORDER) == set(timeline.SOURCES) == set(charts.COLOURS)
    assert set(timeline.EVENT_PHASES.values()) < set(timeline.PHASE_ORDER)
    kinds = {kind for kind, _ in cluster_log._SENTENCES} | {cluster_log.AGENT_STARTED}
    assert set(timeline.EVENT_PHASES) == kinds


DETAILED = Observations(
    struck_at=T, until=T + 20, node="n2",
    entries=(
        entry(2.8, cluster_log.LOST, "n2"), entry(2.9, cluster_log.DECIDED, "n2"),
        entry(4.0, cluster_log.START_ASKED, "web1", "n1"), entry(5.0, cluster_log.AGENT_STARTED, "web1"),
        entry(5.1, cluster_log.STARTED, "web1", "n1"), entry(5.0, cluster_log.AGENT_STARTED, "web9"),
    ),
    processes={("web1", "n1"): T + 4.4}, running={("web1", "n1"): T + 4.6, ("web1", "n2"): T - 50},
    agents={("web1", "n1"): T + 9.0}, promoted={("data-web1", "n1"): T + 3.95, ("data-web1", "n2"): T - 50},
    disks={"data-web1": "web1"}, fenced_at=T + 3.9, back_at=T + 15,
)  # fmt: skip


def test_drbd_libvirt_the_agent_and_the_guest_agent_have_their_phases():
    found = timeline.build_timeline(DETAILED, ("web1",))
    assert [(round(m.at, 2), m.phase, m.subject) for m in found] == [
        (0.0, "fault", "n2"), (2.8, "lost", "n2"), (2.9, "decided", "n2"), (3.9, "fenced", "n2"),
        (3.95, "storage ready", "web1"), (4.0, "start asked", "web1"), (4.4, "process up", "web1"),
        (4.6, "domain runs", "web1"), (5.0, "agent done", "web1"), (5.1, "started", "web1"),
        (9.0, "guest agent", "web1"), (15.0, "node back", "n2"),
    ]  # fmt: skip
    (web1,) = evaluation.summarize_recoveries(DETAILED, found, ["web1"], {"web1": "n1"}, Prediction())
    assert (round(web1.storage_ready, 2), round(web1.guest_agent, 2)) == (3.95, 9.0)


def test_what_a_journal_tells_comes_before_the_history_of_fencing():
    told = DETAILED.replace(entries=(*DETAILED.entries, entry(3.5, cluster_log.FENCING_CONFIRMED, "n2")))
    assert [round(m.at, 2) for m in timeline.build_timeline(told, ()) if m.phase == "fenced"] == [3.5]


@pytest.mark.parametrize(
    ("changes", "failures", "errors"),
    [
        pytest.param({"breaches": ()}, 0, 0, id="passed"),
        pytest.param({}, 1, 0, id="an-invariant-did-not-hold"),
        pytest.param({"breaches": (), "result": LATE, "message": "too late"}, 1, 0, id="late"),
        pytest.param({"breaches": (), "result": ABORTED, "message": "ended"}, 0, 1, id="aborted"),
        pytest.param(
            {"breaches": (), "recoveries": (Recovery(name="web1", answers=40.0, limit_s=30.0),)}, 1, 0,
            id="later-than-promised",
        ),
    ],
)  # fmt: skip
def test_a_ci_system_counts_what_went_wrong(changes, failures, errors):
    root = ElementTree.fromstring(report_page.render_junit(outcome(**changes)).encode())
    assert (root.get("failures"), root.get("errors")) == (str(failures), str(errors))
    assert len(root.findall("testcase/failure")) == failures
    assert len(root.findall("testcase/error")) == errors
    assert root.get("tests") == str(len(root.findall("testcase")))


def test_a_guest_that_moved_was_never_away():
    moved = outcome(recoveries=(Recovery(name="web1", node="n2", process_up=4.0, gap_s=0.35),))
    message = "\n".join(report.report_lines(moved, []))
    assert "web1 on n2: no outage, a client waited 0.35 s" in message
    slowly = outcome(recoveries=(Recovery(name="web1", node="n2", process_up=4.0, gap_s=3.4),))
    assert "web1 on n2: runs, no restart seen, a client waited 3.40 s" in "\n".join(report.report_lines(slowly, []))
    gone = outcome(recoveries=(Recovery(name="web1", process_up=4.0, gap_s=35.0),))
    assert "web1 on nowhere: recovery not seen" in "\n".join(report.report_lines(gone, []))


@pytest.mark.parametrize(
    ("result", "limit", "wanted", "message"),
    [
        (PASSED, 30.0, LATE, "web1: back after 35.1 s (limit: 30 s)"),
        (PASSED, 40.0, PASSED, ""),
        (PASSED, None, PASSED, ""),
        (ABORTED, 30.0, ABORTED, ""),
    ],
)
def test_a_drill_with_a_broken_promise_has_not_passed(result, limit, wanted, message):
    away = Recovery(name="web1", node="n1", started=35.1, limit_s=limit)
    found = evaluation.apply_limits(outcome(result=result, message="", breaches=(), recoveries=(away,)))
    assert (found.result, found.message) == (wanted, message)


def test_people_are_told_the_same():
    message = "\n".join(report.report_lines(outcome(), []))
    assert "web1 on n1: answers after 14.0 s, a client waited 14.10 s, limit 30 s" in message
    assert "!! failed: a <b> & c" in message


def test_junit_is_xml_whatever_a_tool_has_said():
    message = "\x1b[1mfence_ipmilan\x1b[0m: <no> answer\x00"
    (failed,) = ElementTree.fromstring(
        report_page.render_junit(outcome(result=ABORTED, message=message)).encode()
    ).iter("error")
    assert "<no> answer" in failed.get("message")
