"""One real cluster as it ships: a live migration, a fencing and a failover, beside a guest that notices none of it."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab import invariants
from tests.lab.test_migrate_and_drain import GUEST, NODE, TARGET, kvmha, remains

pytestmark = pytest.mark.covers("kvmha/lab/")

BYSTANDER = "web1"


def migrate(cluster):
    before = cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    found = json.loads(kvmha(cluster, "migrate", GUEST, TARGET, "--json").out)
    assert (found["result"], found["source"], found["target"]) == ("moved", NODE, TARGET)
    assert found["downtime_ms"] is not None
    assert all(each["is_well"] for each in found["check"] if each["code"] != "performance")
    assert "performance" in [each["code"] for each in found["check"]]
    assert cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST)) == before
    assert cluster.settled()[GUEST] == (TARGET,)
    assert remains(cluster) == []
    past = json.loads(cluster.run(NODE, "cat", f"/var/lib/kvmha/migrations/{GUEST}.json").out)[-1]
    assert (past["result"], past["target"], past["forecast_s"] > 0) == ("moved", TARGET, True)


def fail_over(cluster):
    """Cut the target off. Its guests go on running there, so that only its fencing keeps them from running twice."""
    lost = ("web2", GUEST)
    boots = {guest: cluster.wait("it answers", lambda guest=guest: cluster.boot_id(guest)) for guest in lost}
    fencings = set(cluster.status(NODE).losses_of_power(TARGET))
    cluster.lab.cut(TARGET)
    cluster.wait("the node is fenced", lambda: set(cluster.status(NODE).losses_of_power(TARGET)) - fencings)
    cluster.wait("its guests are back", lambda: all(cluster.boot_id(each) not in ("", boots[each]) for each in lost))
    cluster.lab.heal(TARGET)


def test_a_guest_migrates_and_fails_over_and_the_cluster_comes_to_rest(cluster, census):
    lab = cluster.lab
    process = lab.story.processes[BYSTANDER]
    migrate(cluster)
    invariants.check_bystanders(lab)
    fail_over(cluster)
    invariants.check_recovery(lab)
    invariants.check_bystanders(lab)
    invariants.check_silence(lab, invariants.IDLE_S)
    assert lab.story.processes[BYSTANDER] == process
    # A handler that crashes after the fencing shows nowhere else.
    for node in cluster.nodes:
        assert re.findall(r'.*File "[^"]*kvmha.*', cluster.run(node, "journalctl", "--boot", "--no-pager").out) == []
    guests = json.loads(kvmha(cluster, "status", "--json", ok=(0, 1)).out)["guests"]
    assert [guest["name"] for guest in guests if guest["usual_s"]] == list(cluster.guests), guests
