"""kvmha update: what people read of a plan, and of an update that has stopped."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.cli.maintenance.update_lines import plan_lines
from kvmha.features.update import cluster_record, handover
from kvmha.features.update import plan as update_plan
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.policy.maintenance.update_plan import NodeUpdatePlan
from kvmha.policy.maintenance.update_run import NodeUpdate, UpdateRun
from kvmha.policy.migration.drain_plan import DrainMove
from kvmha.problem import BAD, Problem
from kvmha.tools.pacemaker import crm_mon
from tests.fakes import FakeHost

BASH = PackageUpdate(name="bash", version="5.2-2", installed="5.2-1")
KERNEL = PackageUpdate(name="linux-image-6.1.0-41-amd64", version="6.1.158-1")
MOVE = DrainMove(guest="web2", target="n3", seconds=4.2, is_cold=False)

N2 = NodeUpdatePlan(node="n2", updates=(BASH, KERNEL), needs_reboot=True, boot_s=60, moves=(MOVE,), drain_s=4.2)
N3 = NodeUpdatePlan(node="n3")
AWAY = NodeUpdatePlan(node="n1", problems=("packages cannot be listed: Failed to fetch http://deb",))
CLOSED = Problem(code="rest", level=BAD, said="web1 failed on n1", remedy="fix it")


def test_packages_moves_and_times_are_told_and_equal_lists_once():
    lines = list(plan_lines([N2, N3, N2.replace(node="n1", moves=())], []))
    assert lines == [
        "n2: 2 packages, a reboot, about 2 min 6 s",
        "    packages: bash 5.2-1 -> 5.2-2, linux-image-6.1.0-41-amd64 new -> 6.1.158-1",
        "    web2 to n3, live, 4 s",
        "n3: up to date",
        "n1: 2 packages, a reboot, about 2 min 6 s",
        "    packages: the same as on n2",
        "about 4 min 12 s in all",
    ]


def test_what_speaks_against_it_is_told():
    assert list(plan_lines([AWAY], [CLOSED])) == [
        "n1: not known",
        "    cannot be updated: packages cannot be listed: Failed to fetch http://deb",
        "would not run: rest: web1 failed on n1 (fix it)",
    ]


@pytest.fixture
def node():
    """A node of a cluster of three, which nobody has to ask for packages."""
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    nodes = "".join(f'<node name="{name}" online="true" type="member"/>' for name in ("n1", "n2", "n3"))
    host.commands[crm_mon.ARGV] = f"<pacemaker-result><nodes>{nodes}</nodes><resources/></pacemaker-result>"
    return host


@pytest.mark.parametrize(
    ("plans", "gates", "code"), [((N2, N3), (), 0), ((N2, AWAY), (), 1), ((N2,), (CLOSED,), 1), ((N3,), (), 0)]
)
def test_the_exit_code_tells_whether_it_can_be_run(node, mocker, capsys, plans, gates, code):
    mocker.patch.object(update_plan, "plan_update", return_value=plans)
    mocker.patch.object(update_plan, "check_gates", return_value=gates)
    assert main(["update", "plan"], node) == code
    assert main(["update", "plan", "--json"], node) == code
    assert '"closed_gates"' in capsys.readouterr().out


def test_a_node_that_does_not_exist_and_a_machine_without_a_cluster_are_refused(node, capsys):
    assert main(["update", "plan", "--node", "n9"], node) == 2
    assert "--node: no such node: n9 (nodes: n1, n2, n3)" in capsys.readouterr().err
    node.commands[crm_mon.ARGV] = node.commands[crm_mon.ARGV].replace(
        'name="n3" online="true" type="member"', 'name="n3" online="true" type="remote"'
    )
    assert main(["update", "plan", "--node", "n3"], node) == 2
    assert "--node: no such node: n3 (nodes: n1, n2)" in capsys.readouterr().err
    node.commands[crm_mon.ARGV] = (crm_mon.DISCONNECTED, "", "")
    assert main(["update", "plan"], node) == 2
    assert "no cluster answers on this node" in capsys.readouterr().err


def unfinished(phase, state=update_run.STOPPED):
    nodes = (NodeUpdate(node="n2", phase=phase, began_at=1000.0),)
    return UpdateRun(began_at=1000.0, runner="n3", state=state, nodes=nodes)


@pytest.mark.parametrize(
    ("phase", "standby", "message"),
    [
        (update_run.WAITING, (), "n2 stays in use"),
        (update_run.DRAINING, (), "n2 stays in use"),
        (update_run.DRAINING, ("n2",), "n2 is out of use"),
        (update_run.RETURNING, ("n2",), "n2 is out of use"),
        (update_run.RETURNING, (), "n2 is updated, and its guests run"),
    ],
)
def test_a_node_that_was_left_in_standby_is_told_in_every_phase(node, mocker, capsys, phase, standby, message):
    mocker.patch.object(cluster_record, "read", return_value=unfinished(phase))
    for name in standby:
        node.commands[crm_mon.ARGV] = node.commands[crm_mon.ARGV].replace(f'"{name}"', f'"{name}" standby="true"')
    assert main(["update", "status"], node) == 0
    assert message in capsys.readouterr().out


def test_the_last_node_in_standby_is_to_run_guests_again(node, mocker, capsys):
    """The one that ran the update has failed, and no other is there to go on."""
    mocker.patch.object(cluster_record, "read", return_value=unfinished(update_run.INSTALLING, update_run.RUNNING))
    node.commands[crm_mon.ARGV] = (
        '<pacemaker-result><nodes><node name="n2" online="true" standby="true" type="member"/><node name="n3" '
        'online="false" type="member"/></nodes><resources/></pacemaker-result>'
    )
    assert main(["update", "status"], node) == 0
    assert "no guest runs: kvmha undrain n2 lets them start there" in " ".join(capsys.readouterr().out.split())


def test_an_update_that_finishes_meanwhile_was_not_stopped(node, mocker, capsys):
    records = [unfinished(update_run.RETURNING, state) for state in (update_run.RUNNING, update_run.FINISHED)]
    mocker.patch.object(cluster_record, "read", side_effect=records)
    mocker.patch.object(handover, "is_running", return_value=False)
    assert main(["update", "status"], node) == 0
    assert ": finished" in capsys.readouterr().out
