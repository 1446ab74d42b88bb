"""A file from a web server, by urllib; the proxy is that of the environment. No message has a part of the URL."""

from __future__ import annotations

import base64
import contextlib
import http.client
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

from kvmha.errors import UserError
from kvmha.remedy import about

SILENCE_S = 60.0
CHUNK_BYTES = 1 << 20

ERRORS = (OSError, ValueError, http.client.HTTPException)


class _Redirects(urllib.request.HTTPRedirectHandler):
    """Follows a server to its mirror; the login goes only to the server that it was given for."""

    def http_error_308(self, request: Any, answer: Any, _code: int, message: str, headers: Any) -> Any:
        """Follow as for 307; urllib does before Python 3.11."""
        return self.http_error_307(request, answer, 307, message, headers)

    def redirect_request(self, request: Any, answer: Any, code: int, message: str, headers: Any, url: str) -> Any:
        """Return the request for the new address."""
        old = urllib.parse.urlsplit(request.full_url)
        new = urllib.parse.urlsplit(url)
        if new.scheme not in (old.scheme, "https"):
            raise urllib.error.URLError(f"the server redirects from {old.scheme} to {new.scheme}, which is not allowed")
        following = super().redirect_request(request, answer, code, message, headers, url)
        if following is not None and new[:2] == old[:2] and request.has_header("Authorization"):
            following.add_unredirected_header("Authorization", request.get_header("Authorization"))
        return following


@contextlib.contextmanager
def open_url(url: str, label: str) -> Iterator[tuple[Iterator[bytes], int]]:
    """Give the bytes of a URL, and how many the server announces, or 0. Raises UserError, which begins with label."""
    request = _make_request(url, label)
    try:
        answer = urllib.request.build_opener(_Redirects).open(request, timeout=SILENCE_S)
    except ERRORS as error:
        raise _download_error(label, error) from None
    with answer:
        yield _read_chunks(answer, label), answer.length or 0


def _make_request(url: str, label: str) -> urllib.request.Request:
    try:
        parts = urllib.parse.urlsplit(url)
        # Reading the port checks it.
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise UserError(
            about(label, "not a URL (expected http:// or https://; in a password, write / as %2F, ? as %3F, # as %23)")
        )
    login, _, server = parts.netloc.rpartition("@")
    address = urllib.parse.quote(parts._replace(netloc=server, fragment="").geturl(), safe="%/:=&?~+!$,;'@()*[]")
    request = urllib.request.Request(address, headers={"User-Agent": "kvmha"})
    if login:
        pair = b":".join(map(urllib.parse.unquote_to_bytes, login.partition(":")[::2]))
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(pair).decode()}")
    return request


def _read_chunks(answer: Any, label: str) -> Iterator[bytes]:
    try:
        while chunk := answer.read(CHUNK_BYTES):
            yield chunk
    except ERRORS as error:
        raise _download_error(label, error) from None


def _download_error(label: str, error: Exception) -> UserError:
    if isinstance(error, urllib.error.HTTPError):
        error.close()
        reason = f"the server answers {error.code} {http.client.responses.get(error.code, '')}".rstrip()
    elif isinstance(error, OSError):
        reason = str(getattr(error, "reason", error))
    else:
        reason = "the answer is truncated, or is not HTTP"
    return UserError(about(label, f"cannot download: {reason} (check the address and its login, and try again)"))
