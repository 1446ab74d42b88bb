"""kvmha's own programs, which are not played: the command, the agents and the handlers run their real code."""

from __future__ import annotations

import functools
import importlib
import os
import re
from pathlib import Path

from kvmha.cli import main, messages
from kvmha.nodes.access import RemoteHost
from kvmha.ocf import agent
from kvmha.tools.pacemaker import crm_mon, promotion_constraints
from tests.sim.programs import PROGRAMS, NotPlayed, installed, program, replace
from tests.sim.system_calls import CHECKOUT, current, outside

MAKE_A_HOST = (
    "ocf.agent", "alert.power_on", "alert.pacemaker_alert", "resources.virtual_domain.firmware_copy",
    "resources.virtual_domain.migration.after_migration", "resources.virtual_domain.starting.start_wait",
    "resources.drbd.before_resync", "alert.after_fencing",
    "resources.drbd.fence_peer", "resources.drbd.split_brain_mark",
    "resources.virtual_domain.libvirt_hook", "nodes.fencing_request", "resources.drbd.before_stop",
    "alert.frozen_guest", "resources.virtual_domain.starting.first_answer", "features.reconcile.has_work",
)  # fmt: skip
"""The modules in which a process begins with ``Host()``."""

for name in MAKE_A_HOST:
    replace(importlib.import_module(f"kvmha.{name}"), "Host", lambda: current.process.node.host)
replace(agent, "_read_environment", lambda: dict(current.process.env))
# The files of a RemoteHost are those of the node that asks.
replace(RemoteHost, "exists", lambda _remote, path: current.process.node.host.exists(path))
replace(RemoteHost, "kind", lambda _remote, path: current.process.node.host.kind(path))


# Equal texts come again and again, and what is made of them is frozen.
replace(crm_mon, "parse", functools.lru_cache(maxsize=500)(crm_mon.parse))
replace(promotion_constraints, "parse", functools.lru_cache(maxsize=100)(promotion_constraints.parse))


def _check_confirmation(name, confirmation, check=messages.check_confirmation):
    """A person at a terminal answers with the right name. A module that a world has imported keeps this after it."""
    has_terminal = current.process is not None and current.process.has_terminal
    check(name, name if has_terminal and not confirmation else confirmation)


replace(messages, "check_confirmation", _check_confirmation)


@program("kvmha")
def kvmha(process):
    return main.main(list(process.argv[1:]), process.node.host)


@program("python3")
def python(process):
    """Run the code of ``python3 -I -c``, as a handler that is a shell script does."""
    if process.argv[1:3] != ("-I", "-c"):
        raise NotPlayed(process.argv)
    exec(_from_first_import(process.argv[3]), {"__name__": "__main__"})


def _from_first_import(text):
    """Return a program without its changes of the path: kvmha is on that already."""
    return "import os, sys\n" + text[re.search(r"^from kvmha\.", text, re.MULTILINE).start() :]


def own_program(process):
    """Run an agent or a handler."""
    exec(_compile(os.path.basename(process.argv[0])), {"__name__": "__main__"})


@functools.cache
def _compile(name):
    with outside():
        path = next(path for path in _FILES if path.name == name)
        return compile(_from_first_import(path.read_text()), str(path), "exec")


@installed
class Handlers:
    """Puts the handlers that are shell scripts on a node."""

    def __init__(self, node):
        for path in _FILES:
            if path.name not in PROGRAMS:
                node.files.put(f"/usr/lib/kvmha/{path.name}", path.read_bytes(), 0o755)


_FILES = [path for folder in ("agents", "handlers") for path in sorted(Path(CHECKOUT, folder).iterdir())]
PROGRAMS.update({path.name: own_program for path in _FILES if b"python" in path.read_bytes()[:30]})
