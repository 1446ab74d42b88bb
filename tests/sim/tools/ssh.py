"""ssh: the command runs on the other simulated node."""

from __future__ import annotations

import shlex
import sys

from tests.sim.descriptors import PipeEnd
from tests.sim.programs import Exit, NotPlayed, program

ALIVE_COUNT = 3
"""Unanswered questions of ServerAliveInterval after which ssh gives up (ssh_config(5))."""


def parse(argv):
    """Return options, host and command of a command line."""
    words, options = list(argv[1:]), {}
    while words[0].startswith("-"):
        word = words.pop(0)
        if word == "-o":
            name, _, value = words.pop(0).partition("=")
            options.setdefault(name, value)
        elif word in ("-l", "-e", "-i", "-p"):
            options[word] = words.pop(0)
        elif word in ("-G", "-t", "-T"):
            options[word] = ""
        else:
            raise NotPlayed(f"ssh {word}")
    return options, words[0].removeprefix("ssh://"), " ".join(words[1:])


@program("ssh")
def ssh(process):
    options, name, command = parse(process.argv)
    if "-G" in options:
        return f"hostname {name}\n"
    world, here, there = process.world, process.node, process.world.find_node(name)
    if there is None:
        raise Exit(255, f"ssh: Could not resolve hostname {name}: Name or service not known")
    if not world.wait_until(lambda: world.can_reach(here, there), float(options.get("ConnectTimeout", 130))):
        raise Exit(255, f"ssh: connect to host {name} port 22: Connection timed out")
    words = shlex.split(command)
    # Without a terminal the command goes on when the connection ends.
    streams = (process.fds[0], PipeEnd(world), PipeEnd(world))
    remote = there.spawn(
        words if shlex.join(words) == command else ("sh", "-c", command), parent=process, streams=streams
    )
    boot = there.boots

    def is_connected():
        return world.can_reach(here, there) and there.boots == boot

    while True:
        world.wait_until(lambda: remote.out.data or remote.err.data or not remote.is_alive or not is_connected())
        if not world.wait_until(is_connected, ALIVE_COUNT * float(options.get("ServerAliveInterval", 7200))):
            raise Exit(255, f"Timeout, server {name} not responding.")
        for end, stream in ((remote.out, sys.stdout), (remote.err, sys.stderr)):
            stream.buffer.write(end.data)
            end.data.clear()
        if not remote.is_alive:
            return remote.rc if remote.rc >= 0 else 255
