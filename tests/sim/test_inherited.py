"""Stories that begin in a cluster which others have built: the remedies work there too, those of pcs among them."""

from __future__ import annotations

import dataclasses
import shlex

import pytest

from tests.sim import driver, faults, invariants, remedies
from tests.sim.guests import END
from tests.sim.inherited import PLACES, inherited
from tests.sim.pair import edit_cib
from tests.sim.plugin import judge
from tests.sim.test_status import Status, run
from tests.sim.tools import images, pcs_edits
from tests.sim.tools.qemu import running
from tests.sim.verbs.adopt import INHERITED, has_agent

pytestmark = pytest.mark.covers("kvmha/policy/", "kvmha/cluster/check/")

LEFT_BEHIND = {
    "property set stonith-enabled=false": "fencing",
    "resource meta ipmi-n2 target-role=Stopped": "fencing",
    "property set maintenance-mode=true": "management",
    "resource meta old2 is-managed=false": "management",
    "resource meta old2 maintenance=true": "management",
    "resource defaults update is-managed=false": "management",
    "resource defaults update maintenance=true": "management",
    "resource op delete old2-monitor-interval-10s": "check",
    "resource update old2 op stop timeout=90s on-fail=ignore": "check",
    "resource update old2 op monitor interval=10s timeout=5s": "check",
    "stonith update ipmi-n2 method=cycle": "check",
}
"""What somebody has typed after pcs, and the point of status that tells of it."""


def list_processes(world):
    return {each.name: each.process for each in invariants.find_qemus(world)}


def list_said(world, name):
    return {point["said"] for point in Status(world).amiss if point["name"] == name}


def test_the_remedies_lead_from_the_defaults_of_pcs_to_well():
    world = inherited()
    remedies.Operator(world, is_whole=True).follow_status("n1")
    assert remedies.is_well(world, "n1")
    assert Status(world).protected == PLACES.keys()


@pytest.mark.parametrize("line", LEFT_BEHIND)
def test_what_others_have_left_is_mended_by_pcs_and_restarts_no_guest(line):
    world = inherited()
    name = LEFT_BEHIND[line]
    processes = list_processes(world)
    usual = list_said(world, name)
    edit_cib(world, pcs_edits.find_edit(shlex.split(line)))
    status = remedies.Adviser(world, "n1")
    (point, *_) = (each for each in status.points if each["name"] == name and each["said"] not in usual)
    for remedy in remedies.parse_remedies(point):
        assert remedy.words[0] == "pcs"
        remedies.type_remedy(world, remedy, status)
    world.settle()
    assert point["said"] not in list_said(world, name)
    assert list_processes(world) == processes


def test_a_node_in_maintenance_and_the_ban_of_a_move_are_ended():
    world = inherited()
    run(world, "n1", "crm_attribute", "--node", "n2", "--name", "maintenance", "--update", "true")
    for node in ("n2", "n3"):
        run(world, "n1", "crm_resource", "--ban", "--resource", "old1", "--node", node)
    remedies.Operator(world, is_whole=True).follow_status("n1")
    assert remedies.is_well(world, "n1")


def test_no_timeout_makes_the_shell_agent_wait_for_the_locks_of_a_lost_node():
    world = inherited()
    edit_cib(world, pcs_edits.find_edit(["resource", "update", "old2", "op", "start", "timeout=600s"]))
    assert "old2" not in Status(world).protected
    assert "kvmha adopt old2" in world.kvmha("n1", "cluster check --live").out
    faults.inject(world, faults.POWER, world.nodes["n2"])
    world.sleep(2 * images.NFS_LEASE_S)
    assert "old2" not in invariants.find_places(world)
    remedies.Operator(world, is_whole=False).follow_status("n1")
    assert "old2" in invariants.find_places(world)


def test_the_remedies_for_a_guest_that_has_crashed():
    world = inherited()
    world.guests.allow("old2", END)
    running(world.nodes["n2"])[0].process.end()
    world.sleep(20)
    assert list_said(world, "actions")
    remedies.Operator(world, is_whole=True, may_have_flaws=True).follow_status("n1")
    assert not list_said(world, "actions")


@pytest.mark.parametrize("fault", [faults.MAINS, faults.CUT, faults.QUORUM])
def test_the_remedies_beside_a_lost_node(fault):
    world = inherited()
    # Without quorum, Pacemaker's default is to stop it.
    world.guests.allow("old1", END)
    faults.inject(world, fault, world.nodes["n1"])
    world.sleep(images.NFS_LEASE_S)
    remedies.Operator(world, is_whole=False).follow_status("n1" if fault == faults.QUORUM else "n3")
    assert invariants.find_places(world).keys() == PLACES.keys()


def test_status_advises_the_rest_of_a_killed_adoption():
    case = dataclasses.replace(INHERITED, again=type_remedy_of_management)
    steps = driver.find_steps(case)
    changes = [number + 1 for number, step in steps.items() if "--patch" in step.name][:-1]
    assert changes
    judge(driver.try_points(case, [driver.Point(number, steps[number], faults.KILL, "n1") for number in changes]))


def type_remedy_of_management(world, done):
    remedies.type_first(world, "n3", "management")
    assert has_agent("kvmha")(world)
    return done.replace(rc=0)
