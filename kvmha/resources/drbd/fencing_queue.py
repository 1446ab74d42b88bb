"""The queue of the handlers that wait for one peer: the one that has the lock asks the cluster for all.

Invariant: a request is answered only from what the cluster has said after the request was made. Each has a file of its
own, so no answer reaches a later loss. A handler that cannot write its file asks the cluster itself.
"""

from __future__ import annotations

import contextlib
import os

from kvmha.ocf import state_file
from kvmha.record import Record
from kvmha.resources.drbd import replica_state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host

FOLDER = "drbd-fencing-queue.1"
"""The kind of state file, with the version of its format: handlers of another version have a queue of their own."""


class Request(Record):
    """The question whether a replica may go on without a peer. Times are those of ``Host.now``."""

    resource: str
    is_promoted: bool
    """False for a replica that is about to be promoted."""
    started_at: float
    deadline: float


def is_served(host: Host, resource: str) -> bool:
    """Tell whether a replica has an open request, and a handler is asking the cluster for it."""
    for peer in host.list_names(f"{state_file.FOLDER}/{FOLDER}"):
        names = host.list_names(f"{state_file.FOLDER}/{FOLDER}/{peer}")
        requests = (state_file.read(host, f"{FOLDER}/{peer}", name) for name in names if name.startswith(resource))
        if any(values.get("resource") == resource and "code" not in values for values in requests):
            with contextlib.suppress(OSError):
                lock = host.lock(_lock_path(peer), timeout=0.0, is_shared=True)
                host.unlock(lock)
                return lock is None
    return False


def _lock_path(peer: str) -> str:
    return f"{replica_state.LOCKS}/{FOLDER}.{peer}"


class FencingQueue:
    """The queue as one handler sees it."""

    def __init__(self, host: Host, peer: str, own: Request) -> None:
        self._host = host
        self._own = own
        self._folder = f"{FOLDER}/{peer}"
        self._lock_path = _lock_path(peer)
        self._own_name = f"{own.resource}.{os.getpid()}.{own.started_at:.3f}"
        self._others: dict[str, Request] = {}
        self._lock: int | None = None
        self._is_alone = False

    def enter(self) -> None:
        """Add the handler's own request."""
        try:
            self._write(self._own_name, self._own)
        except OSError:
            self._is_alone = True

    def leave(self) -> None:
        """Remove that request, and let another handler ask."""
        self._remove(self._own_name)
        self._host.unlock(self._lock)

    def take_turn(self) -> bool:
        """Tell whether this handler is the one to ask; it stays so until it leaves."""
        if self._lock is None and not self._is_alone:
            try:
                self._lock = self._host.lock(self._lock_path, timeout=0.0)
            except OSError:
                self._is_alone = True
        return self._lock is not None or self._is_alone

    def read_answer(self) -> int | None:
        """Return the exit code that another handler has found for this one, or None."""
        code = state_file.read(self._host, self._folder, self._own_name).get("code")
        return int(code) if code else None

    def list_open(self) -> list[Request]:
        """Return the requests that this handler has to answer, and remove those whose time is over."""
        self._others = {}
        if not self._is_alone:
            for name in self._host.list_names(f"{state_file.FOLDER}/{self._folder}"):
                values = state_file.read(self._host, self._folder, name)
                if name == self._own_name or name.endswith(".new") or "deadline" not in values:
                    continue
                if float(values["deadline"]) < self._host.now():
                    self._remove(name)
                elif "code" not in values:
                    self._others[name] = Request(
                        resource=values["resource"],
                        is_promoted="promoted" in values,
                        started_at=float(values["started_at"]),
                        deadline=float(values["deadline"]),
                    )
        return [self._own, *self._others.values()]

    def answer(self, codes: Mapping[Request, int]) -> None:
        """Pass exit codes on. A handler that does not get its code asks when its turn comes."""
        for name, request in self._others.items():
            if request in codes:
                with contextlib.suppress(OSError):
                    self._write(name, request, str(codes[request]))

    def _write(self, name: str, request: Request, code: str = "") -> None:
        values = {
            "resource": request.resource,
            "promoted": "yes" if request.is_promoted else "",
            "started_at": str(request.started_at),
            "deadline": str(request.deadline),
            "code": code,
        }
        state_file.write(self._host, self._folder, name, values)

    def _remove(self, name: str) -> None:
        state_file.discard(self._host, self._folder, name)
