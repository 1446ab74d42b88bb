"""What the emulators of controllers and power strips share: each is one process on the lab's management network.

It is put into its namespace with nsenter, since ip-netns(8) replaces /sys, and a node started below could not find its
cgroups. It is found again by the path of its configuration.
"""

from __future__ import annotations

import os
import shlex
import sys
from functools import partial

import kvmha
from kvmha.host import SIGKILL, Host
from kvmha.lab import network, nodes
from kvmha.lab.plan import MARK, LabError, LabPlan

LISTEN_TIMEOUT_S = 120.0

CALLBACK = """\
#!/bin/sh
exec {python} -IS -c '
import sys
sys.path.insert(0, sys.argv.pop(1))
from kvmha.lab.{module} import main
sys.exit(main())
' {library} {folder} {name} "$@" 2>> {log}
"""


def write_callback(host: Host, plan: LabPlan, path: str, *, module: str, name: str, log: str) -> None:
    """Write the script by which an emulator calls ``main`` of a module of the lab, for a node or a strip."""
    text = CALLBACK.format(
        python=shlex.quote(sys.executable),
        module=module,
        library=shlex.quote(os.path.dirname(os.path.dirname(os.path.abspath(kvmha.__file__)))),
        folder=shlex.quote(plan.folder),
        name=name,
        log=shlex.quote(log),
    )
    host.write(path, text, mode=0o755)


def start(host: Host, plan: LabPlan, *argv: str, log: str) -> None:
    """Start an emulator."""
    host.start(*network.enter_argv(plan, *argv), log=log, env={MARK: plan.folder})


def wait_listening(host: Host, plan: LabPlan, configuration: str, socket: str, *, log: str) -> None:
    """Wait until an emulator has its socket, ADDRESS:PORT. Raises LabError if it ends, or takes too long."""
    argv = network.enter_argv(plan, "ss", "-Hlntu")
    for _ in host.poll(LISTEN_TIMEOUT_S, 0.3):
        if socket in host.run(*argv, timeout=network.IP_TIMEOUT_S).out.split():
            return
        if not processes(host, plan, configuration):
            break
    last = host.read(log).strip().rpartition("\n")[2]
    raise LabError(f"{socket}: the emulator does not listen: {last[:160] or 'no message'} (its log: {log})")


def stop(host: Host, plan: LabPlan, configuration: str) -> None:
    """End an emulator; one that does not run is fine."""
    for pid in processes(host, plan, configuration):
        host.kill(pid, SIGKILL, still=partial(_is_emulator, host, plan, configuration, pid), wait=10.0)


def processes(host: Host, plan: LabPlan, configuration: str) -> list[int]:
    """Return the process id of an emulator, or nothing."""
    return [pid for pid in host.pids() if _is_emulator(host, plan, configuration, pid)]


def _is_emulator(host: Host, plan: LabPlan, configuration: str, pid: int) -> bool:
    return configuration in host.cmdline(pid) and nodes.has_lab_mark(host, pid, plan.folder)
