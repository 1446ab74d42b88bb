"""The plugin that keeps the tests' traffic on this machine."""

from __future__ import annotations

import socket

import pytest


def test_another_address_is_refused_before_the_kernel_sees_it(only_loopback):
    client = socket.socket()
    # Without the plugin a closed socket fails too, so nothing can be sent.
    client.close()
    with pytest.raises(PermissionError, match="only loopback"):
        client.connect_ex(("198.51.100.9", 9))
    assert len(only_loopback) == 1
    only_loopback.clear()


def test_a_server_on_loopback_is_reached():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        assert client.getpeername() == server.getsockname()
