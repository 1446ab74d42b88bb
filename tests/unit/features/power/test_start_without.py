"""The guards of kvmha cluster start --without, and the wait of a boot."""

from __future__ import annotations

import pytest

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.errors import UserError
from kvmha.features.power import boot_wait, lone_replicas, shutdown
from kvmha.features.power.cold_start import ColdStart
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.cluster_snapshot import REPLICA, ClusterSnapshot, Node, ReplicaScore, Resource
from kvmha.policy.drbd.data_loss import DataLoss
from kvmha.policy.maintenance.cold_start import WAIT_S
from kvmha.store.files import COLD_START, SHUTDOWN_REQUEST, VERSION_RAISED
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool
from kvmha.tools.fencing import fence_agent
from kvmha.tools.pacemaker import CIB_FILE, cib, crm_mon, stonith_admin
from kvmha.tools.systemd import systemctl
from tests.fakes import FakeHost
from tests.unit.cluster.state import test_fence_trials as trials

ON = (0, "", "")
OFF = (2, "", "")
FAILS = (1, "", "no answer")
BMC = "fence_ipmilan"
PDU = "fence_apc"
LEVELS = (
    '<fencing-level id="a" target="n3" index="1" devices="bmc"/><fencing-level id="b" target="n3" index="2" '
    'devices="pdu"/>'
)
MOUNTS = ("systemctl", "show", "--property=Requires,Wants", "--value", "remote-fs.target")


@pytest.fixture
def votes(checkout):
    """What corosync says with all nodes, and without n3."""
    whole = (checkout / "tests/contract/recorded/corosync-3.1.7/quorumtool").read_text()
    return whole, whole.replace("         3          1 n3\n", "")


@pytest.fixture
def host(checkout, votes):
    """n1 and n2 are members, Pacemaker does not run, and n3 is silent."""
    host = FakeHost()
    host.name = lambda: "n1"
    host.write(corosync_conf.PATH, (checkout / "tests/contract/recorded/corosync-3.1.7/corosync.conf").read_text())
    host.write(CIB_FILE, trials.cib(trials.device("bmc", BMC), trials.device("pdu", PDU), levels=LEVELS))
    host.commands[cib.query_argv()] = (102, "", "")
    host.commands[corosync_quorumtool.ARGV] = votes[1]
    host.commands["corosync-cfgtool", "-s"] = ""
    host.commands[ssh.argv("n3", "true")] = (255, "", "ssh: connect to host n3 port 22: No route to host")
    is_active = systemctl.is_active_argv(f"{shutdown.UNIT}.service")
    host.commands[is_active] = host.commands[ssh.argv("n2", *is_active)] = (3, "inactive", "")
    host.commands[MOUNTS] = host.commands["corosync-cpgtool", "-n"] = ""
    return host


def answer(host, agent, *answers):
    trials.agent(host, iter(answers).__next__, name=agent)


def start_without_n3(host, confirm=lambda node, _: pytest.fail(f"{node} was asked for"), *, is_dry_run=False):
    lines = []
    start = ColdStart(host, timeout=60, is_dry_run=is_dry_run, report=lines.append)
    start.start_without(["n3"], confirm=confirm, accepts_loss=False)
    return lines


def test_a_node_with_power_that_cannot_be_switched_off_is_not_confirmed_by_hand(host):
    answer(host, BMC, ON, FAILS)
    with pytest.raises(UserError, match="n3: bmc cannot switch it off"):
        start_without_n3(host)


def test_a_device_that_claims_success_is_asked_again(host):
    answer(host, BMC, ON, ON, ON)
    with pytest.raises(UserError, match="has switched it off, but reports it as on"):
        start_without_n3(host)


def test_the_second_level_answers_for_a_controller_without_mains(host):
    answer(host, BMC, FAILS)
    answer(host, PDU, OFF)
    assert "n3: is off, according to its fence device" in start_without_n3(host, is_dry_run=True)


@pytest.mark.parametrize(
    ("code", "said"),
    [(0, ""), (255, "root@n3: Permission denied"), (255, "Bad owner or permissions on /root/.ssh/config")],
)
def test_a_node_that_answers_is_not_switched_off(host, code, said):
    host.commands[ssh.argv("n3", "true")] = (code, "", said)
    with pytest.raises(UserError, match=f"n3: may be alive and run guests: .*{said or 'it answers ssh'}"):
        start_without_n3(host)


