"""The runner on scripted observations: its verdicts, and that it asks for the revert whatever ends a drill."""

from __future__ import annotations

import itertools
import os
import signal

import pytest

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import ABORTED, BROKEN, ERROR, FENCED, LATE, PASSED
from kvmha.cluster.state.fence_trials import PowerUnknown
from kvmha.errors import UserError
from kvmha.features.drill import revert, runner
from kvmha.host import CommandError
from tests import replies
from tests.unit.features.drill.scenes import (
    EXPECTED,
    NO_ROUTE,
    UNCLEAN,
    Scene,
    ScriptedHost,
    Streams,
    make_runner,
    scripted_nodes,  # noqa: F401
)

FAILED = """<node_state uname="n2"><lrm><lrm_resources><lrm_resource id="web1">
<lrm_rsc_op id="web1_last_failure_0" operation="monitor" interval="10000" rc-code="1" last-rc-change="5"/>
</lrm_resource></lrm_resources></lrm></node_state>"""
UNDO = replies.argv("n2", "drill-revert")

REVERTED = [("drill-inject", "n2"), ("drill-revert", "n2")]


def test_a_link_is_cut_held_healed_and_nobody_was_disturbed():
    host = ScriptedHost()
    outcome = make_runner(host).run()
    assert (outcome.result, outcome.breaches, host.requests) == (PASSED, (), REVERTED), outcome.message
    assert outcome.took_s >= 10
    assert [(m.phase, m.at >= 10) for m in outcome.moments] == [("fault", False), ("undone", True)]


def test_a_node_is_taken_away_and_what_it_ran_runs_elsewhere():
    outcome = make_runner(ScriptedHost(EXPECTED[FENCED]), "corosync-killed", guest="").run()
    assert (outcome.result, outcome.breaches) == (PASSED, ()), outcome.message
    assert [m.phase for m in outcome.moments if m.subject == "n2"] == ["fault", "node back"]
    (web1,) = outcome.recoveries
    assert (web1.name, web1.node) == ("web1", "n1")
    assert web1.process_up > 4


def test_a_node_that_is_back_before_its_guest_was_started_elsewhere_has_it_again():
    scenes = {
        5: UNCLEAN,
        8: Scene(is_online=False, was_fenced=True, executes_on=()),
        10: Scene(was_fenced=True, pid=701),
    }
    outcome = make_runner(ScriptedHost(scenes), "corosync-killed").run()
    assert (outcome.result, outcome.breaches) == (PASSED, ()), outcome.message
    (web1,) = outcome.recoveries
    assert web1.node == "n2"
    assert web1.process_up > 6


def test_a_guest_that_runs_twice_ends_it_at_once():
    host = ScriptedHost({5: Scene(executes_on=("n1", "n2"))})
    outcome = make_runner(host, hold_s=100.0).run()
    assert (outcome.result, host.requests) == (BROKEN, REVERTED)
    assert "guest web1" in outcome.message
    assert outcome.took_s < 60


@pytest.mark.parametrize(
    ("scenes", "message"),
    [
        pytest.param({5: UNCLEAN}, "n2 was not fenced within 60 s", id="unfenced"),
        pytest.param({8: EXPECTED[FENCED][8]}, "has not recovered within 60 s: n2 is not back", id="gone"),
    ],
)
def test_what_never_comes_ends_it_by_its_time_limit_and_is_said(scenes, message):
    outcome = make_runner(ScriptedHost(scenes), "corosync-killed").run()
    assert outcome.result == LATE
    assert message in outcome.message


def test_a_node_that_does_not_answer_for_the_revert_is_an_error():
    host = ScriptedHost()
    host.refusals["drill-revert", "n2"] = NO_ROUTE
    outcome = make_runner(host).run()
    assert outcome.result == ERROR
    assert "n2: cannot request the revert of link-cut" in outcome.message


def test_what_failed_meanwhile_is_told():
    outcome = make_runner(ScriptedHost({12: Scene(history=FAILED)})).run()
    assert outcome.result == BROKEN
    assert outcome.message == "monitor of web1 failed on n2"
    assert [line for line in outcome.log if PASSED in line] == []


@pytest.mark.parametrize("drill", ["pacemaker-based-stopped", "pacemaker-fenced-killed"])
def test_what_its_own_fault_made_fail_is_cleaned_up_also_where_it_fails_afterwards(drill):
    host = ScriptedHost()
    assert make_runner(host, drill).run().result == PASSED
    cleanup = ("crm_resource", "--cleanup", "--resource", "fence-n1", "--node", "n2")
    undone = host.ran.index(UNDO)
    assert [argv for argv in host.ran[undone:] if "--cleanup" in argv] == [cleanup, cleanup]


def test_redundancy_that_was_reduced_meanwhile_is_no_failure():
    host = ScriptedHost({12: Scene(history=FAILED.replace('rc-code="1"', 'rc-code="190"'))})
    assert make_runner(host).run().result == PASSED


