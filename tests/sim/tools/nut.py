"""Network UPS Tools: what a UPS says, and the flag of upsmon. A test calls the command that upsmon would call."""

from __future__ import annotations

from kvmha.tools import nut
from tests.sim.programs import Exit, NotPlayed, program

FLAG = "/run/nut/killpower"


class Ups:
    """What one UPS says. The end of its battery is a power cut, which a test makes."""

    def __init__(self):
        self.flags = "OL"
        self.empty_at = None
        self.is_answering = True


class UpsServers(dict):
    """The UPSes of a world by their names, such as ups@nas."""

    def __init__(self, world):
        self.world = world

    def lose_mains(self, name, runtime_s):
        self[name].flags = "OB LB"
        self[name].empty_at = self.world.clock + runtime_s

    def restore_mains(self):
        self.update({name: Ups() for name in self})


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
