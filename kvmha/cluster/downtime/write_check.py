"""Write numbered records to services during a drill, and check afterwards that no acknowledged one is lost.

Invariant: a record counts as acknowledged only when the service has said so, whatever the network said; what was
acknowledged must be there afterwards, byte for byte. One that was not may be there or not: nobody was promised it.

Two protocols are supported. ``tcp://``: one line ``write NUMBER WORD``, answered by ``wrote NUMBER`` once the
record is safe, and ``sum FIRST LAST``, answered by the CRC-32 of those records, each of 512 bytes: number, word and
blanks filled up with full stops. ``http://``: PUT of URL/NUMBER with the record as its body, answered by 2xx once it is
safe, and GET of the same.
"""

from __future__ import annotations

import binascii
import http.client
import socket
import threading
import time

from kvmha.cluster.downtime.drill_records import WriteResult
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import Record

INTERVAL_S = 0.2
"""Seconds between two records to one service."""

WRITE_TIMEOUT_S = 5.0
"""Seconds that a record may take to be acknowledged."""

READ_TIMEOUT_S = 30.0
"""Seconds for the service to tell afterwards what it has."""

RECORD_BYTES = 512
LINES = "tcp"
HTTP = "http"


class WriteService(Record):
    """A service that takes records."""

    name: str
    """The guest's, as the cluster calls it."""
    kind: str
    host: str
    port: int
    path: str = ""


def parse_service(text: str) -> WriteService:
    """Read ``GUEST=tcp://HOST:PORT`` or ``GUEST=http://HOST[:PORT]/PATH``. Raises UserError."""
    name, _, url = text.partition("=")
    kind, scheme, location = url.partition("://")
    place, slash, path = location.partition("/")
    host, colon, port = place.rpartition(":")
    if kind == HTTP and not colon:
        host = place
        port = "80"
    is_port = port.isdecimal() and 0 < int(port) < 65536
    if not name or not scheme or kind not in (LINES, HTTP) or not host or not is_port:
        expected = "web1=tcp://192.0.2.7:7000 or web1=http://192.0.2.7:8080/drill"
        raise UserError(f"--writes: invalid service: {text} (expected for example {expected})")
    return WriteService(name=name, kind=kind, host=host.strip("[]"), port=int(port), path=f"{slash}{path}".rstrip("/"))


def make_record(number: int, mark: str) -> bytes:
    """Return a record, all of it, by its number and word."""
    return f"{number} {mark} ".encode().ljust(RECORD_BYTES, b".")


class Writer:
    """Writes to one service until it is told to stop. ``mark`` is the word in the records of this drill."""

    def __init__(self, service: WriteService, mark: str) -> None:
        self.service = service
        self.mark = mark
        self.acknowledged = 0
        """Numbers below it were acknowledged, all of them: one that was not is written again."""
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"writer of {service.name}", daemon=True)

    def start(self) -> None:
        """Start writing."""
        self._thread.start()

    def stop(self) -> None:
        """Stop writing, and wait for a record that is on its way."""
        self._stop.set()
        self._thread.join(timeout=WRITE_TIMEOUT_S + 1)

    def _run(self) -> None:
        while not self._stop.wait(INTERVAL_S):
            try:
                if _write_record(self.service, self.acknowledged, self.mark):
                    self.acknowledged += 1
            except (OSError, http.client.HTTPException):
                # The service is away, or on its way: the same number is tried again.
                continue

    def verify(self, timeout_s: float = READ_TIMEOUT_S) -> WriteResult:
        """Read back all acknowledged records, and return which are lost."""
        count = self.acknowledged
        result = WriteResult(name=self.service.name, acknowledged=count)
        if not count:
            return result
        for _ in Host().poll(timeout_s, 0.5):
            try:
                return result.replace(lost=_find_lost(self.service, count, self.mark), message="")
            except (OSError, ValueError, http.client.HTTPException) as error:
                result = result.replace(message=f"cannot read them back: {str(error) or type(error).__name__}")
        return result


class Writers:
    """A context in which all services are written to."""

    def __init__(self, services: tuple[WriteService, ...], mark: str) -> None:
        self.writers = tuple(Writer(service, mark) for service in services)

    def __enter__(self) -> Writers:
        for writer in self.writers:
            writer.start()
        return self

    def __exit__(self, *_error: object) -> None:
        for writer in self.writers:
            writer.stop()

    def stop_and_verify(self) -> tuple[WriteResult, ...]:
        """Stop all writers, and return which records are lost."""
        for writer in self.writers:
            writer.stop()
        return tuple(writer.verify() for writer in self.writers)


# ------------------------------------------------------------------ protocols


def _write_record(service: WriteService, number: int, mark: str) -> bool:
    if service.kind == LINES:
        return _send_line(service, f"write {number} {mark}", WRITE_TIMEOUT_S) == f"wrote {number}"
    return 200 <= _request(service, "PUT", number, make_record(number, mark), WRITE_TIMEOUT_S)[0] < 300


def _find_lost(service: WriteService, count: int, mark: str) -> tuple[int, ...]:
    """Return which of the first so many records are not there. Raises OSError, ValueError, HTTPException."""
    if service.kind == HTTP:
        lost = []
        for number in range(count):
            status, body = _request(service, "GET", number, None, READ_TIMEOUT_S)
            if status not in (200, 404, 410):
                raise ValueError(f"the service answers {status}")
            if status != 200 or body != make_record(number, mark):
                lost.append(number)
        return tuple(lost)
    return _find_lost_between(service, 0, count - 1, mark)


def _find_lost_between(service: WriteService, first: int, last: int, mark: str) -> tuple[int, ...]:
    """Halve what does not agree until single records are left."""
    answer = _send_line(service, f"sum {first} {last}", READ_TIMEOUT_S).split()
    if answer[:3] != ["sum", str(first), str(last)] or len(answer) != 4:
        raise ValueError(f"the service answers {' '.join(answer) or 'nothing'}")
    value = 0
    for number in range(first, last + 1):
        value = binascii.crc32(make_record(number, mark), value)
    if int(answer[3], 16) == value:
        return ()
    if first == last:
        return (first,)
    middle = (first + last) // 2
    return (*_find_lost_between(service, first, middle, mark), *_find_lost_between(service, middle + 1, last, mark))


def _send_line(service: WriteService, text: str, limit: float) -> str:
    """Send one line, and return its answer; a greeting before it is ignored."""
    wanted = text.split()[0]
    with socket.create_connection((service.host, service.port), timeout=limit) as client:
        client.sendall(f"{text}\n".encode())
        deadline = time.monotonic() + limit
        buffer = b""
        while time.monotonic() < deadline:
            chunk = client.recv(4096)
            if not chunk:
                break
            *lines, buffer = (buffer + chunk).split(b"\n")
            for line in lines:
                answer = line.decode("ascii", "replace").strip()
                if answer.split()[:1] in (["wrote"] if wanted == "write" else [wanted], ["error:"]):
                    return answer
    return ""


def _request(service: WriteService, method: str, number: int, body: bytes | None, limit: float) -> tuple[int, bytes]:
    connection = http.client.HTTPConnection(service.host, service.port, timeout=limit)
    try:
        connection.request(method, f"{service.path}/{number}", body=body)
        answer = connection.getresponse()
        return answer.status, answer.read(RECORD_BYTES * 2)
    finally:
        connection.close()
