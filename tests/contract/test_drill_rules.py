"""What a drill drops, by real rules between machines: whom it is about is silent until it is undone, nobody else is."""

from __future__ import annotations

import os
import subprocess

import pytest

from kvmha.features.drill.faults import node_fault
from kvmha.features.drill.faults.network import CUT_AND_HEAL
from kvmha.host import Host
from tests.contract.namespaces import PYTHON, Machine, Switch
from tests.unit.features.drill.faults.test_node_fault import Node, fault, furnish

pytestmark = [
    pytest.mark.skipif(
        os.geteuid() != 0 or Host().which("nft") is None, reason="needs root and nft(8) for machines of its own"
    ),
    pytest.mark.system,
]

PEER = 11
NODE = 12
STORAGE = 9
NFS = "2049"

ECHO = """\
import socket, sys, threading
def serve(client):
    while heard := client.recv(100):
        client.sendall(heard)
server = socket.create_server(("", int(sys.argv[1])))
print("ready", flush=True)
while True:
    threading.Thread(target=serve, args=server.accept()[:1], daemon=True).start()
"""

HEAR = """\
import socket, sys
client = socket.create_connection((sys.argv[1], int(sys.argv[2])), 3)
client.sendall(b"x" * int(sys.argv[3]))
print("heard" if client.recv(100) else "")
"""

ASK = """\
import socket, sys
client = socket.create_connection((sys.argv[1], int(sys.argv[2])), 5)
for line in sys.stdin:
    client.sendall(line.encode())
    client.settimeout(30)
    print(client.recv(100).decode(), end="", flush=True)
"""


@pytest.fixture(scope="module")
def network():
    """A node, its peer, and the storage of its guests, all in the network of corosync's link 0."""
    switch = Switch()
    machines = {number: Machine() for number in (PEER, NODE, STORAGE)}
    for number, machine in machines.items():
        switch.plug(machine, number)
    servers = [machine.start(PYTHON, "-IS", "-c", ECHO, NFS) for machine in machines.values()]
    assert [server.stdout.readline() for server in servers] == ["ready\n"] * 3
    yield machines
    for server in servers:
        server.kill()
        server.communicate()
    for machine in (*machines.values(), switch):
        machine.close()


@pytest.fixture
def struck(network):
    """Return a function that makes a fault on the node, and returns one that undoes it."""
    described = Node()
    made = []
    furnish(described)

    def undo(check=True):
        for argv in made.pop().undo:
            network[NODE].run(*argv, check=check)

    def strike(name):
        made.append(
            node_fault.plan_fault(described, "n2", fault(name, links=("0",) if name.startswith("link-") else ()))
        )
        network[NODE].run(*made[0].act, given=made[0].given)
        return undo

    yield strike
    if made:
        undo(check=False)


def hears(machine, number, *, size=10):
    """Tell whether a machine is answered by another one when it says so much at once."""
    return "heard" in machine.run(PYTHON, "-IS", "-c", HEAR, f"10.77.0.{number}", NFS, str(size), check=False)


WATCHED = """\
at=$(($(date +%s) + 3))
nft list ruleset >/dev/null
echo "table inet t { }" | sh -c "$1" cut "$at.000" 2 t & cut=$!
sleep 0.5; nft list tables; echo waits
while [ "$(date +%s)" -le "$at" ]; do sleep 0.1; done
nft list tables; wait $cut; nft list tables; echo healed
"""


@pytest.mark.parametrize("awk", ["mawk", "gawk", "busybox"])
def test_a_node_cuts_itself_off_when_the_others_do_and_no_sooner(tmp_path, awk):
    """One that is alone before its time is fenced; awks differ in what they take."""
    program = Host().which(awk)
    if program is None:
        pytest.skip(f"{awk} is not installed")
    (tmp_path / "awk").symlink_to(program)
    path = f"{tmp_path}:{os.environ['PATH']}"
    argv = ["unshare", "--net", "sh", "-c", WATCHED, "watched", CUT_AND_HEAL]
    done = subprocess.run(argv, env={"PATH": path}, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout.split("\n") == ["waits", "table inet t", "healed", ""], done.stderr


def test_a_node_that_cannot_wait_does_not_cut_itself_off(tmp_path):
    (tmp_path / "awk").write_text("#!/bin/sh\nexit 2\n")
    (tmp_path / "awk").chmod(0o755)
    script = 'echo "table inet t { }" | sh -c "$1" cut 1 0 t; nft list tables; echo end'
    argv = ["unshare", "--net", "sh", "-c", script, "watched", CUT_AND_HEAL.replace("nft delete", ": ")]
    path = f"{tmp_path}:{os.environ['PATH']}"
    done = subprocess.run(argv, env={"PATH": path}, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == "end\n", done.stderr


def test_a_link_is_cut_between_nodes_and_storage_in_the_same_network_is_not(network, struck):
    node = network[NODE]
    assert (hears(node, PEER), hears(node, STORAGE)) == (True, True)
    struck("link-cut")
    assert (hears(node, PEER), hears(network[PEER], NODE), hears(node, STORAGE)) == (False, False, True)


def test_a_black_hole_swallows_what_is_big(network, struck):
    struck("link-mtu")
    node = network[NODE]
    assert (hears(node, PEER), hears(node, PEER, size=1200), hears(node, STORAGE, size=1200)) == (True, False, True)


def test_a_mount_waits_for_its_server_and_goes_on(network, struck):
    """As the kernel's client of NFS does, with a connection that stays."""
    argv = [*network[NODE].enter, PYTHON, "-IS", "-c", ASK, f"10.77.0.{STORAGE}", NFS]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as mount:
        mount.stdin.write("before\n")
        assert mount.stdout.readline() == "before\n"
        undo = struck("nfs-lost")
        mount.stdin.write("meanwhile\n")
        assert (hears(network[NODE], STORAGE), hears(network[NODE], PEER)) == (False, True)
        undo()
        assert mount.stdout.readline() == "meanwhile\n"
        mount.stdin.close()
