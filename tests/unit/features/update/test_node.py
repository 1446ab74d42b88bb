"""What is done to a node: packages, its reboot, and its way back into the cluster."""

from __future__ import annotations

import json
import subprocess

import pytest

from kvmha.errors import UserError
from kvmha.features.migration.supervision import Reporter
from kvmha.features.update import guest_moves, node_boot, node_membership, node_packages
from kvmha.host import CommandError, CommandTimeout
from kvmha.nodes.access import NodeAccess
from kvmha.policy.maintenance.update_run import NodeNetwork
from kvmha.store.files import UPDATE_LOG
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_cfgtool, corosync_quorumtool
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.packages import apt
from kvmha.tools.systemd import systemctl
from tests.fakes import FakeHost


class Node(FakeHost):
    """A node that is reached by ssh, and answers what a test has for it: a text, or what FakeHost.commands takes."""

    def answer(self, *argv, text=""):
        self.commands[ssh.argv("n2", *argv)] = text

    @property
    def access(self):
        return NodeAccess(self, "n1")

    def count(self, *argv):
        return self.ran.count(ssh.argv("n2", *argv))


UNIT = f"{node_packages.INSTALL_UNIT}.service"
IS_ACTIVE = ("systemctl", "is-active", UNIT)


@pytest.fixture
def installing():
    """A node whose installation takes ten seconds; ``result`` is its end."""
    host = Node()
    host.result = "inactive"
    host.state = "inactive"

    def start():
        host.state = "active"
        host.after(10, lambda: setattr(host, "state", host.result))

    script = f"exec > {UPDATE_LOG.path} 2>&1\n{apt.MANAGER.install}"
    host.answer(*systemctl.BOOT_MARK, text="1000\n")
    host.answer("systemctl", "reset-failed", UNIT)
    settings = (f"--unit={node_packages.INSTALL_UNIT}", "--description=Install the updates of kvmha update")
    service = ("systemd-run", "--quiet", *settings, "env", "LC_ALL=C", "sh", "-c", script)
    host.answer(*service, text=start)
    host.answer(*IS_ACTIVE, text=lambda: (0 if host.state == "active" else 3, f"{host.state}\n", ""))
    return host


def test_packages_are_installed_by_a_service_that_is_waited_for(installing):
    begun = installing.now()
    node_packages.install_updates(installing.access, "n2", apt.MANAGER)
    assert installing.now() - begun >= 10


def test_a_package_that_fails_is_named(installing):
    installing.result = "failed"
    log = "Errors were encountered while processing:\n postfix\nE: Sub-process returned an error code (1)\n"
    installing.answer("tail", "--lines=200", UPDATE_LOG.path, text=log)
    with pytest.raises(UserError, match="n2: postfix could not be installed or configured"):
        node_packages.install_updates(installing.access, "n2", apt.MANAGER)


def test_an_installation_that_a_reset_has_ended_is_no_success(installing):
    installing.after(5, lambda: installing.answer(*systemctl.BOOT_MARK, text="2000\n"))
    with pytest.raises(UserError, match="n2: rebooted while packages were being installed"):
        node_packages.install_updates(installing.access, "n2", apt.MANAGER)


def test_an_installation_that_never_ends_is_given_up(installing):
    installing.answer(*IS_ACTIVE, text="active\n")
    with pytest.raises(CommandError, match="kvmha-update-install still runs on n2 after 2 hours"):
        node_packages.install_updates(installing.access, "n2", apt.MANAGER)


def test_a_connection_that_is_lost_for_a_while_ends_nothing_and_a_silent_node_does(installing):
    answer = installing.commands[ssh.argv("n2", *IS_ACTIVE)]
    installing.answer(*IS_ACTIVE, text=CommandTimeout)
    installing.after(100, lambda: installing.answer(*IS_ACTIVE, text=answer))
    node_packages.install_updates(installing.access, "n2", apt.MANAGER)
    installing.answer(*IS_ACTIVE, text=CommandTimeout)
    with pytest.raises(CommandError):
        node_packages.install_updates(installing.access, "n2", apt.MANAGER)


