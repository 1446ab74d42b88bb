"""Clients that connect to services and addresses many times a second, and note when they were answered.

Every attempt is a new connection: one that outlives a migration would be repaired by TCP, and its retransmission timer
would be measured instead of the guest.
"""

from __future__ import annotations

import errno
import selectors
import socket
import threading
import time

from kvmha.errors import UserError
from kvmha.policy.networks.network_links import split_zone
from kvmha.record import Record

INTERVAL_S = 0.1
"""Seconds between two connections to one target."""

TIMEOUT_S = 0.9
"""Seconds that an attempt may take; TCP repeats a lost first packet after 1 s, which would blur the answer's time."""

STALL_S = 0.5
"""The clients check the time ten times a second. If more than this has passed, this machine stood still, and a target
that did not answer meanwhile was not away."""

# What counts as an answer: a connection; or any sign of the address, a refusal included.
SERVICE = "service"
ADDRESS = "address"

CLOSED_PORT = 9
"""Nothing listens there (discard, RFC 863): a refusal shows that the address is there."""


class ProbeTarget(Record):
    """A service or an address that clients connect to."""

    name: str
    """The guest's or the address's, as the cluster calls it."""
    kind: str
    address: str
    port: int


def parse_target(text: str) -> ProbeTarget:
    """Read ``GUEST=tcp://HOST:PORT`` or ``GUEST=HOST:PORT``. Raises UserError."""
    name, _, place = text.partition("=")
    host, _, port = place.removeprefix("tcp://").rpartition(":")
    if not name or not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise UserError(
            f"--watch: invalid service: {text} (expected GUEST=tcp://HOST:PORT, as web1=tcp://192.0.2.7:80)"
        )
    return ProbeTarget(name=name, kind=SERVICE, address=host.strip("[]"), port=int(port))


class Clients:
    """A context in which all targets are probed; ``answers`` has when each of them answered, ``stalls`` when this
    machine stood still.
    """

    def __init__(self, targets: tuple[ProbeTarget, ...], *, interval_s: float = INTERVAL_S) -> None:
        self.targets = targets
        self.interval_s = interval_s
        self.answers: dict[str, list[float]] = {target.name: [] for target in targets}
        self.stalls: list[tuple[float, float]] = []
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="clients", daemon=True)

    def __enter__(self) -> Clients:
        if self.targets:
            self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stop.set()
        if self.targets:
            self._thread.join(timeout=5)

    def is_answering(self, name: str, *, now: float, within: float = 1.0) -> bool:
        """Tell whether a target has answered lately; True for one that is not probed."""
        within = max(within, 2 * self.interval_s)
        answers = self.answers.get(name)
        return answers is None or bool(answers and now - answers[-1] < within)

    def _run(self) -> None:
        with selectors.DefaultSelector() as selector:
            due = before = time.monotonic()
            while not self._stop.is_set():
                now = time.monotonic()
                if now - before > STALL_S:
                    self.stalls.append((time.time() - (now - before), time.time()))
                before = now
                if now >= due:
                    due = max(due + self.interval_s, now)
                    for target in self.targets:
                        self._connect(selector, target)
                for key, _ in selector.select(max(min(due - time.monotonic(), INTERVAL_S), 0.001)):
                    self._note_answer(key.data[0], key.fileobj.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))  # type: ignore[union-attr]
                    _close(selector, key.fileobj)
                for key in list(selector.get_map().values()):
                    if time.monotonic() - key.data[1] > TIMEOUT_S:
                        _close(selector, key.fileobj)
            for key in list(selector.get_map().values()):
                _close(selector, key.fileobj)

    def _connect(self, selector: selectors.BaseSelector, target: ProbeTarget) -> None:
        family = socket.AF_INET6 if ":" in target.address else socket.AF_INET
        connection = socket.socket(family, socket.SOCK_STREAM)
        connection.setblocking(False)
        address, zone = split_zone(target.address)
        try:
            # A socket takes the link of a link-local address as a number only.
            scope = (0, socket.if_nametoindex(zone)) if zone and ":" in address else ()
            code = connection.connect_ex((address, target.port, *scope))
        except OSError:
            connection.close()
            return
        if code == errno.EINPROGRESS:
            selector.register(connection, selectors.EVENT_WRITE, (target, time.monotonic()))
            return
        self._note_answer(target, code)
        connection.close()

    def _note_answer(self, target: ProbeTarget, code: int) -> None:
        if code == 0 or (target.kind == ADDRESS and code == errno.ECONNREFUSED):
            self.answers[target.name].append(time.time())


def _close(selector: selectors.BaseSelector, connection: object) -> None:
    selector.unregister(connection)  # type: ignore[arg-type]
    connection.close()  # type: ignore[attr-defined]
