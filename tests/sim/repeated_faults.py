"""Faults that strike again and again until they are ended, and a stop that takes long."""

from __future__ import annotations

from tests.sim import invariants, pace
from tests.sim.guests import END, STOP
from tests.sim.tools import floating_ip
from tests.sim.tools.links import HOST_BRIDGE

STRIKE_S = 5.0

ADDRESS = "vip"

PRIMITIVE = """<primitive id='{name}' class='ocf' provider='kvmha' type='FloatingIP'>
<instance_attributes id='{name}-params'><nvpair id='{name}-ip' name='ip' value='192.0.2.9'/>
<nvpair id='{name}-nic' name='nic' value='{nic}'/></instance_attributes>
<meta_attributes id='{name}-meta'><nvpair id='{name}-critical' name='critical' value='false'/></meta_attributes>
<operations><op id='{name}-monitor' name='monitor' interval='10s' timeout='20s'/></operations></primitive>"""

FOLLOWER = (
    ("resources", PRIMITIVE),
    ("constraints", "<rsc_colocation id='{name}-with-{guest}' rsc='{name}' with-rsc='{guest}' score='INFINITY'/>"),
    ("constraints", "<rsc_order id='{guest}-then-{name}' first='{guest}' then='{name}'/>"),
)


class RepeatedFaults:
    """The addresses that somebody removes, and the guests that crash; a part of the world."""

    def __init__(self, world):
        self.world = world
        self.addresses = set()
        self.guests = set()
        self._is_striking = False

    def begin(self):
        if not self._is_striking:
            self._is_striking = True
            self.world.after(0, self._strike)

    def _strike(self):
        world = self.world
        for node in world.nodes.values():
            for name in sorted(self.addresses):
                if floating_ip.has_address(node, name):
                    world.note(f"{node.name}: somebody removes {name}")
                    floating_ip.remove_address(node, name)
        for qemu in invariants.find_qemus(world):
            if qemu.name in self.guests:
                world.guests.allow(qemu.name, END)
                qemu.process.end()
                world.changed()
        self._is_striking = bool(self.addresses or self.guests)
        if self._is_striking:
            # The time that Recovery allows begins when the fault has ended.
            world.network_changed()
            world.after(STRIKE_S, self._strike)


def add_address(world, guest):
    """Give a guest that cluster.yaml does not name an address that follows it, on the hosts' bridge."""
    for scope, xml in FOLLOWER:
        text = xml.format(name=ADDRESS, guest=guest, nic=HOST_BRIDGE)
        assert world.run("n1", "cibadmin", "--create", "--scope", scope, "--xml-text", text).rc == 0
    world.settle()


def find_address(world, name=ADDRESS):
    """Return the nodes that have an address."""
    return [node.name for node in world.nodes.values() if floating_ip.has_address(node, name)]


def begin_removals(world, name=ADDRESS):
    """Have somebody take an address off its link, wherever it appears. That excuses nothing."""
    world.part(RepeatedFaults).addresses.add(name)
    world.part(RepeatedFaults).begin()


def begin_crashes(world, guest):
    """Have a guest's QEMU die within seconds of each start, on all nodes."""
    world.part(RepeatedFaults).guests.add(guest)
    world.note_fault("guest", guest)
    world.part(RepeatedFaults).begin()


def end_all(world):
    """End the removals and the crashes."""
    world.part(RepeatedFaults).addresses.clear()
    world.part(RepeatedFaults).guests.clear()


def begin_slow_restart(world, node, guest):
    """Order the restart of a guest that takes long to shut down; return the command, which ends by itself."""
    pace.slow_down(world, "shutdown_s")
    world.guests.allow(guest, STOP)
    return world.start(node, "kvmha", "guest", "restart", guest)
