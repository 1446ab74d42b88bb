"""Observe a lab while something happens: by a client outside, the host's process table, and the nodes' journals."""

from __future__ import annotations

import json
import os
import select
import sys

from kvmha.host import Host
from kvmha.lab.client_process import client_argv
from kvmha.lab.cluster_setup import FLOATING_IP
from kvmha.lab.guest import parse_answer
from kvmha.lab.guest_service import PORT
from kvmha.lab.lab import Lab
from kvmha.lab.process_watch import ProcessWatch
from kvmha.tools.network.service_clients import ADDRESS, CLOSED_PORT, SERVICE, ProbeTarget
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

ASK_SERVICE = """\
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=2) as service:
    print(service.makefile().readline(), end="")
"""


class FailoverObserver:
    """A context in which all of them observe; ``read`` takes in what they saw."""

    def __init__(self, host: Host, lab: Lab, *, reads_journals: bool = True) -> None:
        """``reads_journals`` is False if nodes shut down: a container waits for what was started there from outside."""
        self._reads_journals = reads_journals
        self._host = host
        self._lab = lab
        self._streams: dict[int, tuple[int, bytes, bool]] = {}
        self._poll = select.poll()
        self.answers: dict[str, list[float]] = {}
        """By guest or address, when it answered the client."""
        self.entries: list[ClusterEvent] = []
        self.process_watch = ProcessWatch(host, {node.name: f"/run/netns/{node.netns}" for node in lab.plan.nodes})

    def __enter__(self) -> FailoverObserver:
        plan = self._lab.plan
        targets = (
            *(ProbeTarget(name=guest.name, kind=SERVICE, address=guest.address, port=PORT) for guest in plan.guests),
            ProbeTarget(name=FLOATING_IP, kind=ADDRESS, address=plan.floating_ip, port=CLOSED_PORT),
        )
        self.answers = {target.name: [] for target in targets}
        package = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
        self._start(*self._outside_argv(*client_argv(targets)), env={"PYTHONPATH": package})
        if self._reads_journals:
            for node in plan.nodes:
                if self._lab.leader(node.name) is not None:
                    self._start(*self._lab.enter_argv(node.name, *cluster_log.ARGV), is_journal=True)
        self.process_watch.__enter__()
        return self

    def __exit__(self, *error: object) -> None:
        self.process_watch.__exit__(*error)
        for fd, (pid, _, _) in self._streams.items():
            self._host.end(pid)
            os.close(fd)
        self._streams = {}

    def read(self, seconds: float) -> None:
        """Take in what is said within that time."""
        end = self._host.now() + seconds
        while True:
            remaining = max(end - self._host.now(), 0)
            for fd, _ in self._poll.poll(remaining * 1000):
                self._read_lines(fd)
            if not remaining:
                return

    def boot_id(self, name: str) -> str:
        """Return the boot id of a guest, as its service tells it; empty without an answer."""
        address = self._lab.plan.guest(name).address
        argv = self._outside_argv(sys.executable, "-c", ASK_SERVICE, address, str(PORT))
        answer = parse_answer(self._host.run(*argv, timeout=5.0, ok=None).out)
        return answer.boot if answer is not None else ""

    def is_answering(self, target: str, within: float = 1.0) -> bool:
        """Tell whether a target has answered within the last ``within`` seconds."""
        answers = self.answers[target]
        return bool(answers) and self._host.wall_clock() - answers[-1] < within

    def execution_starts(self) -> dict[tuple[str, str], float]:
        """Return when each guest, by name, began to execute on each node."""
        names = {guest.uuid: guest.name for guest in self._lab.plan.guests}
        return {
            (names[uuid], node): at for (uuid, node), at in self.process_watch.first_executing.items() if uuid in names
        }

    def _outside_argv(self, *argv: str) -> tuple[str, ...]:
        """Return the command that runs a command outside the nodes, where a client is."""
        return ("nsenter", f"--net=/run/netns/{self._lab.plan.netns}", *argv)

    def _start(self, *argv: str, env: dict[str, str] | None = None, is_journal: bool = False) -> None:
        pid, fd = self._host.start_streaming(*argv, env=env)
        self._streams[fd] = (pid, b"", is_journal)
        self._poll.register(fd, select.POLLIN)

    def _read_lines(self, fd: int) -> None:
        pid, rest, is_journal = self._streams[fd]
        chunk = os.read(fd, 65536)
        if not chunk:
            # The journal of a node ends with the node.
            self._poll.unregister(fd)
            return
        *lines, rest = (rest + chunk).split(b"\n")
        self._streams[fd] = (pid, rest, is_journal)
        for line in lines:
            text = line.decode("utf-8", "replace")
            if is_journal:
                entry = cluster_log.parse_event(text)
                if entry is not None:
                    self.entries.append(entry)
                continue
            try:
                answer = json.loads(text)
            except ValueError:
                # What the client's interpreter warns of comes by the same way.
                continue
            self.answers[answer["target"]].append(float(answer["at"]))
