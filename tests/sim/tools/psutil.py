"""psutil, which shows the node of the process that asks."""

from __future__ import annotations

from tests.fake_psutil import FakePsutil
from tests.sim.programs import library
from tests.sim.system_calls import current


class NodePsutil(FakePsutil):
    def __init__(self):
        pass

    @property
    def _host(self):
        return current.process.node.host


library("psutil", NodePsutil())
