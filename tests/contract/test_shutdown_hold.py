"""What Pacemaker's scheduler makes of the hold of a shutdown, with a guest on DRBD."""

from __future__ import annotations

import time

import pytest

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import shutdown_hold, target_role
from tests.contract.test_drbd_constraints import PROMOTABLE, PROMOTED, Cluster, _tools, ours, verified

pytestmark = pytest.mark.pacemaker_tools

__all__ = ["_tools"]


def step(cluster, edit):
    """Change the configuration, let the cluster act on it, and return its actions."""
    cluster.path.write_text(cib.load(cluster.path.read_text()).edited(edit).text)
    assert verified(cluster.path) == ""
    transition = cluster.after()
    assert transition.fenced == []
    (cluster.folder / "next.xml").replace(cluster.path)
    return transition.of("web1", "drbd-r1")


def hold(roles, ago_s=0):
    return lambda root: shutdown_hold.add(root, roles, now=time.time() - ago_s)


@pytest.mark.parametrize("nodes", [2, 3])
def test_the_guest_stops_while_both_replicas_stay_up(tmp_path, nodes):
    cluster = ours(tmp_path, nodes=nodes, replicas=2)
    assert step(cluster, hold({"web1": "", "removed-meanwhile": ""})) == ["web1 stop n1"]
    assert cluster.on_standby("n1").of("web1", "drbd-r1") == ["drbd-r1 stop n1"]
    assert step(cluster, shutdown_hold.release) == ["web1 start n1"]


def test_a_promotable_clone_is_only_demoted(tmp_path):
    scores = {name: {"master-drbd-r1": score} for name, score in (("n1", 10000), ("n2", 9000))}
    resources = PROMOTABLE.format(promoted=1, replicas=2)
    constraints = PROMOTED.format(symmetrical="true")
    cluster = Cluster(tmp_path, resources, constraints, nodes=2, scores=scores)
    step(cluster, lambda _root: None)
    assert step(cluster, hold({"web1": "", "drbd-r1-clone": "Promoted"})) == ["web1 stop n1", "drbd-r1 demote n1"]


def test_the_hold_ends_by_itself_unless_it_is_renewed_and_a_slow_clock_does_not_shorten_it(tmp_path):
    cluster = ours(tmp_path, nodes=2, replicas=2)
    late_s = shutdown_hold.LEASE_S + 10
    assert step(cluster, hold({"web1": ""}, late_s)) == []
    assert step(cluster, hold({})) == ["web1 stop n1"]
    assert step(cluster, hold({"web1": ""}, late_s)) == []
    later = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(time.time() + late_s))
    assert cluster.after("--set-datetime", later).of("web1") == ["web1 start n1"]


def test_a_guest_that_was_stopped_on_purpose_stays_stopped(tmp_path):
    cluster = ours(tmp_path, nodes=2, replicas=2)
    step(cluster, lambda root: target_role.write(root, "web1", target_role.STOPPED))
    step(cluster, hold({"web1": ""}))
    assert step(cluster, shutdown_hold.release) == []
