"""What keeps kvmha balance from all moves, and how long it measures."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.cluster.state import update_record
from kvmha.features.migration import balance
from kvmha.features.migration.supervision import Reporter
from kvmha.policy.maintenance import update_run
from kvmha.policy.migration.balance import NodeLoad, RunningGuest, Situation
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus
from tests.fakes import FakeHost
from tests.unit.cluster.check import examples

NODE = NodeStatus(name="n1", is_online=True, is_unclean=False, is_standby=False)


def errors(*, node=NODE, is_quorate=True, update=""):
    root = cib.parse_tree(examples.texts("three", examples.Change())[1])
    if update:
        update_record.write(root, update_run.UpdateRun(began_at=1.0, runner="n1", state=update, nodes=()))
    status = ClusterStatus(is_quorate=is_quorate, nodes=(node,), resources=())
    return balance.cluster_errors(SimpleNamespace(status=status, records=cib.parse(cib.format_tree(root))))


def test_what_forbids_all_moves():
    assert errors() == errors(update=update_run.FINISHED) == errors(node=NODE.replace(is_standby=True)) == []
    assert errors(is_quorate=False) == ["the cluster has no quorum"]
    assert errors(node=NODE.replace(is_maintenance=True)) == ["n1 is in maintenance"]
    assert errors(node=NODE.replace(is_unclean=True)) == ["n1 is to be fenced"]
    assert errors(update=update_run.RUNNING) == ["an update is under way (kvmha update status shows it)"]


class Watched(balance.Balance):
    """Has a node that is short of processors for some time."""

    def __init__(self, short_s):
        super().__init__(FakeHost(), Reporter(), is_dry_run=True)
        self.short_s = short_s
        self.measured_s = 0.0
        self.loads = self._measure(None, 0.0)

    def _query_cluster(self):
        return None

    def _read_situation(self):
        return Situation(guests=(RunningGuest(name="web", node="n1"),), past=(), now=0.0)

    def _measure(self, _context, seconds):
        self.measured_s += seconds
        source = NodeLoad(cpus=2, wanted={"web": 1.0}, waiting=0.5 if self.measured_s < self.short_s else 0.0)
        return {"n1": source, "n2": NodeLoad(cpus=2, wanted={}, waiting=0.0)}


@pytest.mark.parametrize(("short_s", "measured_s", "moves"), [(0, 0, 0), (100, 120, 0), (899, 900, 0), (9999, 900, 1)])
def test_a_move_needs_a_quarter_of_an_hour_and_the_first_calm_minute_ends_the_wait(short_s, measured_s, moves):
    run = Watched(short_s)
    assert (len(run._watch()), run.measured_s) == (moves, measured_s)
