"""Network UPS Tools: what a UPS says, and the flag of upsmon. A test calls the command that upsmon would call."""

from __future__ import annotations

from kvmha.tools import nut
from tests.sim.programs import Exit, NotPlayed, program

FLAG = "/run/nut/killpower"


class Ups:
    """One UPS. When its battery is empty, the nodes that it feeds lose their power."""

    def __init__(self, world, nodes):
        self.world, self.nodes = world, nodes
        self.flags, self.empty_at, self.is_answering = "OL", None, True

    def lose_mains(self, runtime_s, *, lasts_s=None):
        """Go on a low battery that claims to last ``runtime_s``, and does last ``lasts_s``."""
        self.flags, self.empty_at = "OB LB", self.world.clock + runtime_s
        self.world.after(runtime_s if lasts_s is None else lasts_s, self._run_empty, self.empty_at)

    def restore_mains(self):
        self.flags, self.empty_at = "OL", None
        for node in self.nodes:
            node.is_broken = False

    def _run_empty(self, empty_at):
        for node in self.nodes if empty_at == self.empty_at else ():
            self.world.guests.failed_nodes.update([node.name] * node.has_power)
            node.power_off()
            node.is_broken = True


class UpsServers(dict):
    """The UPSes of a world by their names, such as ups@nas."""

    def __init__(self, world):
        self.world = world

    def add(self, name, nodes):
        self[name] = Ups(self.world, [self.world.nodes[node] for node in nodes])
        return self[name]


@program("upsc")
def upsc(process):
    (name,) = process.argv[1:]
    ups = process.world.part(UpsServers).get(name)
    if ups is None or not ups.is_answering:
        raise Exit(1, "Error: Connection failure: Connection refused")
    runtime_s = 1800 if ups.empty_at is None else max(ups.empty_at - process.world.clock, 0)
    return f"battery.runtime: {runtime_s:.0f}\nups.status: {ups.flags}\n"


@program("upsmon")
def upsmon(process):
    node = process.node
    if process.argv[1:] == ("-K",):
        return int(not node.files.find(FLAG))
    if process.argv[1:] != ("-c", "fsd"):
        raise NotPlayed(" ".join(process.argv))
    ups = process.world.part(UpsServers)[nut.read_monitored(node.host)[0]]
    ups.flags = f"FSD {ups.flags.removeprefix('FSD ')}"
    node.files.put(FLAG, "upsmon-shutdown-file")
    return 0