@pytest.fixture
def booting():
    """A node that is up, and boots within a minute when it is told to."""
    host = Node()

    def reboot():
        host.answer(*systemctl.BOOT_MARK, text=(255, "", "Connection refused"))
        host.after(60, lambda: host.answer(*systemctl.BOOT_MARK, text="2000\n"))

    host.answer(*systemctl.BOOT_MARK, text="1000\n")
    host.answer("systemctl", "is-system-running", text=(1, "degraded\n", ""))
    host.answer("systemctl", "reboot", "--no-wall", text=reboot)
    return host


def test_a_node_is_rebooted_once_and_waited_for(booting):
    boot = node_boot.query_boot(booting.access, "n2")
    for _ in range(2):
        node_boot.reboot(booting.access, "n2", boot)
        assert booting.count("systemctl", "reboot", "--no-wall") == 1


def test_a_node_that_does_not_come_back_is_told(booting):
    booting.answer(
        "systemctl", "reboot", "--no-wall", text=lambda: booting.answer(*systemctl.BOOT_MARK, text=(255, "", ""))
    )
    with pytest.raises(UserError, match=r"n2: not up 20 minutes after its reboot \(look at its console\)"):
        node_boot.reboot(booting.access, "n2", "1000")


def interfaces(*names, address="192.0.2.12"):
    info = [{"local": address, "prefixlen": 24}] if address else []
    return json.dumps(
        [{"ifname": name, "mtu": 1500, "flags": ["UP", "LOWER_UP"], "addr_info": info} for name in names]
        + [{"ifname": "lo", "mtu": 65536, "flags": ["LOOPBACK", "UP", "LOWER_UP"], "addr_info": info}]
    )


LINKS = """\
LINK ID 0 udp
	addr	= 192.0.2.12
	status:
		nodeid:          1:	connected
LINK ID 1 udp
	addr	= 198.51.100.12
	status:
		nodeid:          1:	{second}
"""


@pytest.fixture
def joining():
    """A node whose cluster starts at once."""
    host = Node()
    host.answer("sh", "-c", node_membership.START)
    host.answer(*corosync_quorumtool.ARGV, text="Total votes:      3\n")
    host.answer(*ip_address.ARGV, text=interfaces("br0", "eth1", "vnet3"))
    host.answer(*corosync_cfgtool.ARGV, text=LINKS.format(second="connected"))
    member = '<node name="n2" online="true" standby="true" type="member"/>'
    host.commands[crm_mon.ARGV] = f"<pacemaker-result><nodes>{member}</nodes><resources/></pacemaker-result>"
    return host


def test_a_node_that_leaves_returns_by_itself_if_nobody_brings_it_back():
    host = Node()
    unit = node_membership.REJOIN_UNIT
    steps = (
        ("systemctl", "stop", f"{unit}.timer", f"{unit}.service"),
        ("systemd-run", "--quiet", "--collect", f"--unit={unit}", "--on-active=10min",
         "--description=Return to the cluster", "sh", "-c",
         node_membership.REJOIN),
        ("systemctl", "stop", "pacemaker", "corosync"),
    )  # fmt: skip
    for argv in steps:
        host.answer(*argv)
    node_membership.leave_cluster(host.access, "n2")
    assert host.ran == [ssh.argv("n2", *argv) for argv in steps]


def test_its_return_waits_for_an_installation_and_takes_the_quorum_device_along(tmp_path):
    answers = {"is-active": "test -e installed && exit 3; touch installed", "show": "echo qdevice off",
               "is-enabled": 'test "$3" = qdevice'}  # fmt: skip
    cases = "".join(f"*{word}*) {answer};;\n" for word, answer in answers.items())
    programs = {"systemctl": f'echo "$*" >> done\ncase "$*" in\n{cases}esac\n', "sleep": "echo sleep >> done\n"}
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\nPATH=/usr/bin:/bin\n{text}")
        (tmp_path / name).chmod(0o755)
    subprocess.run(["/bin/sh", "-c", node_membership.REJOIN], env={"PATH": str(tmp_path)}, cwd=tmp_path, check=True)
    steps = (tmp_path / "done").read_text().splitlines()
    assert steps[:3] == [steps[0], "sleep", steps[0]]
    assert [step for step in steps if step.startswith("start")] == ["start pacemaker", "start qdevice"]


