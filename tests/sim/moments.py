"""Hold a command before one of its steps, so that a test can do something at just that moment."""

from __future__ import annotations

import contextlib
import re
import shlex
from unittest import mock

from kvmha.actions.command_frame import frame
from kvmha.store.files import TASK_LOCKS
from tests.sim import driver


class Held:
    """A command that is held; ``done`` is what it did, once it has gone on and ended."""

    def __init__(self, world, node, line, steps):
        self.world = world
        self.steps = list(steps)
        self.is_released = False
        self.done = None
        world.note(f"{node}# kvmha {line}")
        world.on_step, self.command = self._on_step, world.start(node, "kvmha", *shlex.split(line))

    def unrefused(self, node, line):
        """Run a command that knows nothing of this one's claim, as pcs and virsh do."""
        (task,) = self.command.node.files.names(TASK_LOCKS.path)
        done = self.world.run(node, "env", f"{frame.CALLER}={task}", "kvmha", *shlex.split(line))
        assert done.rc == 0, done.err

    def _on_step(self, process, name):
        if process.origin is self.command and re.search(self.steps[0], name):
            del self.steps[0]
            if not self.steps:
                self.world.on_step = None
                self.world.note(f"held before: {name}")
                self.world.wait_until(lambda: self.is_released)
        return False


@contextlib.contextmanager
def held(world, line, *steps, node="n1"):
    """Run kvmha through steps that match these patterns in turn, and hold it before the last one during the block."""
    command = Held(world, node, line, steps)
    world.wait_until(lambda: not command.steps or not (command.command.is_alive or world.threads), 3600.0)
    assert not command.steps, f"kvmha {line} makes no step {command.steps[0]}\n{command.command.err.text()}"
    yield command
    command.is_released = True
    command.done = driver.finish(world, command.command)
    world.settle()


@contextlib.contextmanager
def held_at_call(world, line, owner, name, *, node="n1"):
    """Hold kvmha before its first call of a function of a module or class, for a moment that no step tells apart."""
    function = getattr(owner, name)

    def announce(*arguments, **options):
        world.step(f"call of {name}")
        return function(*arguments, **options)

    with mock.patch.object(owner, name, announce), held(world, line, f"^call of {name}$", node=node) as command:
        yield command
