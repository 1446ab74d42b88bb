"""A running pair gets a quorum device: the real corosync and qnetd count the votes as the simulation's do."""

from __future__ import annotations

import contextlib
import os

import pytest

from kvmha import LACKS_DATA_MARK
from kvmha.cluster.description import cluster_yaml, render
from kvmha.features.apply import corosync_items
from kvmha.features.apply.new_cluster_by_ssh import WRITE_CONF
from kvmha.features.apply.quorum_device import CONNECT
from kvmha.host import Host
from kvmha.lab import image, network
from kvmha.tools.corosync import corosync_conf, corosync_edits, corosync_quorumtool, qdevice_certificates
from tests.lab.third_machine import ADDRESS, small_machine, third_machine
from tests.sim import clusters, mains
from tests.sim.tools import quorum_device
from tests.sim.world import World

pytestmark = [
    pytest.mark.slow(rare="the votes of corosync change only with a new Debian"),
    pytest.mark.covers("kvmha/features/apply/", "tests/sim/tools/"),
]

NODES = ("n1", "n2")


class Real:
    def __init__(self, host, machines):
        self.host = host
        self.machines = machines

    def run(self, name, script, *arguments, given=""):
        return self.machines[name].run(script, *arguments, given=given)

    def start(self, name, daemon):
        self.run(name, f"mkdir -p /run/{daemon}; {daemon} -f >>/var/log/daemons 2>&1 & echo $! >/run/{daemon}.own")

    def stop(self, name, daemon):
        self.run(name, f"pid=$(cat /run/{daemon}.own); kill $pid; while [ -e /proc/$pid/exe ]; do sleep 0.1; done")

    def cut(self, name):
        self.run(name, "nft 'add table inet cut; add chain inet cut in { type filter hook input priority 0; }'")
        self.run(name, "nft 'add chain inet cut out { type filter hook output priority 0; }'")
        self.run(name, "nft 'add rule inet cut in iif eth0 drop; add rule inet cut out oif eth0 drop'")

    def split(self):
        self.run("n1", "nft 'add table inet split; add chain inet split in { type filter hook input priority 0; }'")
        self.run("n1", "nft 'add chain inet split out { type filter hook output priority 0; }'")
        self.run("n1", "nft 'add rule inet split in ip saddr 10.77.0.12 drop'")
        self.run("n1", "nft 'add rule inet split out ip daddr 10.77.0.12 drop'")

    def join(self):
        self.run("n1", "nft delete table inet split")

    def poll(self):
        return self.host.poll(90, 0.5)


class Played:
    def __init__(self, world):
        self.world = world

    def run(self, name, script, *arguments, given=""):
        done = self.world.run(name, "sh", "-c", script, "sh", *arguments, given=given)
        assert done.rc == 0, done.err
        return done.out

    def start(self, name, daemon):
        self.run(name, f"systemctl start {daemon}")

    def stop(self, name, daemon):
        self.run(name, f"systemctl stop {daemon}")

    def cut(self, name):
        self.world.cut_off(self.world.nodes[name])

    def split(self):
        self.world.cut_path("corosync")

    def join(self):
        self.world.cut_path("corosync", is_cut=False)

    def poll(self):
        yield self.world.sleep(30)


def expect(cluster, name, wanted):
    for _ in cluster.poll():
        votes = corosync_quorumtool.parse(cluster.run(name, "corosync-quorumtool -s || :"))
        seen = f"{votes.total} of {votes.expected}, device {votes.device}: {' '.join(votes.flags)}"
        if seen == wanted:
            break
    assert seen == wanted


def load(cluster, conf):
    for name in NODES:
        cluster.run(name, WRITE_CONF, given=conf)
    cluster.run("n1", "corosync-cfgtool -R")


def split_for(cluster, winner):
    cluster.split()
    # Until the device has decided, each node shows the vote that it had.
    expect(cluster, next(name for name in NODES if name != winner), "1 of 3, device 0: Qdevice")
    expect(cluster, winner, "2 of 3, device 1: Quorate Qdevice")
    cluster.join()
    for name in NODES:
        expect(cluster, name, "3 of 3, device 1: Quorate Qdevice")


