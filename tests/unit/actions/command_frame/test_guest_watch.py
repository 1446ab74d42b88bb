"""Whether a guest has run, by the history that the nodes keep of it."""

from __future__ import annotations

import pytest

from kvmha.actions.command_frame.guest_watch import RunWatch
from kvmha.tools.pacemaker import cib

STOPPED = ("n1", "stop", 0, 9, 0)
RUNNING = ("n1", "start", 0, 9, 0)


def history(*results):
    states = "".join(
        f'<node_state uname="{node}"><lrm><lrm_resources><lrm_resource id="web1"><lrm_rsc_op operation="{action}" '
        f'interval="{interval}" call-id="{call}" rc-code="{rc}"/></lrm_resource></lrm_resources></lrm></node_state>'
        for node, action, interval, call, rc in results
    )
    return cib.parse_tree(f"<cib><configuration/><status>{states}</status></cib>")


@pytest.mark.parametrize(("later", "has_run"), [
    pytest.param([STOPPED], False, id="nothing"),
    pytest.param([], False, id="cleaned-up"),
    pytest.param([STOPPED, ("n2", "monitor", 0, 4, 7)], False, id="a-probe-finds-nothing"),
    pytest.param([STOPPED, ("n2", "monitor", 0, 4, 190)], True, id="a-probe-finds-it-reduced"),
    pytest.param([STOPPED, ("n2", "start", 0, -1, 193)], True, id="begins-to-start"),
    pytest.param([("n1", "stop", 0, 12, 0)], True, id="started-and-stopped-between-two-looks"),
])  # fmt: skip
def test_a_stopped_guest(later, has_run):
    assert RunWatch(history(STOPPED), "web1").has_run(history(*later)) is has_run


def test_a_start_that_was_under_way_all_the_time_counts():
    starting = history(("n2", "start", 0, -1, 193))
    assert RunWatch(starting, "web1").has_run(starting)


@pytest.mark.parametrize(("later", "has_run"), [
    pytest.param([("n1", "stop", 0, 12, 0)], False, id="stopped-as-ordered"),
    pytest.param([("n1", "monitor", 10000, 10, 7), ("n1", "stop", 0, 14, 0)], True, id="failed-and-restarted"),
    pytest.param([("n1", "stop", 0, 12, 0), ("n2", "stop", 0, 5, 0)], True, id="ran-elsewhere"),
])  # fmt: skip
def test_a_guest_that_is_about_to_be_stopped(later, has_run):
    assert RunWatch(history(RUNNING), "web1", stops_on="n1").has_run(history(*later)) is has_run
