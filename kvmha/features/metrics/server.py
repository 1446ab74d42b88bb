"""The exporter: /metrics for Prometheus, and a page for people."""

from __future__ import annotations

import errno
import socket
import socketserver
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any

from kvmha.cluster.description.host_network import EXPORTER_PORT
from kvmha.errors import UserError
from kvmha.features.metrics.pages import METRICS, STATUS, Pages
from kvmha.features.metrics.samples import CONTENT_TYPE
from kvmha.host import Host
from kvmha.nodes import find_own_section
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf

TEXT = "text/plain; charset=utf-8"

PATHS = {"/": (STATUS, "text/html; charset=utf-8"), "/metrics": (METRICS, CONTENT_TYPE)}

CLIENT_LIMIT_S = 10.0
"""Seconds that a client may take to ask and to read."""


def serve(host: Host, place: str, pages: Pages, *, on_ready: Callable[[str], object]) -> None:
    """Serve metrics and status page at ADDRESS:PORT until interrupted; ``on_ready`` gets the URL. Raises UserError."""
    address, port = parse_address(place)
    address = address or management_address(host)
    with Exporter(address, port, pages) as exporter:
        # The first run takes longest, and clients wait for it.
        pages[METRICS]()
        on_ready(f"http://{format_address(address, port)}/metrics")
        exporter.serve_forever()


def management_address(host: Host) -> str:
    """Return this node's address on the cluster's first link. Raises UserError."""
    remedy = "give the address with --serve ADDRESS"
    try:
        node = find_own_section(host)
    except (OSError, corosync_conf.CorosyncConfError) as error:
        raise UserError(about(corosync_conf.PATH, f"cannot read: {error} ({remedy})")) from None
    address = node.value("ring0_addr") if node is not None else ""
    if not address:
        raise UserError(about(corosync_conf.PATH, f"no address of this node, {host.name()} ({remedy})"))
    return address


def parse_address(text: str) -> tuple[str, int]:
    """Return address and port of ``ADDRESS``, ``ADDRESS:PORT``, ``:PORT`` or ``[IPv6]:PORT``. Raises UserError.

    The address is empty where none is given.
    """
    address = text
    port = str(EXPORTER_PORT)
    if text.startswith("[") or text.count(":") == 1:
        address, colon, given = text.rpartition(":") if not text.endswith("]") else (text, "", "")
        port = given if colon else port
    if not (port.isascii() and port.isdigit() and 0 < int(port) < 65536):
        raise UserError(f"--serve: invalid port: {port} (expected 1 to 65535, as in 10.0.0.1:{EXPORTER_PORT})")
    return address.strip("[]"), int(port)


def format_address(address: str, port: int) -> str:
    """Return both as they stand in a URL, and as --serve takes them."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


class Exporter(socketserver.ThreadingTCPServer):
    """The server, which listens as soon as it is made."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address: str, port: int, pages: Pages) -> None:
        """Listen. Raises UserError where that is not possible."""
        self.pages = pages
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        try:
            super().__init__((address, port), _Handler)
        except OSError as error:
            place = format_address(address, port)
            if error.errno == errno.EADDRINUSE:
                remedy = f"stop the other exporter, or choose another port: --serve {format_address(address, port + 1)}"
                raise UserError(about(place, f"port already in use ({remedy})")) from None
            raise UserError(
                about(place, f"cannot listen: {error.strerror or error} (give an address of this node)")
            ) from None

    def handle_error(self, *_arguments: Any) -> None:
        """Write nothing for a client that has gone."""


class _Handler(BaseHTTPRequestHandler):
    """Answers one client."""

    server: Exporter
    server_version = "kvmha"
    sys_version = ""
    timeout = CLIENT_LIMIT_S

    def do_GET(self) -> None:
        """Answer with a page, or with the reason why there is none."""
        path = self.path.partition("?")[0]
        if path not in PATHS:
            self._answer(404, f"no such page: {path} (pages: {', '.join(PATHS)})\n", TEXT)
            return
        name, content_type = PATHS[path]
        code, text = self.server.pages[name]()
        self._answer(code, text, content_type if code == HTTPStatus.OK else TEXT)

    def _answer(self, code: int, text: str, content_type: str) -> None:
        body = text.encode()
        self.send_response(code)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: Any) -> None:
        """Write nothing: Prometheus asks every few seconds."""
