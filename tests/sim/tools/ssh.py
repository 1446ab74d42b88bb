"""ssh: the command runs on the other simulated node."""

from __future__ import annotations

import math
import shlex
import sys

from tests.sim.descriptors import PipeEnd, PipeReader
from tests.sim.files import File
from tests.sim.programs import Exit, NotPlayed, program

KEYS = "/root/.ssh/authorized_keys"

ALIVE_COUNT = 3
"""Unanswered questions of ServerAliveInterval after which ssh gives up (ssh_config(5))."""


def parse(argv):
    """Return options, host and command of a command line."""
    words = list(argv[1:])
    options = {}
    while words[0].startswith("-"):
        word = words.pop(0)
        if word == "-o":
            name, _, value = words.pop(0).partition("=")
            options.setdefault(name, value)
        elif word in ("-l", "-e", "-i", "-p", "-O", "-S"):
            options[word] = words.pop(0)
        elif word in ("-G", "-t", "-T"):
            options[word] = ""
        else:
            raise NotPlayed(f"ssh {word}")
    return options, words[0].removeprefix("ssh://"), " ".join(words[1:])


class Master(File):
    """The socket of a shared connection."""

    def __init__(self, boot, ends_at):
        super().__init__()
        self.boot = boot
        self.ends_at = ends_at


def connect(process, there, name, options):
    """Log in, unless a master has; return the master of the connection, if it is shared."""
    world = process.world
    here = process.node
    path = options.get("ControlPath", "none").replace("%C", name)
    way = there.path_by(name, "ssh")
    master = here.files.find(path) if path != "none" else None
    if master and world.clock < master.ends_at:
        is_heard = world.wait_until(lambda: world.can_reach(here, there, way), find_silence_s(options))
        if is_heard and master.boot == there.boots:
            return master
    if master:
        here.files.remove(path)
    if not world.wait_until(lambda: world.can_reach(here, there, way), float(options.get("ConnectTimeout", 130))):
        raise Exit(255, f"ssh: connect to host {name} port 22: Connection timed out")
    # A node without that file lets all in; a key goes by its comment.
    if there.files.find(KEYS) and f"root@{here.name}".encode() not in there.files.read(KEYS).split():
        raise Exit(255, f"root@{name}: Permission denied (publickey).")
    there.logins += 1
    return None if path == "none" else here.files.add(path, Master(there.boots, math.inf))


def find_silence_s(options):
    return ALIVE_COUNT * float(options.get("ServerAliveInterval", 7200))


@program("ssh")
def ssh(process):
    options, name, command = parse(process.argv)
    if "-G" in options:
        return f"hostname {name}\n"
    if options.get("-O") == "exit":
        return process.node.files.remove(options["-S"])
    if "HostName" in options:
        if options.get("HostKeyAlias") != name:
            raise Exit(255, "Host key verification failed.")
        name = options["HostName"]
    world = process.world
    here = process.node
    there = process.world.find_node(name)
    if there is None:
        raise Exit(255, f"ssh: Could not resolve hostname {name}: Name or service not known")
    way = there.path_by(name, "ssh")
    master = connect(process, there, name, options)
    words = shlex.split(command)
    # Without a terminal the command goes on when the connection ends.
    streams = (process.fds[0], PipeEnd(world), PipeEnd(world))
    remote = there.spawn(
        words if shlex.join(words) == command else ("sh", "-c", command), parent=process, streams=streams
    )
    boot = there.boots
    output = process.fds[1]
    if getattr(output, "is_streamed", False):
        # It learns of the end when it prints next; over a dead link the real one would learn it later.
        process.keep(PipeReader(remote.out))

    def is_connected():
        return world.can_reach(here, there, way) and there.boots == boot

    while True:
        world.wait_until(lambda: remote.out.data or remote.err.data or not remote.is_alive or not is_connected())
        if not world.wait_until(is_connected, find_silence_s(options)):
            if master:
                master.ends_at = world.clock
            raise Exit(255, "" if master else f"Timeout, server {name} not responding.")
        if remote.out.data and getattr(output, "is_broken", False):
            return 255
        for end, stream in ((remote.out, sys.stdout), (remote.err, sys.stderr)):
            stream.buffer.write(end.data)
            end.data.clear()
        if not remote.is_alive:
            if master:
                master.ends_at = world.clock + float(options["ControlPersist"])
            return remote.rc if remote.rc >= 0 else 255
