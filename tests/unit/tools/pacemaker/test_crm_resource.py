"""Waiting until the cluster has nothing to do."""

from __future__ import annotations

import contextlib

import pytest

from kvmha.host import CommandFailed
from kvmha.tools.pacemaker import crm_resource, crmadmin
from tests.fakes import FakeHost

LISTED = """\
Pending actions:
	Action 13: web2_migrate_from_0	on n3
	Action 9: web2_stop_0	on n2
"""
"""As Pacemaker 3.0 prints it."""


def busy_host(listed):
    """Return a host on which crm_resource waits in vain, with that list of actions."""
    host = FakeHost()

    def wait(seconds):
        host.sleep(seconds)
        return crm_resource.TIMED_OUT, listed, "crm_resource: Error performing operation: Timeout occurred"

    for seconds in (10, 5):
        host.commands["crm_resource", "--wait", f"--timeout={seconds}s"] = lambda seconds=seconds: wait(seconds)
    return host


def test_a_guest_whose_first_monitor_reported_a_reduced_service_is_not_waited_for():
    host = busy_host("Pending actions:\n")
    begun = host.now()
    crm_resource.wait_idle(host, timeout=600.0)
    assert host.now() == begun + 10.0


@pytest.mark.parametrize(("busy_s", "rc", "waited_s", "is_idle"),
                         [(0.6, 0, 0.7, True), (99.0, 0, 10.3, False), (0.0, 0, 0.3, True), (99.0, 102, 0.3, False)],
                         ids=["short", "long", "none", "no-answer"])  # fmt: skip
def test_the_controller_tells_when_a_short_transition_has_ended(busy_s, rc, waited_s, is_idle):
    host = FakeHost()
    host.which = lambda program: program
    begun = host.now()

    def answer():
        # The controller is idle for the transition-delay.
        state = "S_TRANSITION_ENGINE" if 0.24 < host.now() - begun < busy_s else "S_IDLE"
        return rc, f'<crmd node_name="n2" state="{state}" result="ok"/>', ""

    host.commands |= {crmadmin.DC_ARGV: '<dc node_name="n2"/>', crmadmin.status_argv("n2"): answer}
    assert crmadmin.wait_until_idle(host, timeout=10.0) == is_idle
    assert host.now() - begun == pytest.approx(waited_s, abs=0.06)


@pytest.mark.parametrize(
    ("action", "is_idle", "is_waited_for"),
    [("web3_monitor_10000", True, False), ("web3_monitor_10000", False, True), ("web3_monitor_0", False, True),
     ("web_monitor_1_start_0", True, True)],
)  # fmt: skip
def test_nor_is_a_monitor_waited_for_that_every_plan_cancels_again(action, is_idle, is_waited_for, mocker):
    mocker.patch.object(crmadmin, "wait_until_idle", return_value=is_idle)
    host = busy_host(f"Pending actions:\n\tAction 4: {action}\ton n3\n")
    begun = host.now()
    with pytest.raises(CommandFailed) if is_waited_for else contextlib.nullcontext():
        crm_resource.wait_idle(host, timeout=25.0)
    assert host.now() - begun == (25.0 if is_waited_for else 10.0)


def test_a_probe_that_an_idle_controller_never_begins_is_ordered_at_the_second_look(mocker):
    def probe():
        host.commands["crm_resource", "--wait", "--timeout=10s"] = ""
        return 0, "", ""

    mocker.patch.object(crmadmin, "wait_until_idle", return_value=True)
    host = busy_host("Pending actions:\n\tAction 7: vm1_monitor_0\ton n2\n")
    host.commands["crm_resource", "--refresh", "--resource", "vm1", "--node", "n2", "--force"] = probe
    begun = host.now()
    crm_resource.wait_idle(host, timeout=300.0)
    assert host.now() - begun == 20.0


def test_actions_to_come_are_waited_for():
    host = busy_host(LISTED)
    begun = host.now()
    with pytest.raises(CommandFailed, match="Timeout occurred"):
        crm_resource.wait_idle(host, timeout=25.0)
    assert host.now() == begun + 25.0


def test_on_a_busy_node_one_look_may_take_all_the_time_of_the_wait(mocker):
    host = FakeHost()
    host.commands["crm_resource", "--wait", "--timeout=10s"] = ""
    run = mocker.spy(host, "run")
    crm_resource.wait_idle(host, timeout=300.0)
    assert run.call_args.kwargs["timeout"] >= 300.0
