"""Calls between nodes, as tests script and make them."""

from __future__ import annotations

import json

from kvmha.errors import UserError
from kvmha.nodes import calls
from kvmha.record import plain
from kvmha.tools import ssh


def argv(node, name):
    """Return the command of a call to another node."""
    return ssh.argv(node, *calls.AT_NODE, name)


def answer(values):
    """Return the output of a call that succeeds."""
    return json.dumps(plain(calls.Reply(protocol=calls.PROTOCOL, answer=values))) + "\n"


def refusal(message):
    """Return the exit code and the streams of a call that is refused."""
    return calls.REFUSED, calls.format_reply(UserError(message)), ""


def ask(world, node, name, **request):
    """Return the values that a simulated node answers."""
    process = world.nodes[node].spawn((*calls.AT_NODE, name), given=json.dumps(request))
    assert world.wait_until(lambda: not process.is_alive, 600)
    assert process.rc == 0, process.out.text()
    return calls.parse_reply(process.out.text()).answer
