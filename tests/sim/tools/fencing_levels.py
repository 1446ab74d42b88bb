"""One fencing, level by level (fenced_remote.c): by management controllers, a power strip, or the node's watchdog."""

from __future__ import annotations

from lxml import etree

from kvmha.tools.pacemaker.cib.values import parse_timeout_ms
from tests.sim.pace import Pace
from tests.sim.programs import Exit, program
from tests.sim.system_calls import CHECKOUT, outside
from tests.sim.tools.sbd import Sbd

SILENCE_S = 20.0
"""After which a fence agent gives up on a device that does not answer (its power_timeout)."""

STRIP = "10.77.9.31"
"""The address of the power strip. Its outlet 1 feeds n1, and so on; a host boots when its power returns."""

WATCHDOG = "watchdog"


def read_watchdog_wait_s(cib):
    return parse_timeout_ms(cib.find_property("stonith-watchdog-timeout", "0")) / 1000


def find_switched(world, options):
    """Return the node that a device with these options switches; None if the device does not answer."""
    if options["ip"] == STRIP:
        return world.nodes.get(f"n{options['plug']}")
    node = world.find_node(options["ip"])
    return node if node is not None and node.has_controller else None


def has_device_at(world, address):
    return address == STRIP or find_switched(world, {"ip": address}) is not None


class Fencing:
    """A request of a partition. ``end`` is called with the node that has acted, if any, and whether it has worked."""

    def __init__(self, partition, name, action, end):
        self.partition = partition
        self.world = partition.world
        self.name = name
        self.action = action
        self.end = end
        self.levels = self._read_levels(partition.cib)

    def _read_levels(self, cib):
        levels = cib.root.xpath(f"//fencing-level[@target='{self.name}']")
        if levels:
            return [each.get("devices").split(",") for each in sorted(levels, key=lambda each: each.get("index"))]
        path = f"//primitive[@class='stonith'][.//nvpair[@name='pcmk_host_list'][@value='{self.name}']]/@id"
        return [[str(device)] for device in cib.root.xpath(path)] or [[WATCHDOG]]

    def try_device(self, delay=0):
        """Begin with the first device that is left."""
        device = self.levels[0][0]
        if device == WATCHDOG:
            self._wait_for_watchdog()
            return
        pairs = self.partition.cib.root.xpath(f"//primitive[@id='{device}']//nvpair")
        options = {pair.get("name"): pair.get("value") for pair in pairs}
        for entry in options.get("pcmk_delay_base", "").replace(";", " ").split():
            target, _, seconds = entry.rpartition(":")
            if target in ("", self.name) and self.action != "on":
                delay += parse_timeout_ms(seconds) / 1000
        self.world.after(delay + self.world.part(Pace).fencing_s, self._switch, options)

    def _find_delegate(self):
        members = (each for each in self.partition.members if each.is_running and each.partition is self.partition)
        return next((each.node.name for each in members if each.node.name != self.name), None)

    def _switch(self, options):
        delegate = self._find_delegate()
        if not delegate or not options:
            self.end(None, False)
            return
        node = find_switched(self.world, options)
        if node is None:
            self.world.after(SILENCE_S, self._fail_level)
            return
        does = options.get("pcmk_reboot_action", "reboot") if self.action == "reboot" else self.action
        if does != "on":
            self.world.note(f"{delegate}: fences {self.name}")
            node.power_off()
        if does != "off":
            node.power_on()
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
    if node is None:
        if process.world.find_node(options["ip"]):
            process.world.sleep(SILENCE_S)
        raise Exit(1, "ERROR: Failed: Unable to obtain correct plug status or plug is not available")
    if action in ("status", "monitor"):
        print(f"Status: {'ON' if node.has_power else 'OFF'}")
        return 0 if node.has_power or action == "monitor" else 2
    {"on": node.power_on, "off": node.power_off}[action]()
    return "Success\n"