def test_a_node_that_joins_while_the_question_is_open_is_not_declared_off(host, votes, checkout):
    def confirm(_node, _question):
        host.commands[corosync_quorumtool.ARGV] = votes[0]
        status = (checkout / "tests/contract/recorded/pacemaker-2.1.5/crm_mon.xml").read_text()
        host.commands[crm_mon.ARGV] = status.replace('is_dc="true"', 'is_dc="false"')

    for agent in (BMC, PDU):
        answer(host, agent, FAILS)
    for node in ("n2", "n3"):
        host.commands[ssh.argv(node, "env", "LC_ALL=C", *MOUNTS)] = (255, "", "")
    host.commands["systemctl", "start", "--no-block", "pacemaker.service"] = ""
    with pytest.raises(UnfinishedError, match="n3: is a member"):
        start_without_n3(host, confirm)
    assert stonith_admin.confirm_argv("n3") not in host.ran


def test_a_loss_that_is_not_accepted_ends_the_start_before_any_change(host, monkeypatch):
    loss = DataLoss(code="newer-data", peer="n3", sentence="a week")
    monkeypatch.setattr(lone_replicas, "predict_losses", lambda *_: {"r0": (loss,)})
    answer(host, BMC, ON, FAILS)
    assert "r0 on n1: a week" in start_without_n3(host)
    assert (fence_agent.program_path(BMC),) not in host.ran


@pytest.fixture
def booted(host):
    """The same after a shutdown; n2 and n3 were in standby, so that nothing switches them on."""
    standby = dict.fromkeys(("n2", "n3"), {"standby": "on"})  # noqa: RUF024 (never changed)
    host.write(CIB_FILE, trials.cib(trials.device("bmc", BMC), attributes=standby))
    host.write(SHUTDOWN_REQUEST.path, "{}")
    for node in ("n2", "n3"):
        host.commands[ssh.argv(node, "env", "LC_ALL=C", "test", "-e", VERSION_RAISED.path)] = (1, "", "")
    return host


def wait(host):
    """Return the seconds that the boot has waited, and why it has gone on."""
    began = host.now()
    lines = [""]
    boot_wait.wait_at_boot(host, lines.append)
    assert not host.exists(COLD_START.path)
    assert (fence_agent.program_path(BMC),) not in host.ran
    return round(host.now() - began), lines[-1]


def test_the_time_of_the_wait_runs_from_quorum_on(booted, votes):
    booted.commands[corosync_quorumtool.ARGV] = votes[1].replace("Yes", "No")
    booted.after(1000, lambda: booted.commands.update({corosync_quorumtool.ARGV: votes[1]}))
    assert wait(booted) == (1000 + WAIT_S, "starting without n3")


def test_the_wait_ends_with_the_last_node(booted, votes):
    booted.after(100, lambda: booted.commands.update({corosync_quorumtool.ARGV: votes[0]}))
    assert wait(booted) == (100, "all nodes are there")


def test_a_node_does_not_wait_beside_a_cluster_that_runs(booted):
    booted.commands["corosync-cpgtool", "-n"] = "crmd\\x00\n"
    assert wait(booted) == (0, "Pacemaker runs on another node")


def test_a_node_that_was_drained_alone_does_not_wait(booted):
    booted.write(SHUTDOWN_REQUEST.path, '{"drains": true}')
    assert wait(booted) == (0, "")


@pytest.mark.parametrize("accepts_loss", [False, True])
@pytest.mark.parametrize(("code", "is_excluded"), [("newer-data", False), ("newer-data", True), ("split-brain", False)])
def test_no_loss_is_accepted_unasked(host, monkeypatch, mocker, code, is_excluded, accepts_loss):
    snapshot = ClusterSnapshot(
        nodes=(Node(name="n1"), Node(name="n2", is_online=False)),
        resources=(Resource(name="device", agent="a", kind=REPLICA, nodes=("n1",)),),
        replicas=(ReplicaScore(disk="r0", resource="device", node="n1", score=None),),
    )
    monkeypatch.setattr(lone_replicas, "gather_live_snapshot", lambda _: snapshot)
    losses = (DataLoss(code=code, peer="n2", sentence="all of it"),)
    state = lone_replicas.ReplicaState(is_promoted=False, is_excluded=is_excluded, losses=losses)
    promote = mocker.patch.object(lone_replicas.PROMOTE, "call", return_value=state)
    quoted = lone_replicas.promote_all(
        NodeAccess(host, "n1"), ["n2"], accepts_loss=accepts_loss, is_dry_run=False, report=print
    )
    is_accepted = any(call.args[2].accepts_loss for call in promote.call_args_list)
    assert (quoted, is_accepted) == (("r0 on n1: all of it",), accepts_loss)
