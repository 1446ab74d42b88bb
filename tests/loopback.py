"""A plugin of pytest: a test without root's namespaces reaches no address but loopback from pytest's own process.

The simulated hosts and guests have addresses that the machine's real network may have too.
"""

from __future__ import annotations

import ipaddress
import socket

import pytest


def is_local(address):
    if not isinstance(address, tuple) or not isinstance(address[0], str):
        return True
    try:
        return ipaddress.ip_address(address[0]).is_loopback
    except ValueError:
        return address[0] == "localhost"


@pytest.fixture(autouse=True)
def only_loopback(request, monkeypatch):
    """Refuse each other connection and datagram, and fail the test even if the product takes that for a dead host."""
    refused = []

    def guard(name):
        real = getattr(socket.socket, name)

        def call(self, *arguments):
            if self.family in (socket.AF_INET, socket.AF_INET6) and not is_local(arguments[-1]):
                refused.append(arguments[-1])
                raise PermissionError(f"tests reach only loopback, not {arguments[-1]}")
            return real(self, *arguments)

        monkeypatch.setattr(socket.socket, name, call)

    if not any(request.node.get_closest_marker(mark) for mark in ("system", "lab", "drbd", "vagrant")):
        for name in ("connect", "connect_ex", "sendto"):
            guard(name)
    yield refused
    assert refused == [], "play the client, or use a server on loopback"
