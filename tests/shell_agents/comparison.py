"""One resource and one story, under the installed shell agent and under the agent that adopt gives it."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from kvmha.features.adopt import adopt_parameters
from kvmha.features.adopt.differences import DIFFERENCES
from tests.contract.namespaces import CHECKOUT, PYTHON, Machine
from tests.unit.features.adopt.adopt_cluster import KNOWN

ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "OCF_ROOT": "/usr/lib/ocf"}

BOOT = """
mount -t tmpfs none /run
mkdir -p /run/netns /run/lock /run/resource-agents /var/lib/kvmha
mount -t tmpfs none /var/lib/kvmha
mount -t tmpfs none /usr/local/sbin
mount -t sysfs none /sys
ip link set lo up
touch /run/calls
"""


@dataclass
class Case:
    """A story returns what an administrator would see: ``shell`` under both agents, unless ``ours`` is given."""

    parameter: str
    story: Callable
    params: dict
    shell: object
    ours: object = None

    def __str__(self):
        return f"{self.parameter}={self.params.get(self.parameter, '')}-{self.story.__name__}".replace(" ", "_")

    def check(self, shell_agent, base, play):
        """Play the story under both agents. ``play`` takes it and a resource, and makes new nodes ready for them."""
        params = {**base, **self.params}
        ours = adopt_parameters.KVMHA_AGENTS[shell_agent]
        adopted = adopt_parameters.to_kvmha(shell_agent, params, KNOWN[ours])
        program = (PYTHON, "-IS", str(CHECKOUT / "agents" / ours.rpartition(":")[2]))
        seen = {
            "shell": play(self.story, Resource((path_of(shell_agent),), params)),
            "ours": play(self.story, Resource(program, adopted.params)),
        }
        wanted = {"shell": self.shell, "ours": self.shell if self.ours is None else self.ours}
        assert seen == wanted, f"seen: {seen}, expected: {wanted}"
        if seen["shell"] != seen["ours"]:
            rows = [row for row in DIFFERENCES[shell_agent] if self.parameter in row.parameters]
            assert any(row.note in adopted.notes for row in rows), "adopt does not name the difference"


def path_of(shell_agent):
    return "/usr/lib/ocf/resource.d/" + "/".join(shell_agent.split(":")[1:])


def read_defaults(shell_agent):
    """Return the parameters of the installed shell agent, with their defaults."""
    xml = subprocess.run([path_of(shell_agent), "meta-data"], env=ENVIRONMENT, capture_output=True, check=True).stdout
    parameters = ElementTree.fromstring(xml).iter("parameter")
    return {parameter.get("name"): parameter.find("content").get("default") for parameter in parameters}


@dataclass
class Resource:
    """An agent and its parameters."""

    program: tuple
    params: dict

    def begin(self, node, action, depth=0, **meta):
        """Start an action, or a ``probe``, as Pacemaker's executor does; return its process."""
        meta = {"timeout": 120_000, "interval": 10_000 if action == "monitor" else 0, **node.meta, **meta}
        environment = {
            **ENVIRONMENT,
            "HA_SBIN_DIR": "/usr/local/sbin",
            "OCF_RA_VERSION_MAJOR": "1",
            "OCF_RESOURCE_INSTANCE": "tried",
            "OCF_RESOURCE_TYPE": Path(self.program[-1]).name,
            "OCF_CHECK_LEVEL": str(depth),
            **{f"OCF_RESKEY_{name}": value for name, value in self.params.items()},
            **{f"OCF_RESKEY_CRM_meta_{name}": str(value) for name, value in meta.items()},
        }
        argv = [*node.enter, *self.program, "monitor" if action == "probe" else action]
        return subprocess.Popen(argv, env=environment, stdin=subprocess.DEVNULL)

    def codes(self, node, actions, **meta):
        """Run actions, and return their exit codes."""
        return [self.begin(node, action, **meta).wait(120) for action in actions.split()]

    def do(self, node, actions, **meta):
        """Run actions that must succeed."""
        codes = self.codes(node, actions, **meta)
        assert not any(codes), (self.program[-1], actions, codes)


class Node(Machine):
    """A machine that also has its own name, processes and records. All that runs in it ends with it."""

    def __init__(self, name, setup="", **meta):
        self.name = name
        self.meta = meta
        script = f"{BOOT}hostname {name}\n{setup}\necho ready\nread end"
        argv = ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--mount-proc", "bash", "-ec", script]
        self._holder = subprocess.Popen(argv, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self._holder.stdout.readline() == "ready\n"
        self.pid = self._holder.pid
        self.enter = ("nsenter", "-t", str(self.pid), "-n", "-m", "-u", f"--pid=/proc/{self.pid}/ns/pid_for_children")

    def file(self, path):
        return Path(f"/proc/{self.pid}/root{path}")

    def sh(self, script):
        return self.run("sh", "-ec", script).strip()

    def stand_in(self, program, script=""):
        """Put a script before a program on the agents' path, and note its calls."""
        file = self.file(f"/usr/local/sbin/{program}")
        file.write_text(f'#!/bin/sh\necho "{program} $*" >> /run/calls\n{script}\n')
        file.chmod(0o755)

    def calls(self, program):
        return [line for line in self.file("/run/calls").read_text().splitlines() if line.startswith(f"{program} ")]


def wait(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.1)
