"""Hand the pages from the process that may ask the cluster to the one at the port, by a Unix socket for each.

Invariant: the collector reads nothing from a client, so no client can make it do anything but answer.
"""

from __future__ import annotations

import contextlib
import functools
import os
import socket
import socketserver
import threading
from collections.abc import Callable
from http import HTTPStatus

from kvmha.errors import UserError
from kvmha.features.metrics.pages import METRICS, STATUS, Pages
from kvmha.host import Host
from kvmha.remedy import about

TIMEOUT_S = 120.0
"""Seconds for a page; the status page waits for a cluster that does not answer."""

CLIENT_LIMIT_S = 10.0


def serve(host: Host, folder: str, pages: Pages) -> None:
    """Answer in a folder until interrupted. Raises UserError."""
    with PageSocket(host, folder, METRICS, pages) as metrics, PageSocket(host, folder, STATUS, pages) as status:
        # The first run takes longest, and clients wait for it.
        pages[METRICS]()
        threading.Thread(target=status.serve_forever, daemon=True).start()
        metrics.serve_forever()


def connect(folder: str) -> Pages:
    """Return the pages as the collector in that folder answers."""
    return {name: functools.partial(_fetch, f"{folder}/{name}") for name in (METRICS, STATUS)}


class PageSocket(socketserver.UnixStreamServer):
    """Writes to each client a line with status and length, and a page. Like the port, it is open to all users."""

    request_queue_size = 64

    def __init__(self, host: Host, folder: str, name: str, pages: Pages) -> None:
        """Listen. Raises UserError where that is not possible."""
        self._page: Callable[[], tuple[int, str]] = pages[name]
        path = f"{folder}/{name}"
        try:
            host.remove(path)
            super().__init__(path, socketserver.BaseRequestHandler)
            os.chmod(path, 0o666)
        except OSError as error:
            raise UserError(about(path, f"cannot listen: {error.strerror or error}")) from None

    def finish_request(self, request: socket.socket, _address: object) -> None:  # type: ignore[override]
        """Answer one client."""
        code, text = self._page()
        body = text.encode()
        request.settimeout(CLIENT_LIMIT_S)
        # It may have gone.
        with contextlib.suppress(OSError):
            request.sendall(f"{code:d} {len(body)}\n".encode() + body)


def _fetch(path: str) -> tuple[int, str]:
    try:
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as answer:
            connection.settimeout(TIMEOUT_S)
            connection.connect(path)
            code, length = map(int, answer.readline().split())
            body = answer.read()
        if len(body) == length:
            return code, body.decode()
    except (OSError, ValueError):
        pass
    return HTTPStatus.SERVICE_UNAVAILABLE, "the collector does not answer (see systemctl status kvmha-collector)\n"
