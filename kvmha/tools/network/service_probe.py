"""A service that is asked over the network whether it answers yet: TCP by a connection, HTTP by a status."""

from __future__ import annotations

import urllib.parse

from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

ATTEMPT_LIMIT = 2.0
"""Seconds that one attempt may take; a service that is well answers a local question sooner."""


class Service(Record):
    """What is asked: ``tcp`` or ``http``, and where."""

    scheme: str
    host: str
    port: int
    path: str = "/"


def parse(text: str) -> Service:
    """Read ``tcp://HOST:PORT`` or ``http://HOST[:PORT][/PATH]``. Raises ValueError."""
    parts = urllib.parse.urlsplit(text)
    port = parts.port or (80 if parts.scheme == "http" else 0)
    if parts.scheme not in ("tcp", "http") or not parts.hostname or not port or any(map(str.isspace, text)):
        raise ValueError(text)
    if parts.scheme == "tcp" and (parts.path or parts.query):
        raise ValueError(text)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return Service(scheme=parts.scheme, host=parts.hostname, port=port, path=path)


def probe_error(
    host: Host, service: Service, timeout: float, *, address: str = "", most: float = ATTEMPT_LIMIT
) -> str | None:
    """Return why a service does not answer, or None if it does; ``address`` is that of its host, if it is known."""
    from kvmha.host import CommandTimeout

    try:
        return query(host, service, min(timeout, most), address=address)
    except CommandTimeout as error:
        return str(error)
    except OSError as error:
        return f"{service.host}:{service.port}: {error.strerror or error}"


def find_error(host: Host, text: str, timeout: float) -> str:
    """Return why the service at an address does not answer within so long; empty if it does."""
    try:
        return probe_error(host, parse(text), timeout, most=timeout) or ""
    except ValueError:
        return f"not the address of a service: {hide_addresses(text)}"


def query(host: Host, service: Service, timeout: float, *, address: str = "") -> str | None:
    """Return why the answer of a service is a failure, or None. Raises OSError and CommandTimeout without one."""
    # Its name may be one that has to be looked up, and no timeout of ours reaches into the resolver.
    return host.call_with_timeout(
        lambda: _probe(service, address or service.host, timeout),
        what=f"{service.host}:{service.port}",
        timeout=timeout,
    )


def resolve(host: Host, service: Service, timeout: float) -> list[str]:
    """Return the addresses of a service's host. Raises OSError, CommandTimeout, and ValueError for no valid name."""
    if ":" in service.host or service.host.replace(".", "").isdecimal():
        return [service.host]
    import socket

    entries = host.call_with_timeout(
        lambda: socket.getaddrinfo(service.host, service.port, type=socket.SOCK_STREAM),
        what=service.host,
        timeout=timeout,
    )
    return list(dict.fromkeys(str(entry[4][0]) for entry in entries))


def _probe(service: Service, address: str, timeout: float) -> str | None:
    import socket

    with socket.create_connection((address, service.port), timeout=timeout) as connection:
        if service.scheme == "tcp":
            return None
        name = f"[{service.host}]" if ":" in service.host else service.host
        port = "" if service.port == 80 else f":{service.port}"
        request = f"GET {service.path} HTTP/1.0\r\nHost: {name}{port}\r\nUser-Agent: kvmha\r\n\r\n"
        connection.sendall(request.encode("utf-8", "replace"))
        answer = b""
        while b"\n" not in answer and len(answer) < 1024:
            chunk = connection.recv(1024)
            if not chunk:
                break
            answer += chunk
    return http_error(answer)


def http_error(answer: bytes) -> str | None:
    """Return why an HTTP answer is a failure, or None for a status from 100 to 399."""
    line = answer.split(b"\n")[0].decode("ascii", "replace").strip()
    words = line.split()
    if len(words) < 2 or not words[0].startswith("HTTP/") or not words[1].isdigit():
        return f"it does not speak HTTP: {line[:60]!r}"
    return None if 100 <= int(words[1]) < 400 else f"it answers {line[:60]}"
