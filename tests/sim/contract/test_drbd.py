"""The played DRBD and LVM answer as the real ones did; tests/lab/drbd/test_played_tools.py proves those answers."""

from __future__ import annotations

import os
from contextlib import closing

import pytest

from tests.sim.contract.drbd_calls import ANSWERS, BLOCK, NODES, Caller
from tests.sim.descriptors import OpenFile
from tests.sim.tools.lvm import Lvm
from tests.sim.world import World


class PlayedCaller(Caller):
    """Calls two simulated nodes."""

    def __init__(self):
        super().__init__()
        self.world = World()
        self.holder = None
        self.sleep = self.world.sleep
        for number, name in enumerate(NODES, 1):
            node = self.world.add_node(name, [f"10.0.1.{number}"])
            node.part(Lvm).add_pool("pools/fast", 1 << 30)
            node.part(Lvm).add_pool("pools/other", 400 << 20)
            self.power(name, "on")

    def run(self, node, *argv, given=""):
        return self.world.run(node, *argv, given=given)

    def address(self, node):
        return self.world.nodes[node].addresses[0]

    def write(self, node, device, block, word):
        try:
            opened = OpenFile(self.world.nodes[node], device, os.O_WRONLY)
            opened.entry.write(int(block) * BLOCK, word.encode().ljust(BLOCK, b"\0"))
        except OSError as error:
            return [error.strerror]
        return []

    def read(self, node, device, block):
        try:
            data = OpenFile(self.world.nodes[node], device, os.O_RDONLY).entry.read(int(block) * BLOCK, BLOCK)
        except OSError as error:
            return [error.strerror]
        return [repr(data.decode().strip("\0"))]

    def hold(self, node, device):
        self.holder = self.world.nodes[node].add_process(["sleep"])
        self.holder.open_files.append((device, os.O_RDONLY))

    def release(self, _node):
        self.holder.end()

    def set_link(self, *, is_up):
        self.world.cut_off(self.world.nodes["n1"], not is_up)

    def power(self, name, state):
        node = self.world.nodes[name]
        if state == "on":
            node.power_on()
            self.world.wait_until(lambda: node.is_up)
        else:
            node.power_off()


@pytest.mark.parametrize("path", ANSWERS, ids=lambda path: path.stem)
def test_the_played_tools_give_the_recorded_answers(path):
    caller = PlayedCaller()
    with closing(caller.world):
        assert caller.answer_all(path.read_text()) == path.read_text()