def lack_data_and_split(cluster, conf):
    """Leave both nodes with a mark. The heuristics come by a reload, as in an upgrade."""
    fields = corosync_items.fields(corosync_conf.parse(conf))
    heuristics = {name: value for name, value in fields.items() if ".heuristics." in name}
    old = corosync_items.replace_fields(conf, dict.fromkeys(heuristics))
    mark = f"mkdir -p {os.path.dirname(LACKS_DATA_MARK)}; : >{LACKS_DATA_MARK}"
    load(cluster, old)
    cluster.run("n1", mark)
    split_for(cluster, "n1")
    load(cluster, corosync_items.replace_fields(old, heuristics))
    split_for(cluster, "n2")
    cluster.run("n2", mark)
    split_for(cluster, "n1")


def add_device_and_lose_nodes(cluster):
    text = f"cluster: demo\n{clusters.add_hosts(World(), NODES)}"
    before = render.render_corosync_conf(cluster_yaml.parse(text, "cluster.yaml"))
    wanted = render.render_corosync_conf(cluster_yaml.parse(text + mains.DEVICE, "cluster.yaml"))
    after = corosync_edits.replace_section(before, wanted, "quorum")
    for name in NODES:
        cluster.run(name, "mkdir -p /etc/corosync; umask 077; cat >/etc/corosync/authkey", given=256 * "k")
        cluster.run(name, WRITE_CONF, given=before)
        cluster.start(name, "corosync")
        assert cluster.run(name, f"{qdevice_certificates.IS_INSTALLED} || echo none") == "none\n"
        qdevice_certificates.install(cluster.run, name, "third", "demo")
        cluster.run(name, CONNECT, ADDRESS, "5403")
    expect(cluster, "n1", "2 of 2, device None: 2Node Quorate WaitForAll")
    load(cluster, after)
    expect(cluster, "n1", "2 of 3, device None: Quorate WaitForAll")
    load(cluster, before)
    expect(cluster, "n1", "2 of 2, device None: 2Node Quorate WaitForAll")
    load(cluster, after)
    for name in NODES:
        cluster.start(name, "corosync-qdevice")
    for name in NODES:
        expect(cluster, name, "3 of 3, device 1: Quorate WaitForAll Qdevice")
    for name, other, flags in (("n2", "n1", "Quorate WaitForAll"), ("n1", "n2", "Quorate")):
        cluster.stop(name, "corosync-qdevice")
        cluster.stop(name, "corosync")
        expect(cluster, other, f"2 of 3, device 1: {flags} Qdevice")
        cluster.start(name, "corosync")
        expect(cluster, name, "2 of 3, device 0: Quorate")
        cluster.start(name, "corosync-qdevice")
        expect(cluster, name, "3 of 3, device 1: Quorate Qdevice")
    lack_data_and_split(cluster, after)
    cluster.cut("n1")
    expect(cluster, "n2", "2 of 3, device 1: Quorate Qdevice")
    expect(cluster, "n1", "1 of 3, device 0: Qdevice")
    cluster.cut("third")
    expect(cluster, "n2", "1 of 3, device 0: Qdevice")


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_the_real_programs(suite):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    image.ensure_image(host, suite, lambda _phase, _text: None)
    netns = f"votes-{os.getpid()}"
    with contextlib.ExitStack() as stack:
        host.run("ip", "netns", "add", netns, timeout=60)
        stack.callback(network.delete_namespace, host, netns)
        host.run("ip", "-netns", netns, "link", "add", network.LINK_BRIDGES[0], "up", "type", "bridge", timeout=60)
        machines = {"third": stack.enter_context(third_machine(host, suite, netns))}
        for name in NODES:
            machines[name] = stack.enter_context(small_machine(host, suite, netns, f"10.77.0.1{name[1]}"))
        add_device_and_lose_nodes(Real(host, machines))


def test_the_played_programs():
    world = World()
    clusters.add_hosts(world, NODES)
    for node in world.nodes.values():
        node.power_on()
    quorum_device.add_third_machine(world)
    add_device_and_lose_nodes(Played(world))
