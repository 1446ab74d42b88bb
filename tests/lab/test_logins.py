"""The shared connections of a command, with the real ssh."""

from __future__ import annotations

import pytest

from kvmha.store.files import SSH_SOCKETS
from kvmha.tools import ssh

pytestmark = [
    pytest.mark.slow(rare="connections that break; each story with a pool shares its own"),
    pytest.mark.covers("kvmha/nodes/"),
]

BEGIN = """\
import os
from kvmha.host import Host
from kvmha.nodes import access
host = Host()
nodes = access.NodeAccess(host)
def find_connection():
    return nodes.run("n2", "sh", "-c", "echo $SSH_CONNECTION", timeout=60).out
def signal_session(name):
    pid = nodes.run("n2", "sh", "-c", "echo $PPID", timeout=60).out.strip()
    assert nodes.run("n2", "cat", f"/proc/{pid}/comm", timeout=60).out.startswith("sshd")
    host.run(*nodes.argv("n2", "kill", f"-{name}", pid), timeout=60)
    return pid
"""


def run(cluster, code, ok=(0,)):
    return cluster.run("n1", "python3", "-c", BEGIN + code, timeout=200, ok=ok).out


def list_sockets(cluster):
    return cluster.run("n1", "ls", SSH_SOCKETS.path).out.split()


def test_commands_share_a_connection_that_only_root_reaches_and_that_ends_with_them(cluster):
    run(cluster, "assert len({find_connection() for _ in range(3)}) == 1\naccess.log_out(host)")
    assert cluster.run("n1", "stat", "--format=%a %U", SSH_SOCKETS.path).out == "700 root\n"
    cluster.wait("the master has ended", lambda: not list_sockets(cluster), limit=5)


def test_the_master_of_a_killed_command_holds_no_lock_and_ends(cluster):
    run(cluster, "host.lock('/run/kvmha/test.lock', timeout=1)\nfind_connection()\nos._exit(9)", ok=(9,))
    assert len(list_sockets(cluster)) == 1
    cluster.run("n1", "sh", "-c", "flock --nonblock /run/kvmha/test.lock rm /run/kvmha/test.lock")
    cluster.wait("the master has ended", lambda: not list_sockets(cluster), limit=ssh.IDLE_LIMIT + 5)


@pytest.mark.parametrize("signal", ["KILL", "STOP"], ids=["closed", "silent"])
def test_a_connection_that_is_broken_is_made_anew(cluster, signal):
    code = f"first = find_connection()\nprint(signal_session('{signal}'))\nassert find_connection() != first\n"
    pid = run(cluster, f"{code}access.log_out(host)").strip()
    cluster.run("n2", "kill", "-KILL", pid, ok=None)


def test_without_a_private_folder_each_command_logs_in(cluster):
    cluster.run("n1", "install", "--directory", "--mode=755", SSH_SOCKETS.path)
    try:
        run(cluster, "assert find_connection() != find_connection()")
    finally:
        cluster.run("n1", "chmod", "700", SSH_SOCKETS.path)
