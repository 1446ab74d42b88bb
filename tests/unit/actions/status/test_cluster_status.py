"""What the status says of this node beside the cluster's own answer."""

from __future__ import annotations

import time

import pytest

from kvmha.actions.status.cluster_status import SchedulerAnswers, _Scheduler, find_own_definitions
from kvmha.cluster.state.cluster_source import Source
from kvmha.nodes.parallel import run_parallel
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus
from tests.fakes import FakeHost

GUEST = """\
<cib><configuration><resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
  <instance_attributes id="a"><nvpair id="b" name="domain" value="shop"/>{definition}</instance_attributes>
</primitive></resources></configuration></cib>"""
KEPT = '<nvpair id="c" name="definition" value="cluster"/>'


@pytest.mark.parametrize(
    ("definition", "node", "file", "names"),
    [
        pytest.param(KEPT, "n2", "shop", ["web1"], id="left by a crash"),
        pytest.param(KEPT, "n1", "shop", [], id="its monitor reports it"),
        pytest.param(KEPT, "n2", "web1", [], id="another domain"),
        pytest.param("", "n2", "shop", [], id="libvirt's own guest"),
    ],
)
def test_a_definition_that_virsh_edit_left_is_named(definition, node, file, names):
    host = FakeHost()
    host.files = {"/proc/sys/kernel/hostname": b"n1.example.org\n", f"/etc/libvirt/qemu/{file}.xml": b"<domain/>"}
    seen = ResourceStatus(name="web1", agent="", nodes=(node,), role="Started", is_failed=False)
    status = ClusterStatus(is_quorate=True, nodes=(), resources=(seen,))
    points = find_own_definitions(host, cib.parse(GUEST.format(definition=definition)), status)
    assert [point.remedy.split()[3] for point in points] == names


EMPTY_CIB = "<cib><configuration/></cib>"


@pytest.mark.parametrize(
    ("text", "is_quorate", "expected"),
    [(EMPTY_CIB, True, ("old", {})), (f"{EMPTY_CIB}\n", True, ("new", None)), (EMPTY_CIB, False, ("new", None))],
)
def test_the_scheduler_is_asked_again_after_a_change_of_the_cib_or_the_status(text, is_quorate, expected):
    host = FakeHost()
    answers = SchedulerAnswers()
    status = ClusterStatus(is_quorate=True, nodes=(), resources=())
    source = Source(document=cib.load(EMPTY_CIB), read=None, bandwidth=None, status=status)
    host.commands[crm_simulate.STATE_ARGV] = "old"
    answers.update(host, source, "")
    answers.left_down = {}
    host.commands[crm_simulate.STATE_ARGV] = "new"
    answers.update(host, source.replace(document=cib.load(text), status=status.replace(is_quorate=is_quorate)), "")
    assert (answers.state, answers.left_down) == expected


def test_the_simulations_of_all_nodes_share_one_plan_of_the_cluster_as_it_is(mocker):
    """Two schedulers in one folder overwrite each other's files."""
    transition = mocker.patch.object(
        crm_simulate, "transition", side_effect=lambda *_, **__: time.sleep(0.05) or "plan"
    )
    scheduler = _Scheduler(FakeHost(), Source(document=cib.load(EMPTY_CIB), read=None, bandwidth=None), "")
    assert run_parallel(*[lambda: scheduler.now] * 3) == ["plan"] * 3
    assert transition.call_count == 1
