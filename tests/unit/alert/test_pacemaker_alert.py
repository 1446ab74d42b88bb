"""The alert of a failed operation has the agent's reason, which only the CIB has."""

from __future__ import annotations

import sys

import pytest

from kvmha import alert
from kvmha.alert import pacemaker_alert
from kvmha.host import CommandTimeout, Host
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost

NOW = 1_800_000_000

CIB = """\
<cib epoch="1" num_updates="0" admin_epoch="0" validate-with="pacemaker-3.9">
<configuration><crm_config/><nodes/><resources/><constraints/></configuration>
<status><node_state uname="{node}"><lrm><lrm_resources><lrm_resource id="web1">
<lrm_rsc_op id="web1_last_failure_0" operation="monitor" interval="10000" rc-code="{rc}" call-id="7"
 last-rc-change="{at}" exec-time="{took}" exit-reason="{reason}"/>
</lrm_resource></lrm_resources></lrm></node_state></status></cib>"""

BARE = "monitor of web1 failed on n1 with 1: error"


def record(reason="its disk is gone", *, node="n1", rc=1, at=NOW, took=0):
    return CIB.format(node=node, rc=rc, at=at, took=took, reason=reason)


@pytest.mark.parametrize(
    ("rc", "answer", "sentences"),
    [
        pytest.param(1, record(), ["monitor of web1 failed on n1: its disk is gone"], id="failed"),
        pytest.param(1, record("slow", at=NOW - 9, took=250), ["monitor of web1 failed on n1: slow"], id="told-late"),
        pytest.param(
            1, [record("old", at=NOW - 60), record("new")], ["monitor of web1 failed on n1: new"], id="recorded-late"
        ),
        pytest.param(1, record(at=NOW - 60), [BARE], id="earlier-failure"),
        pytest.param(1, record(node="n2"), [BARE], id="other-node"),
        pytest.param(1, record(""), [BARE], id="no-reason"),
        pytest.param(1, CommandTimeout, [BARE], id="no-cluster"),
        pytest.param(190, record("no service", rc=190), ["web1 is degraded on n1: no service"], id="degraded"),
        pytest.param(190, record("web1 is paused by an administrator", rc=190), [], id="paused"),
    ],
)
def test_an_alert_has_the_reason_of_its_own_event(mocker, rc, answer, sentences):
    send = mocker.patch.object(alert, "send")
    host = FakeHost()
    host.commands[cib.query_argv()] = iter(answer).__next__ if isinstance(answer, list) else answer
    event = f"kind=resource node=n1 rsc=web1 task=monitor interval=10000 rc={rc} target_rc=0 desc=error exec_time=250"
    environ = dict(f"CRM_alert_{pair}".split("=") for pair in f"{event} timestamp_epoch={NOW}".split())
    assert pacemaker_alert.run(environ, host) == 0
    assert [call.args[1].sentence for call in send.call_args_list] == sentences


@pytest.mark.parametrize(
    ("status", "is_told"), [(0, True), (1, False), (2, True)], ids=["done", "cancelled", "timeout"]
)
def test_a_failed_monitor_is_not_told_again_when_it_is_cancelled(status, is_told):
    event = f"kind=resource node=n1 rsc=vip task=monitor interval=10000 rc=7 target_rc=0 status={status}"
    environ = dict(f"CRM_alert_{pair}".split("=") for pair in event.split())
    assert (pacemaker_alert.parse_event(environ) is not None) == is_told


WITHOUT_SITE = """\
import sys, types
sys.path.insert(0, sys.argv[1])
from kvmha.alert.pacemaker_alert import query_reason
answer = types.SimpleNamespace(out=sys.stdin.read())
host = types.SimpleNamespace(poll=lambda *_: [0], run=lambda *_, **__: answer)
print(query_reason(host, dict(f"CRM_alert_{pair}".split("=") for pair in sys.argv[2:])))
"""


def test_the_reason_is_read_by_a_python_that_is_started_as_the_agent_is(checkout):
    event = f"node=n1 rsc=web1 task=monitor interval=10000 rc=1 timestamp_epoch={NOW}".split()
    done = Host().run(sys.executable, "-IS", "-c", WITHOUT_SITE, str(checkout), *event, given=record(), timeout=60)
    assert done.out == "its disk is gone\n"
