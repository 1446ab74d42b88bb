from __future__ import annotations

import pytest

from kvmha.actions.command_frame.guest_watch import gather_snapshot, obstacle
from kvmha.actions.guest_data.guest_view import ViewInterruptedError
from kvmha.actions.guest_data.stopped_disks import StartWatch
from kvmha.cluster.state import cluster_source
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped
from tests.fakes import FakeHost

STOPPED = Resource(name="web1", kind=GUEST, agent="ocf:kvmha:VirtualDomain")
CLUSTER = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"), Node(name="n2")), resources=(STOPPED,))


@pytest.mark.parametrize(
    ("cluster", "reason"),
    [
        (CLUSTER, ""),
        (CLUSTER.replace(is_quorate=None), "no quorum"),
        (
            CLUSTER.replace(nodes=(Node(name="n1"), Node(name="n2", is_unclean=True))),
            "it is not known what runs on n2 (if n2 is dead: kvmha cluster start --without n2)",
        ),
        (CLUSTER.replace(nodes=(Node(name="n1"), Node(name="n2", is_pending=True))), "it is not known what runs on n2"),
        (CLUSTER.replace(resources=(STOPPED.replace(nodes=("n2",)),)), "it runs on n2"),
        (CLUSTER.replace(resources=(STOPPED.replace(pending="Starting"),)), "starting is under way"),
    ],
)
def test_disks_of_a_stopped_guest_are_read_only_if_nobody_can_write_them(cluster, reason):
    assert obstacle(cluster, "web1") == reason


STOP = "<lrm_rsc_op id='web1_last_0' operation='stop' rc-code='0'/>"
START = "<lrm_rsc_op id='web1_last_0' operation='start' rc-code='0'/>"


@pytest.mark.parametrize(
    ("expected", "last", "fencing", "is_refused"),
    [
        pytest.param("member", START, "false", True, id="lost"),
        pytest.param("member", STOP, "false", True, id="lost-after-a-stop"),
        pytest.param("down", STOP, "false", False, id="left-in-order"),
        pytest.param("down", "", "false", False, id="confirmed-to-be-off"),
        pytest.param("down", START, "false", True, id="left-while-the-guest-was-unmanaged"),
        pytest.param("member", STOP, "true", False, id="with-fencing-the-scheduler-decides"),
    ],
)
def test_without_fencing_a_lost_node_may_run_the_guest(monkeypatch, expected, last, fencing, is_refused):
    history = f"<lrm><lrm_resources><lrm_resource id='web1'>{last}</lrm_resource></lrm_resources></lrm>"
    state = f"<node_state uname='n2' expected='{expected}'>{history}</node_state>"
    text = f"<cib><configuration><resources/></configuration><status>{state}</status></cib>"
    nodes = (Node(name="n1"), Node(name="n2", is_online=False))
    cluster = CLUSTER.replace(nodes=nodes, properties={"stonith-enabled": fencing})
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: cluster)
    monkeypatch.setattr(cib, "query", lambda _host, **_how: text)
    assert bool(obstacle(gather_snapshot(FakeHost(), "web1"), "web1")) == is_refused


def test_disks_that_are_being_restored_are_not_backed_up(monkeypatch):
    resource = "<primitive id='web1' class='ocf' provider='kvmha' type='VirtualDomain'/>"
    root = cib.parse_tree(f"<cib><configuration><resources>{resource}</resources></configuration><status/></cib>")
    monkeypatch.setattr(cib, "query", lambda _host, **_how: cib.format_tree(root))
    watch = StartWatch(FakeHost(), "web1")
    watch.check(is_last=True)
    kept_stopped.stop_resources(root, ["web1"], note="vda")
    with pytest.raises(ViewInterruptedError, match="web1: cannot be backed up: vda may be half written by a restore"):
        watch.check(is_last=True)
    with pytest.raises(ViewInterruptedError):
        StartWatch(FakeHost(), "web1")
    StartWatch(FakeHost(), "web1", is_restore=True).check(is_last=True)
