"""A node of a running pair gets new addresses, while a client keeps one connection to a guest."""

from __future__ import annotations

import os
import re
import subprocess

import pytest

from kvmha.host import Host
from kvmha.lab.cluster_setup import NODE_FOLDER
from kvmha.lab.plan import make_plan
from tests.lab.conftest import LAB, Cluster
from tests.lab.fresh_cluster import newest
from tests.lab.new_hosts import open_log
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab

pytestmark = [
    pytest.mark.slow(rare="a lab of its own, whose addresses change"),
    pytest.mark.timeout(1800),
    pytest.mark.covers("kvmha/features/apply/", "cluster-templates/shared/nftables/"),
]

YAML = f"{NODE_FOLDER}/cluster.yaml"
APPLY = "kvmha cluster apply cluster.yaml"

# Asks over one connection until its input ends, and prints each boot of the guest that has answered.
CLIENT = """\
import select, socket, sys
line = socket.create_connection((sys.argv[1], 7000), timeout=120).makefile("rw")
boots = {line.readline().split()[1]}
while not select.select([sys.stdin], [], [], 0.5)[0]:
    print(file=line, flush=True)
    boots.add(line.readline().split()[1])
print(*boots)
"""

# As an earlier release has left it: the same name and key, with an end.
GIVE_AUTHORITY_AN_END = """\
openssl x509 -in certificates/ca-cert.pem -signkey certificates/ca-key.pem -days 400 -out dated.pem &&
mv dated.pem certificates/ca-cert.pem && cp certificates/ca-cert.pem /etc/pki/CA/cacert.pem &&
scp -q certificates/ca-cert.pem n2:/etc/pki/CA/cacert.pem"""

REMOVE_OLD = """\
sysctl -q net.ipv4.conf.all.promote_secondaries=1 &&
ip address del 10.77.0.12/24 dev br0 && ip address del 10.77.1.12/24 dev eth1"""


class Pair(Cluster):
    def __init__(self, lab, log):
        super().__init__(lab, lab.host)
        self.log = log

    def type(self, line, node="n1", rc=0):
        done = self.run(node, "sh", "-c", f"cd {NODE_FOLDER} && {{ {line}; }} 2>&1", timeout=600, ok=None)
        print(f"{node}# {line}\n{done.out}[{done.rc}]\n", file=self.log, flush=True)
        assert done.rc == rc, done.out
        return done.out

    def describe(self, pattern, replacement):
        text, count = re.subn(pattern, replacement, self.run("n1", "cat", YAML).out)
        assert count
        self.lab.write_file("n1", YAML, text)

    def list_links(self):
        """Return the ends of each link that is connected, as n1 has them."""
        return re.findall(r"LINK: (\d) udp \((\S+)->(\S+)\) enabled connected", self.type("corosync-cfgtool -n"))

    def read_membership(self):
        """Return what changes if a node leaves for a moment, or its daemons restart."""
        script = "corosync-quorumtool -s | grep 'Ring ID'; pidof corosync pacemakerd"
        return [self.type(script, node) for node in self.nodes]


@pytest.fixture
def pair(request):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    suite = os.environ.get("KVMHA_TEST_SUITE", "bookworm")
    lab = StoryLab(Host(), make_plan(f"moved-{os.getpid()}", nodes=2, suite=suite).replace(token_ms=LONG_TOKEN_MS))
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    try:
        lab.up(lambda _phase, _text: None, package=newest(request.config.rootpath))
        with open_log(request.config, "new-addresses") as log:
            yield Pair(lab, log)
    finally:
        lab.down()
        if before is None:
            del request.session.stash[LAB]
        else:
            request.session.stash[LAB] = before


def test_both_addresses_change_and_the_authority_is_renewed_under_a_client_s_connection(pair):
    pair.describe(r"(    addresses: \[\S+ (\S+)\]\n)", r"\1    migration_address: \2\n")
    certificates = f"/proc/{pair.lab.leader('n1')}/root{NODE_FOLDER}/certificates/"
    pair.host.run("sh", "-c", 'cp "$0"/certificates/ca-*.pem "$1"', pair.plan.folder, certificates, timeout=10)
    pair.type(f"{APPLY} --overwrite all")
    pair.type(GIVE_AUTHORITY_AN_END)
    guest = next(name for name in pair.guests if pair.settled()[name] == ("n2",))
    boot = pair.wait("the guest answers", lambda: pair.boot_id(guest))
    processes = {(name, node): pair.qemu_pids(node, name) for name in pair.guests for node in pair.nodes}
    membership = pair.read_membership()
    argv = ("nsenter", f"--net=/run/netns/{pair.plan.netns}", "/usr/bin/python3", "-IS", "-c", CLIENT)
    address = pair.plan.guest(guest).address
    with subprocess.Popen((*argv, address), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        pair.describe(r"10\.77\.([01])\.12\b", r"10.77.\1.22")
        assert "n2: does not have the address 10.77.0.22" in pair.type(APPLY, rc=2)
        pair.type("ip address add 10.77.0.22/24 dev br0 && ip address add 10.77.1.22/24 dev eth1", "n2")
        assert "n2: still calls from 10.77.0.12, 10.77.1.12" in pair.type(APPLY, rc=1)
        assert pair.list_links() == [("0", "10.77.0.11", "10.77.0.22"), ("1", "10.77.1.11", "10.77.1.22")]
        pair.type("virsh --connect qemu+tls://n1-mig/system list", "n2")
        pair.type(REMOVE_OLD, "n2")
        assert pair.type(APPLY).endswith("the cluster matches its description\n")
        for node in pair.nodes:
            assert ".12" not in pair.type("nft list set inet kvmha nodes4; getent hosts n2 n2-mig", node)
            assert "9999" in pair.type("openssl x509 -noout -enddate -in /etc/pki/CA/cacert.pem", node)
        assert "IP Address:10.77.1.22" in pair.type("openssl x509 -noout -text -in /etc/pki/qemu/server-cert.pem", "n2")

        # One link is left, and gets another address by a link that stands in.
        pair.type("ip address add 10.77.0.32/24 dev br0", "n2")
        pair.describe(r"(addresses: \[\S+), \S+\]", r"\1]")
        pair.type(APPLY)
        assert pair.list_links() == [("0", "10.77.0.11", "10.77.0.22")]
        pair.describe(r"10\.77\.0\.22\b", "10.77.0.32")
        assert "add link 1 to corosync, to stand in for link 0" in pair.type(APPLY, rc=1)
        pair.type("ip address del 10.77.0.22/24 dev br0", "n2")
        pair.describe(r"(addresses: \[\S+)\]\n(    migration_address: (\S+))", r"\1, \3]\n\2")
        pair.type(APPLY)
        assert pair.list_links() == [("0", "10.77.0.11", "10.77.0.32"), ("1", "10.77.1.11", "10.77.1.22")]
        assert pair.type("kvmha cluster diff cluster.yaml") == "no differences\n"

        assert {(name, node): pair.qemu_pids(node, name) for name, node in processes} == processes
        for node in ("n1", "n2"):
            pair.type(f"kvmha migrate {guest} {node}")
            assert pair.settled()[guest] == (node,)
        assert client.communicate(timeout=150)[0].split() == [f"boot={boot}"]
    assert pair.read_membership() == membership
    assert pair.status().fencings == ()
    assert pair.type("pcs status pcsd | sort", "n2").split() == ["n1:", "Online", "n2:", "Online"]