def test_a_node_comes_back_with_the_network_that_it_had(joining):
    before = node_membership.query_network(joining.access, "n2")
    assert before == NodeNetwork(connected=("br0", "eth1"), addressed=("br0", "eth1"), links=("0", "1"), votes=3)
    node_membership.join_cluster(joining.access, "n2", before)


@pytest.mark.parametrize(
    ("argv", "text", "message"),
    [
        (ip_address.ARGV, interfaces("br0"), "eth1 has no carrier"),
        (ip_address.ARGV, interfaces("br0", "eth1", address="fe80::1"), "br0 has no address"),
        (corosync_cfgtool.ARGV, LINKS.format(second="disconnected"), "corosync link 1 does not reach all nodes"),
        (corosync_quorumtool.ARGV, "Total votes:      2\n", "the cluster has 2 votes, and had 3"),
    ],
)
def test_a_node_whose_network_is_worse_than_before_is_not_used(joining, argv, text, message):
    before = node_membership.query_network(joining.access, "n2")
    joining.answer(*argv, text=text)
    with pytest.raises(UserError, match=f"^n2: {message} 3 minutes after the start of the cluster there"):
        node_membership.join_cluster(joining.access, "n2", before)
    joining.after(60, lambda: joining.answer(*ip_address.ARGV, text=interfaces("br0", "eth1")))
    joining.after(60, lambda: joining.answer(*corosync_quorumtool.ARGV, text="Total votes:      3\n"))
    joining.after(60, lambda: joining.answer(*corosync_cfgtool.ARGV, text=LINKS.format(second="connected")))
    node_membership.join_cluster(joining.access, "n2", before)


CIB = """\
<cib><configuration><crm_config/><resources>
  <primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"/>
  <primitive id="web2" class="ocf" provider="kvmha" type="VirtualDomain">
    <meta_attributes id="m"><nvpair id="r" name="target-role" value="Stopped"/></meta_attributes>
  </primitive>
</resources></configuration></cib>
"""


def test_a_guest_that_was_removed_or_stopped_meanwhile_need_not_return():
    host = FakeHost()
    host.commands["cibadmin", "--query"] = CIB
    moves = guest_moves.GuestMoves(host, Reporter())
    assert moves.existing(("web1", "web2", "web9")) == ("web1",)


class Moves(guest_moves.GuestMoves):
    """Guests that may move in some directions only: ``refused`` has guests and targets."""

    def __init__(self, places, refused=()):
        self.places = dict(places)
        self.refused = refused

    def names_on(self, node):
        return tuple(name for name, place in self.places.items() if place == node)

    def migrate(self, name, target):
        if (name, target) in self.refused:
            return "it is not compatible"
        self.places[name] = target
        return ""


def test_one_guest_that_can_go_both_ways_is_enough():
    moves = Moves({"web1": "n2", "web2": "n2"}, refused=(("web1", "n1"), ("web1", "n3")))
    assert moves.find_way_back_problem("n2", ("n1", "n3")) == ""


def test_a_node_without_guests_is_tried_with_one_of_another_node():
    moves = Moves({"web1": "n1"})
    assert moves.find_way_back_problem("n2", ("n1", "n3")) == ""
    assert moves.places == {"web1": "n1"}
    assert Moves({}).find_way_back_problem("n2", ("n1",)) == ""


def test_a_way_that_leads_nowhere_is_told():
    moves = Moves({"web1": "n2"}, refused=(("web1", "n1"),))
    assert moves.find_way_back_problem("n2", ("n1",)) == "web1: cannot migrate from n2 to n1: it is not compatible"
    stuck = Moves({"web1": "n1"}, refused=(("web1", "n2"),))
    with pytest.raises(UserError, match="web1: cannot migrate from n1 to n2: it is not compatible"):
        stuck.find_way_back_problem("n2", ("n1",))
