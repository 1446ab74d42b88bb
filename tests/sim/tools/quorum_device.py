"""A quorum device with the algorithm ffsplit: qnetd on a third machine, each node's daemon, and their certificates.

tests/lab/test_played_quorum.py holds the votes to those of the real programs.
"""

from __future__ import annotations

from kvmha.tools.corosync.qdevice_certificates import NODE_FOLDER, SERVER_FOLDER
from tests.sim.programs import Exit, NotPlayed, program, script
from tests.sim.tools.corosync import Corosync

ADDRESS = "10.77.0.5"

AUTHORITY = f"{SERVER_FOLDER}/qnetd-cacert.crt"

CERTIFICATE = f"{NODE_FOLDER}/cert9.db"
"""It holds the text of the authority that has signed it."""

PATH = "qnetd"


def add_third_machine(world):
    """Return a new machine on which the package corosync-qnetd is installed."""
    machine = world.add_node("third", (ADDRESS,))
    machine.files.put(AUTHORITY, "the first authority")
    machine.power_on()
    world.settle()
    return machine


def _reach(node, address):
    server = node.world.find_node(address)
    return server if server and node.world.can_reach(node, server, PATH) and server.files.find(AUTHORITY) else None


class QuorumDevice:
    """corosync-qdevice on one node."""

    def __init__(self, node):
        self.node = node
        self.corosync = node.part(Corosync)
        self.is_running = False

    def start(self):
        if not self.corosync.device.values:
            return
        self.net = self.corosync.device.section("net")
        if self.net.value("algorithm") != "ffsplit":
            raise NotPlayed(f"a quorum device with {self.net.value('algorithm')}")
        self.is_running = True
        self.corosync.voter = self
        self.node.world.network_changed()

    def stop(self):
        self.power_off()
        self.node.world.network_changed()

    def power_off(self):
        self.is_running = False
        self.corosync.voter = None

    def is_connected(self):
        server = _reach(self.node, self.net.value("host"))
        if server is None or self.net.value("tls") == "off":
            return server is not None
        certificate = self.node.files.find(CERTIFICATE)
        return bool(certificate) and certificate.content == server.files.read(AUTHORITY)

    def passes_heuristics(self):
        """Tell whether each command succeeds. A new result counts at the next change of the network."""
        heuristics = self.corosync.device.section("heuristics")
        if heuristics.value("mode", "off") == "off":
            return True
        commands = [value.split() for key, value in heuristics.values if key.startswith("exec_")]
        if any(words[:-1] != ["/usr/bin/test", "!", "-e"] for words in commands):
            raise NotPlayed(commands)
        return not any(self.node.files.find(words[-1]) for words in commands)

    def has_vote(self):
        """Tell whether qnetd chooses this node's part.

        It takes the largest, then one whose heuristics pass, then one that has the vote, then the lowest id.
        """
        daemons = [self.node.world.nodes[name].part(Corosync) for name in self.corosync.ids]
        asking = [each for each in daemons if each.voter and each.voter.is_connected()]
        ranks = {each: (len(each.find_reached()), each.voter.passes_heuristics(), each.device_votes) for each in asking}
        best = max(ranks, key=ranks.get, default=None)
        return self.corosync in asking and best.find_reached() == self.corosync.find_reached()


@script("/dev/tcp/")
def connect(process, _name, address, _port):
    return "yes\n" if _reach(process.node, address) else "no\n"


@program("certutil")
def certutil(process):
    if not process.node.files.find(CERTIFICATE):
        raise Exit(255, "certutil: Could not find cert: Cluster Cert")


@program("corosync-qdevice-net-certutil")
def node_certutil(process):
    files = process.node.files
    if process.argv[1] == "-r":
        files.put(f"{NODE_FOLDER}/qdevice-net-node.crq", process.argv[-1])
    elif process.argv[1] == "-M":
        files.put(CERTIFICATE, files.read(process.argv[-1]))
    elif process.argv[1] != "-i":
        raise NotPlayed(process.argv)


@program("corosync-qnetd-certutil")
def server_certutil(process):
    files = process.node.files
    files.put(f"{SERVER_FOLDER}/cluster-{process.argv[-1]}.crt", files.read(AUTHORITY))


@program("corosync-qdevice")
def only_installed(process):
    raise NotPlayed(process.argv)
