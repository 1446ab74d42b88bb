"""The client outside the nodes, against real sockets on loopback."""

from __future__ import annotations

import json
import os
import select
import socket

from kvmha.host import Host
from kvmha.lab import client_process
from kvmha.tools.network.service_clients import ADDRESS, SERVICE, ProbeTarget

PACKAGE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(client_process.__file__))))


def test_answers_are_printed_as_they_come():
    host = Host()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = server.getsockname()[1]
        closed_port = closed.getsockname()[1]
        targets = (
            ProbeTarget(name="web1", kind=SERVICE, address="127.0.0.1", port=port),
            ProbeTarget(name="down", kind=SERVICE, address="127.0.0.1", port=closed_port),
            ProbeTarget(name="vip", kind=ADDRESS, address="127.0.0.1", port=closed_port),
        )
        pid, fd = host.start_streaming(*client_process.client_argv(targets), env={"PYTHONPATH": PACKAGE})
        answers = []
        rest = b""
        deadline = host.now() + 30
        try:
            poll = select.poll()
            poll.register(fd, select.POLLIN)
            while host.now() < deadline and {answer["target"] for answer in answers} < {"web1", "vip"}:
                if poll.poll(100):
                    *lines, rest = (rest + os.read(fd, 4096)).split(b"\n")
                    answers += [json.loads(line) for line in lines]
        finally:
            host.end(pid)
            os.close(fd)
    assert {answer["target"] for answer in answers} == {"web1", "vip"}
    assert abs(answers[0]["at"] - host.wall_clock()) < 60
