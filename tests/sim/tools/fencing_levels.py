"""One fencing, level by level (fenced_remote.c): by management controllers, power strips, or the node's watchdog."""

from __future__ import annotations

from lxml import etree

from kvmha.cluster.facts import facts_from_files
from kvmha.policy.fencing.fencing_levels import WATCHDOG
from kvmha.tools.pacemaker.times import parse_timeout_ms
from tests.sim.pace import Pace
from tests.sim.programs import Exit, program
from tests.sim.system_calls import CHECKOUT, outside
from tests.sim.tools.firewall import Firewall
from tests.sim.tools.sbd import Sbd

SILENCE_S = 20.0
"""After which a fence agent gives up on a device that does not answer (its power_timeout)."""

STRIP = "10.77.9.31"
"""The address of the power strip. Its outlet 1 feeds n1, and so on; a host boots when its power returns."""

SECOND_STRIP = "10.77.9.32"
"""The same for the hosts that have it among their ``cables``."""

STRIPS = (STRIP, SECOND_STRIP)


def read_watchdog_wait_s(cib):
    return parse_timeout_ms(cib.find_property("stonith-watchdog-timeout", "0")) / 1000


class EmptyOutlet:
    """Any outlet that feeds no node; a part of the world."""

    cables = ()

    def __init__(self, _world):
        self.dead_outlets = set()
        self.switchings = []

    def power_off(self):
        self.switchings.append("off")

    def power_on(self):
        self.switchings.append("on")


def is_blocked(node, options):
    return options["ip"] in node.part(Firewall).blocked_devices


def find_switched(world, options):
    """Return the node that a device with these options switches; None if the device does not answer."""
    if options["ip"] in STRIPS:
        return world.nodes.get(f"n{options['plug']}") or world.part(EmptyOutlet)
    node = world.find_node(options["ip"])
    return node if node is not None and node.has_controller and has_live_cable(node) else None


def has_live_cable(node):
    return any(strip not in node.dead_outlets for strip in node.cables or (STRIP,))


def is_on(node, address):
    """Tell what a device says: a strip knows only its outlet."""
    return address not in node.dead_outlets if address in STRIPS else node.has_power


def switch(node, address, action):
    """Switch a controller or an outlet off or on. A host runs while one of its cables has power."""
    if address not in STRIPS:
        {"on": node.power_on, "off": node.power_off}[action]()
        return
    had_power = has_live_cable(node)
    {"on": node.dead_outlets.discard, "off": node.dead_outlets.add}[action](address)
    if not has_live_cable(node):
        node.power_off()
    elif not had_power:
        node.power_on()


def has_device_at(world, address):
    return address in STRIPS or find_switched(world, {"ip": address}) is not None


class Fencing:
    """A request of a partition. ``end`` is called with the node that has acted, if any, and whether it has worked."""

    def __init__(self, partition, name, action, end):
        self.partition = partition
        self.world = partition.world
        self.name = name
        self.action = action
        self.end = end
        facts = facts_from_files(cib=etree.tounicode(partition.cib.root))
        self.devices = {device.id: device for device in facts.fence_devices if device.can_fence(name)}
        topology = facts.topology_of(name)
        self.takes_delay = min(topology, default=1) == 1
        levels = list(topology.values()) or [(device,) for device in self.devices] or [(WATCHDOG,)]
        self.levels = [self._list_steps(level) for level in levels]

    def _list_steps(self, names):
        """Return the runs of a level, each a device and an action. Several devices never reboot one by one."""
        if self.action != "reboot":
            return [(name, self.action) for name in names]
        actions = {name: device.params.get("pcmk_reboot_action", "reboot") for name, device in self.devices.items()}
        if len(names) == 1:
            return [(names[0], actions.get(names[0], "reboot"))]
        return [*((name, "off") for name in names), *((name, "on") for name in names if actions.get(name) == "reboot")]

    def try_device(self, delay=0):
        """Begin with the first device that is left."""
        name, action = self.levels[0][0]
        if name == WATCHDOG:
            self._wait_for_watchdog()
        elif name not in self.devices:
            self.world.after(0, self._fail_level)
        else:
            delay = delay if self.takes_delay else 0
            delay += self.devices[name].delay_base_s(self.name) if action != "on" else 0
            self.world.after(delay + self.world.part(Pace).fencing_s, self._switch, self.devices[name].params, action)

    def _find_delegate(self):
        members = (each for each in self.partition.members if each.is_running and each.partition is self.partition)
        return next((each.node.name for each in members if each.node.name != self.name), None)

    def _switch(self, options, action):
        delegate = self._find_delegate()
        if not delegate:
            self.end(None, False)
            return
        node = find_switched(self.world, options)
        if node is None or is_blocked(self.world.nodes[delegate], options):
            # The "on" after a level's "off" may fail.
            self.world.after(SILENCE_S, self._finish_device if action == "on" != self.action else self._fail_level)
            return
        if action != "on":
            self.world.note(f"{delegate}: fences {self.name}")
            switch(node, options["ip"], "off")
        if action != "off":
            switch(node, options["ip"], "on")
        self._finish_device()

    def _wait_for_watchdog(self):
        """Count the node as fenced after a time, whatever it does. One that is still a member resets itself."""
        wait_s = read_watchdog_wait_s(self.partition.cib)
        if not wait_s or self.action == "on":
            self.world.after(self.world.part(Pace).fencing_s, self._fail_level)
            return
        self.world.note(f"{self._find_delegate()}: waits for the watchdog of {self.name}")
        member = self.partition.find_member(self.name)
        if member and member.is_running:
            self.world.after(0, member.node.part(Sbd).reset)
        self.world.after(wait_s, self._finish_device)

    def _finish_device(self):
        del self.levels[0][0]
        if self.levels[0]:
            self.try_device()
        else:
            self.end(self._find_delegate(), True)

    def _fail_level(self):
        del self.levels[0]
        if self.levels:
            self.try_device()
        else:
            self.end(self._find_delegate(), False)


def read_metadata(agent):
    with outside():
        return etree.tounicode(etree.parse(f"{CHECKOUT}/tests/contract/recorded/pacemaker-2.1.5/{agent}.xml"))


@program("fence_ipmilan", "fence_apc_snmp")
def run_agent(process):
    """Ask or switch a node, as the options on standard input say."""
    if process.argv[1:] == ("-o", "metadata"):
        return read_metadata(process.argv[0].rpartition("/")[2])
    options = dict(line.split("=", 1) for line in process.read_input().splitlines())
    node = find_switched(process.world, options)
    action = options["action"]
    if node is None or is_blocked(process.node, options):
        if process.world.find_node(options["ip"]):
            process.world.sleep(SILENCE_S)
        raise Exit(1, "ERROR: Failed: Unable to obtain correct plug status or plug is not available")
    if options["ip"] in STRIPS:
        # Switching is three requests: a look, the order, and a look.
        process.world.sleep(process.world.part(Pace).fencing_s / (3 if action in ("status", "monitor") else 1))
    if action in ("status", "monitor"):
        print(f"Status: {'ON' if is_on(node, options['ip']) else 'OFF'}")
        return 0 if is_on(node, options["ip"]) or action == "monitor" else 2
    switch(node, options["ip"], action)
    return "Success\n"
