"""psutil, which shows the node of the process that asks."""

from __future__ import annotations

from types import SimpleNamespace

from tests.fake_psutil import FakePsutil
from tests.sim.programs import library
from tests.sim.system_calls import current


class NodePsutil(FakePsutil):
    def __init__(self):
        pass

    @property
    def _host(self):
        return current.process.node.host

    def Process(self, pid):
        processes = current.process.node.processes
        shown = super().Process(pid)
        shown.children = lambda: [each for each in processes.values() if each.parent is processes[pid]]
        return shown

    def net_if_stats(self):
        return {"eth0": SimpleNamespace(mtu=1500)}


library("psutil", NodePsutil())
