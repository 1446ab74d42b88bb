"""kvmha's own programs, which are not played: the command, the agents and the handlers run their real code."""

from __future__ import annotations

import functools
import importlib
import os
import re
from pathlib import Path

from kvmha.cli import main
from kvmha.ocf import agent
from tests.sim.programs import PROGRAMS, program, replace
from tests.sim.system_calls import CHECKOUT, current, outside

MAKE_A_HOST = (
    "ocf.agent", "alert.power_on", "alert.pacemaker_alert", "resources.virtual_domain.firmware_copy",
    "resources.virtual_domain.after_migration", "resources.virtual_domain.start_wait", "resources.drbd.before_resync",
    "resources.drbd.fence_peer", "resources.drbd.split_brain_mark",
)  # fmt: skip
"""The modules in which a process begins with ``Host()``."""

for name in MAKE_A_HOST:
    replace(importlib.import_module(f"kvmha.{name}"), "Host", lambda: current.process.node.host)
replace(agent, "_read_environment", lambda: dict(current.process.env))


@program("kvmha")
def kvmha(process):
    return main.main(list(process.argv[1:]), process.node.host)


def own_program(process):
    """Run an agent or a handler."""
    exec(_compile(os.path.basename(process.argv[0])), {"__name__": "__main__"})


@functools.cache
def _compile(name):
    """Return the code of an agent or a handler, from its first import of what it runs: kvmha is on the path already."""
    with outside():
        path = next(path for path in _FILES if path.name == name)
        text = path.read_text()
    start = re.search(r"^from kvmha\.", text, re.MULTILINE).start()
    return compile("import os, sys\n" + text[start:], str(path), "exec")


_FILES = [path for folder in ("agents", "handlers") for path in sorted(Path(CHECKOUT, folder).iterdir())]
PROGRAMS.update({path.name: own_program for path in _FILES if b"python" in path.read_bytes()[:30]})