class Interrupted(ScriptedHost):
    """Ctrl-C comes at the command with a number: before an odd one has done anything, and after an even one."""

    def __init__(self, scenes, number):
        super().__init__(scenes)
        self.number = number
        self.count = 0

    def run(self, *argv, **options):
        self.count += 1
        done = None if self.count == self.number and self.count % 2 else super().run(*argv, **options)
        if self.count == self.number:
            raise KeyboardInterrupt
        return done


@pytest.mark.parametrize(("drill", "scenes"), [("link-cut", {}), ("links-cut", EXPECTED[FENCED])])
def test_after_an_interrupt_at_any_command_it_is_reverted_or_recorded_as_unfinished(drill, scenes):
    for number in itertools.count(1):
        host = Interrupted(scenes, number)
        try:
            outcome = make_runner(host, drill).run()
            assert outcome.result in (ABORTED, PASSED), (number, outcome.message)
        except KeyboardInterrupt:
            # Before and after the drill itself nobody holds it up.
            pass
        is_left = host.requests == REVERTED[:1] and UNDO not in host.ran
        assert drill_store.find_unfinished(host) or not is_left, f"command {number}"
        if host.count < number:
            break
    assert number > 10


SIGNALS = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]


@pytest.mark.parametrize("number", SIGNALS)
def test_who_ends_it_from_outside_has_it_undone_however_often_he_tries(number):
    """A connection that breaks sends SIGHUP, an impatient person more than one ^C."""
    host = ScriptedHost()
    host.after(5.0, lambda: os.kill(os.getpid(), number))
    host.on_request = lambda verb, _node: verb == "drill-revert" and os.kill(os.getpid(), number)
    outcome = make_runner(host, hold_s=100.0).run()
    assert (outcome.result, outcome.message, host.requests) == (ABORTED, "interrupted", REVERTED)
    assert outcome.took_s < 60
    assert host.states[-1] == drill_store.UNDONE


def test_a_runner_cannot_be_sent_to_sleep():
    host = ScriptedHost()
    host.after(4.0, lambda: os.kill(os.getpid(), signal.SIGTSTP))
    assert make_runner(host).run().result == PASSED


@pytest.mark.parametrize("number", SIGNALS)
def test_an_interrupt_while_it_is_undone_is_heard_when_that_is_done(number):
    host = ScriptedHost()
    host.on_request = lambda verb, _node: verb == "drill-revert" and os.kill(os.getpid(), number)
    outcome = make_runner(host).run()
    assert (outcome.result, outcome.message, host.requests) == (ABORTED, "interrupted", REVERTED)
    assert host.states[-1] == drill_store.UNDONE


def test_a_command_under_way_is_told_to_end_as_a_shell_s_background_hears_it():
    host = ScriptedHost()
    runner_ = make_runner(host)
    runner_.context.command_pid = 55
    told = []
    host.kill = lambda pid, number, still, wait: told.append((pid, number))
    runner_._revert()
    assert told == [(55, signal.SIGTERM)]
    assert runner_.context.command_pid == 0


def test_nothing_is_begun_where_a_node_cannot_be_watched(monkeypatch):
    class Deaf(Streams):
        def __init__(self, reach, names, *words):
            super().__init__(reach, names[:1], *words)

    monkeypatch.setattr(runner, "ObserverStreams", Deaf)
    host = ScriptedHost()
    with pytest.raises(UserError, match="n2, n3: cannot be observed"):
        make_runner(host).run()
    assert (host.requests, host.states) == ([], [])


def test_nothing_is_begun_while_a_guest_runs_twice():
    host = ScriptedHost({0: Scene(executes_on=("n1", "n2"))})
    with pytest.raises(UserError, match=r"before the drill: .*guest web1"):
        make_runner(host).run()
    assert (host.requests, host.states) == ([], [])


def test_a_node_that_takes_half_a_minute_to_log_in_is_waited_for(monkeypatch):
    class Slow(Streams):
        def read(self, seconds):
            self.offsets = {"n1": 0.0, "n3": 0.0, **({"n2": 0.0} if self.host.clock >= 30 else {})}
            return super().read(seconds)

    monkeypatch.setattr(runner, "ObserverStreams", Slow)
    outcome = make_runner(ScriptedHost()).run()
    assert outcome.result == PASSED, outcome.message
    assert outcome.struck_at >= 30


def test_a_target_that_refuses_ends_it_with_the_reason():
    host = ScriptedHost()
    host.refusals["drill-inject", "n2"] = replies.refusal("no link 1")
    outcome = make_runner(host).run()
    assert (outcome.result, outcome.moments) == (ERROR, ())
    assert "no link 1" in outcome.message


def test_a_silent_fence_device_fails_the_revert_only_if_its_node_is_silent_too(mocker):
    mocker.patch.object(revert.fence_trials, "gather_facts")
    mocker.patch.object(revert.fence_trials, "restore_power", side_effect=PowerUnknown(("fence_ipmilan",), "timed out"))
    access = mocker.Mock()
    assert revert._switch_on(access, "n2") == ()
    access.run.side_effect = CommandError(("ssh",), "no route to host")
    with pytest.raises(CommandError, match="timed out"):
        revert._switch_on(access, "n2")
