"""The commands that change the shell itself, or run another command. Each returns its exit code, or nothing for 0."""

from __future__ import annotations

import dataclasses
import fcntl
import os
import re
import signal
import time

from tests.sim.programs import NotPlayed
from tests.sim.shell import utilities

BUILTINS = {}


class Leave(Exception):
    """``exit``, ``return``, ``break`` or ``continue``."""

    def __init__(self, kind, status):
        self.kind = kind
        self.status = status


def builtin(*names):
    def register(function):
        BUILTINS.update(dict.fromkeys(names, function))
        return function

    return register


@builtin("exit", "return", "break", "continue")
def leave(shell, call):
    raise Leave(call.argv[0], int((*call.argv, shell.status)[1]))


@builtin("exec")
def replace(shell, call):
    shell.traps.pop("EXIT", None)
    raise Leave("exit", shell.execute(dataclasses.replace(call, argv=call.argv[1:]), replaces=True))


@builtin("set")
def set_options(shell, call):
    options, arguments = call.parse_options("e f u")
    shell.options.update(options)
    if arguments or "--" in call.argv:
        shell.arguments = arguments


@builtin("shift")
def shift(shell, call):
    shell.arguments = shell.arguments[int((*call.argv, 1)[1]) :]


@builtin("export")
def export(shell, call):
    for name, equals, value in (word.partition("=") for word in call.argv[1:]):
        shell.exported.add(name)
        if equals:
            shell.variables[name] = value


@builtin("cd")
def change_folder(shell, call):
    (name,) = call.parse_options()[1]
    if not os.path.isdir(call.path(name)):
        call.errors.write(f"{shell.name}: 1: cd: can't cd to {name}\n")
        return 2
    shell.folder = os.path.normpath(call.path(name))
    return 0


@builtin("umask")
def set_umask(shell, call):
    shell.umask = int(call.argv[1], 8)


@builtin("trap")
def trap(shell, call):
    _, action, *names = call.argv
    for name in names:
        shell.traps[name] = action
        if name != "EXIT":
            # The action runs once the command under way has ended.
            handler = (lambda *_, name=name: shell.signals.append(name)) if action else signal.SIG_IGN
            signal.signal(signal.Signals[f"SIG{name}"], handler)


@builtin("read")
def read_line(shell, call):
    options, names = call.parse_options("r")
    if not options:
        raise NotPlayed("read: without -r")
    line = call.input.readline()
    if separators := call.env.get("IFS", " \t"):
        values = re.split(f"[{re.escape(separators)}]+", line.strip(), maxsplit=len(names) - 1 or -1)
    else:
        values = [line.removesuffix("\n")]
    shell.variables.update(dict.fromkeys(names, ""), **dict(zip(names, values)))
    return int(not line.endswith("\n"))


@builtin("command")
def find_command(shell, call):
    options, (name,) = call.parse_options("v")
    if not options:
        raise NotPlayed("command: without -v")
    path = name if name in (*shell.functions, *BUILTINS) else shell.system.which(name)
    call.output.write(f"{path}\n" if path else "")
    return 0 if path or name in utilities.UTILITIES else 127


@builtin("flock")
def lock(shell, call):
    """Lock the file of a descriptor until the process ends; every other use is the program's."""
    if len(call.argv) != 2:
        return shell.run_program(call)
    descriptor = os.open(shell.streams[int(call.argv[1])].path, os.O_WRONLY)
    while True:
        try:
            return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            time.sleep(1)
