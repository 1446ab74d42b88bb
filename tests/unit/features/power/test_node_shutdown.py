"""A node's shutdown with recorded states of DRBD, and with a UPS that falls silent."""

from __future__ import annotations

import pytest

from kvmha.features.power import node_shutdown, shutdown
from kvmha.features.power.node_shutdown import NodeShutdown
from kvmha.host import CommandTimeout
from kvmha.store.attributes import SHUTTING_DOWN
from kvmha.tools import drbd
from kvmha.tools.pacemaker import cib, crm_mon, promotion_constraints
from kvmha.tools.pacemaker.crm_attribute import Attribute
from kvmha.tools.systemd import systemctl
from tests.drbd_recordings import recorded
from tests.fakes import FakeHost

UPSC = ("upsc", "ups@nas")

STATUS = """<pacemaker-result><summary><current_dc with_quorum="true"/></summary>
<nodes><node name="n1" online="true" is_dc="true" type="member"/></nodes></pacemaker-result>"""

HOLDER = promotion_constraints.PromotedResource(name="web1", primitive="drbd-r0")
BAN = promotion_constraints.exclusion_xml("r0", HOLDER, own="n1", peer="n2")
REMOVE_BAN = promotion_constraints.delete_argv("drbd-fence-r0-n1-n2")

STOP = ("systemctl", "stop", "--no-block", "pacemaker")


class Node(FakeHost):
    """A member of a cluster without resources, which notes when each command ran last."""

    def __init__(self):
        super().__init__()
        self.began_at = self.clock
        self.times = {}
        self.lines = []
        for argv in (STOP, REMOVE_BAN, systemctl.POWER_OFF, ("corosync-cpgtool", "-n"), ("corosync-quorumtool", "-s")):
            self.commands[argv] = ""
        self.commands["systemctl", "stop", "--no-block", "kvmha-*.timer"] = ""
        self.commands[Attribute.named(SHUTTING_DOWN.place).write_argv("true")] = ""
        for unit in ("pacemaker", node_shutdown.INSTALL_UNIT):
            self.commands[systemctl.is_active_argv(unit)] = "inactive"
        self.commands[crm_mon.ARGV] = STATUS
        self.commands[cib.query_argv()] = f"<cib><configuration><constraints>{BAN}</constraints></configuration></cib>"

    def name(self):
        return "n1"

    def run(self, *argv, **options):
        self.times[argv] = self.clock - self.began_at
        return super().run(*argv, **options)

    def start(self, *argv, log, env=None):
        return 0

    def show_replica(self, case):
        self.files[drbd.LOADED] = b""
        self.commands[drbd.events_argv()] = recorded("8.4.11", case)

    def show_ups(self, answer):
        self.files["/etc/ups/upsmon.conf"] = b"MONITOR ups@nas 1 mon secret secondary\n"
        self.commands[UPSC] = answer

    def shut_down(self, **request):
        NodeShutdown(self, shutdown.ShutdownRequest(**request), self.lines.append).run()
        assert not [line for line in self.lines if "nobody scripted" in line]


def test_a_resynchronisation_ends_and_its_constraint_goes_before_pacemaker_stops():
    node = Node()
    node.show_replica("synctarget")
    node.after(100, lambda: node.show_replica("connected-secondaries"))
    node.shut_down()
    assert 100 <= node.times[REMOVE_BAN] <= node.times[STOP] <= node.times[systemctl.POWER_OFF] < 105


@pytest.mark.parametrize("case", ["synctarget", "connecting-secondary-ahead"])
def test_replicas_that_differ_keep_their_constraint(case):
    node = Node()
    node.show_replica(case)
    node.shut_down()
    assert REMOVE_BAN not in node.ran
    assert "DRBD r0: the replicas are not known to be equal" in node.lines


@pytest.mark.parametrize(("runtime", "battery_s"), [("battery.runtime: 150\n", None), ("", 150.0)])
def test_the_battery_ends_every_wait_also_after_its_server_has_gone(runtime, battery_s):
    node = Node()
    node.show_replica("synctarget")
    node.commands["corosync-cpgtool", "-n"] = "crmd\\x00\n"
    node.show_ups(f"{runtime}ups.status: FSD OB LB\n")
    node.after(20, lambda: node.show_ups(CommandTimeout))
    node.shut_down(is_ups=True, battery_s=battery_s)
    assert 100 < node.times[systemctl.POWER_OFF] < 145
