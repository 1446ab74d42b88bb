"""A running pair begins to authenticate without a lost connection, and a peer without the secret stays out."""

from __future__ import annotations

import pytest

from kvmha.store.attributes import DRBD_SECRET
from kvmha.tools.drbd.shared_secret import MARK, PATH
from tests.lab.drbd.pair import RESOURCE

pytestmark = pytest.mark.covers("kvmha/tools/drbd/")

WATCH = "kvmha-watch.timer"

REMOVE = f"""\
set -e
sed -i '/{MARK}$/d' {PATH}
chmod 644 {PATH}
drbdadm adjust {RESOURCE}
attrd_updater --private --name {DRBD_SECRET.place} --delete
"""


def authenticates(pair, node):
    return "shared-secret" in pair.run(node, "drbdsetup", "show", RESOURCE).out


def count(pair, node, text):
    return pair.run(node, "dmesg").out.count(text)


def is_connected(pair):
    return all(pair.run(node, "drbdadm", "cstate", RESOURCE).out.split()[0] == "Connected" for node in pair.nodes)


@pytest.mark.slow(rare="once in the life of a cluster; the simulation has the same stories")
def test_the_secret_comes_on_a_live_connection_and_keeps_others_out(pair):
    home, other = pair.sides()
    assert all(authenticates(pair, node) for node in pair.nodes)
    secret = pair.run(home, "sed", "-n", r's/.*shared-secret "\(.*\)".*/\1/p', PATH).out.strip()
    closed = [count(pair, node, "Connection closed") for node in pair.nodes]
    with pair.lab.without_timer(WATCH):
        for node in pair.nodes:
            pair.run(node, "sh", "-c", REMOVE)
        assert not any(authenticates(pair, node) for node in pair.nodes)
        assert "drbd-authentication" in pair.run(home, "kvmha", "cluster", "check", "--live", ok=None).out
    pair.wait("both sides have the secret", lambda: all(authenticates(pair, node) for node in pair.nodes))
    assert [count(pair, node, "Connection closed") for node in pair.nodes] == closed
    assert pair.run(home, "stat", "--format=%a", PATH).out == "600\n"

    # As a host that was installed again by hand.
    with pair.lab.without_timer(WATCH):
        pair.run(other, "drbdadm", "disconnect", RESOURCE)
        pair.run(other, "sh", "-c", REMOVE)
        pair.wait("it is refused, and again", lambda: count(pair, home, "Authentication of peer failed\n") > 1)
        assert not is_connected(pair)
    pair.wait("it has followed", lambda: is_connected(pair) and pair.is_well())
    assert authenticates(pair, other)
    assert not any(secret in pair.run(node, "journalctl").out for node in pair.nodes)
